//! How many users and roles there can be, and the share of one database. Pure.
//!
//! Only growth is refused, so whatever exceeds a limit can still be changed and dropped.

use std::collections::BTreeMap;

use coffer_proto::internal::v1::Restriction;
use coffer_replica::Refusal;
use prost::Message;

use crate::users::Users;

/// Users, custom roles, and their bytes in memory.
type Usage = [usize; 3];

/// The limits of a replica set. There is room for three users for each of 10,000 tenants. Roles are among 4,096 system records, of which
/// keys and alerts need the rest.
const LIMITS: Usage = [32_768, 640, 64 << 20];

/// The share of one database. One share of the limits is kept for the administrators of all databases.
const SHARE: Usage = [256, 80, 8 << 20];

/// About what an entry of a list takes in memory, besides its encoding.
const ENTRY_BYTES: usize = 100;

/// Refuses a change that grows beyond a limit. A caller who administers only some databases `has_share`.
pub(super) fn check(before: &Users, after: &Users, has_share: bool) -> Result<(), Refusal> {
    let before = by_database(before);
    let after = by_database(after);
    for (kind, limit) in LIMITS.into_iter().enumerate() {
        let share = SHARE[kind];
        let total = |all: &BTreeMap<&str, Usage>| all.values().map(|usage| usage[kind]).sum::<usize>();
        let had = |database: &str| before.get(database).map_or(0, |usage| usage[kind]);
        let exceeding = after.iter().find(|(database, usage)| usage[kind] > share.max(had(database)));
        if let Some((database, _)) = exceeding.filter(|_| has_share) {
            return Err(Refusal::argument(format!(
                "the database {database} has reached its share of {}: drop some, or ask a user administrator of all databases",
                amount(kind, share)
            )));
        }
        let limit = if has_share { limit - share } else { limit };
        if total(&after) > limit.max(total(&before)) {
            return Err(Refusal::argument(format!(
                "the limit of {} has been reached: drop some first",
                amount(kind, limit)
            )));
        }
    }
    Ok(())
}

fn amount(kind: usize, amount: usize) -> String {
    match kind {
        0 => format!("{amount} users"),
        1 => format!("{amount} custom roles"),
        _ => format!("{} MiB for users and roles", amount >> 20),
    }
}

fn by_database(users: &Users) -> BTreeMap<&str, Usage> {
    let of_users = users.by_name.values().map(|user| {
        let entries = user.roles.len() + entries_of(&user.restrictions);
        (&user.database, [1, 0, user.encoded_len() + entries * ENTRY_BYTES])
    });
    let of_roles = users.roles.iter().map(|role| {
        let privileges: usize = role.privileges.iter().map(|privilege| 1 + privilege.actions.len()).sum();
        let entries = privileges + role.roles.len() + entries_of(&role.restrictions);
        (&role.database, [0, 1, role.encoded_len() + entries * ENTRY_BYTES])
    });
    let mut all = BTreeMap::<&str, Usage>::new();
    for (database, usage) in of_users.chain(of_roles) {
        all.entry(database).or_default().iter_mut().zip(usage).for_each(|(sum, part)| *sum += part);
    }
    all
}

fn entries_of(restrictions: &[Restriction]) -> usize {
    let lists = restrictions.iter().flat_map(|one| one.client_source.iter().chain(&one.server_address));
    restrictions.len() + lists.map(|list| list.ranges.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{RoleRecord, UserRecord};

    use super::*;
    use crate::UserName;

    #[test]
    fn each_of_ten_thousand_tenants_can_have_users() {
        let mut users = Users::default();
        for name in (0..30_000).map(|number| number.to_string()) {
            let user =
                UserRecord { database: "admin".to_owned(), name: name.clone(), ..UserRecord::default() };
            users.by_name.insert(UserName::new("admin", &name), user.into());
        }
        assert_eq!(check(&Users::default(), &users, false), Ok(()));
    }

    /// Adds roles to a database until one is refused, and returns how many were not.
    fn fill(users: &mut Users, database: &str, model: &RoleRecord, has_share: bool) -> usize {
        let mut add = || {
            let mut after = users.clone();
            let name = users.roles.0.len().to_string();
            after.roles.insert(RoleRecord { database: database.to_owned(), name, ..model.clone() });
            check(users, &after, has_share).ok().map(|()| *users = after)
        };
        std::iter::from_fn(&mut add).count()
    }

    #[test]
    fn each_database_has_its_share_and_all_of_them_leave_one() {
        let mut users = Users::default();
        let small = RoleRecord::default();
        let added = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|name| fill(&mut users, name, &small, true));
        assert_eq!(added, [80, 80, 80, 80, 80, 80, 80, 0]);
        assert_eq!(fill(&mut users, "a", &small, false), 80);
        let mut fewer = users.clone();
        fewer.roles.edit().pop_first();
        assert!(check(&users, &fewer, true).is_ok(), "beyond its share, a database can still shrink");
    }

    #[test]
    fn restrictions_count_with_their_memory_in_roles_and_in_users() {
        let mut users = Users::default();
        let restrictions = vec![Restriction::default(); 30_000];
        let large = RoleRecord { restrictions: restrictions.clone(), ..RoleRecord::default() };
        assert_eq!(fill(&mut users, "a", &large, true), 2);
        let mut after = users.clone();
        let user = UserRecord { database: "a".to_owned(), restrictions, ..UserRecord::default() };
        after.by_name.insert(UserName::new("a", "ada"), user.into());
        assert!(check(&users, &after, true).is_err() && check(&users, &after, false).is_ok());
    }
}
