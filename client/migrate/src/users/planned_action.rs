//! Decides what becomes of each user and role of the target. `check` shows these decisions, and `run` carries them out.

use std::collections::BTreeSet;

use bson::Document;

use super::TABLES;
use crate::server::documents_in;

/// What a migration may do to users and roles, which are named by kind and `_id`.
#[derive(Default)]
pub struct Policy {
    /// Whether those that the target has of its own are replaced.
    pub replaces: bool,
    /// Whether the source is a later state of the target.
    pub is_way_back: bool,
    /// Those that this migration keeps equal to the source's.
    pub moved: BTreeSet<String>,
    /// Those that once came to the source from the target.
    pub returning: BTreeSet<String>,
    /// Those that a finished migration has brought from the source.
    pub handed_over: BTreeSet<String>,
    /// The target's own login with its roles, and its project owners.
    pub protected: BTreeSet<String>,
    /// Those that the source has, and doesn't show to this login.
    pub hidden: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlannedAction {
    /// It is only in the target, and has nothing to do with the source.
    Unrelated,
    /// It stays as it is, for this reason.
    Stays(&'static str),
    /// It stays equal to the source's.
    Equal,
    Created,
    Replaced,
    Dropped,
}

pub const KEEPS_OWN: &str = "the target keeps its own of this name";
const HANDED_OVER: &str = "an earlier migration has moved it, so it stays as the target has it now";
const HIDDEN: &str = "this login may not read its password: use the role root";
const ONLY_IN_TARGET: &str =
    "it is only in the target, and keeps its rights there: if it was dropped in the source, drop it";
const NAMESAKE: &str = "the target keeps its own, which is another user and lacks some of its roles: to have it replaced, drop it there";

impl Policy {
    pub fn planned_action(
        &self,
        id: &str,
        source: Option<&Document>,
        target: Option<&Document>,
    ) -> PlannedAction {
        let is_moved = self.moved.contains(id) || (self.replaces && self.returning.contains(id));
        let is_protected = self.protected.contains(id);
        match (source, target) {
            _ if self.hidden.contains(id) => PlannedAction::Stays(HIDDEN),
            (None, None) => PlannedAction::Unrelated,
            (None, Some(_)) if is_moved && !is_protected => PlannedAction::Dropped,
            (None, Some(_)) if self.returning.contains(id) || (self.is_way_back && !is_protected) => {
                PlannedAction::Stays(ONLY_IN_TARGET)
            }
            (None, Some(_)) => PlannedAction::Unrelated,
            _ if is_protected => PlannedAction::Stays(KEEPS_OWN),
            _ if self.handed_over.contains(id) => PlannedAction::Stays(HANDED_OVER),
            (Some(_), None) => PlannedAction::Created,
            _ if !is_moved && !self.replaces => PlannedAction::Stays(KEEPS_OWN),
            (Some(source), Some(target)) if content(source) == content(target) => PlannedAction::Equal,
            // Such as the login of the move in, which could only read MongoDB and had `root` in Coffer.
            (Some(source), Some(target))
                if self.is_way_back
                    && !is_moved
                    && source.get("userId") != target.get("userId")
                    && !gained_roles(source, target).is_empty() =>
            {
                PlannedAction::Stays(NAMESAKE)
            }
            _ => PlannedAction::Replaced,
        }
    }
}

fn content(entry: &Document) -> Document {
    entry.clone().into_iter().filter(|(field, _)| field != "userId").collect()
}

/// Those that the `source` has and the `target` lacks.
pub fn gained_roles(source: &Document, target: &Document) -> Vec<String> {
    let roles = |entry| documents_in(entry, "roles").map(|role| TABLES[0].id(role)).collect::<BTreeSet<_>>();
    roles(source).difference(&roles(target)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    const ADA: &str = "user admin.ada";

    fn user(id: i32, role: &str) -> Option<Document> {
        Some(doc! { "userId": id, "roles": [{ "role": role, "db": "admin" }] })
    }

    #[test]
    fn nothing_is_revived_or_given_more_rights_without_a_word() {
        let ada = || BTreeSet::from([ADA.to_owned()]);
        let replacing = || Policy { replaces: true, ..Policy::default() };
        let back = || Policy { is_way_back: true, ..replacing() };
        let returning = || Policy { returning: ada(), ..back() };
        let reader = || user(1, "read");
        let root = || user(2, "root");
        let cases = [
            (Policy::default(), root(), None, PlannedAction::Created),
            (Policy::default(), root(), reader(), PlannedAction::Stays(KEEPS_OWN)),
            (replacing(), root(), reader(), PlannedAction::Replaced),
            (replacing(), user(2, "read"), reader(), PlannedAction::Equal),
            (replacing(), None, reader(), PlannedAction::Unrelated),
            (Policy { moved: ada(), ..Policy::default() }, None, reader(), PlannedAction::Dropped),
            (
                Policy { moved: ada(), hidden: ada(), ..replacing() },
                None,
                reader(),
                PlannedAction::Stays(HIDDEN),
            ),
            (Policy { handed_over: ada(), ..replacing() }, root(), None, PlannedAction::Stays(HANDED_OVER)),
            (Policy { protected: ada(), ..replacing() }, root(), reader(), PlannedAction::Stays(KEEPS_OWN)),
            (back(), root(), reader(), PlannedAction::Stays(NAMESAKE)),
            (back(), user(1, "root"), reader(), PlannedAction::Replaced),
            (back(), None, reader(), PlannedAction::Stays(ONLY_IN_TARGET)),
            (returning(), None, reader(), PlannedAction::Dropped),
            (Policy { replaces: false, ..returning() }, None, reader(), PlannedAction::Stays(ONLY_IN_TARGET)),
            (
                Policy { protected: ada(), ..returning() },
                None,
                reader(),
                PlannedAction::Stays(ONLY_IN_TARGET),
            ),
        ];
        for (number, (policy, source, target, expected)) in cases.into_iter().enumerate() {
            assert_eq!(
                policy.planned_action(ADA, source.as_ref(), target.as_ref()),
                expected,
                "case {number}"
            );
        }
    }
}
