//! Creates, changes and drops users and roles, on the leader.
//!
//! `users`, `roles` and `restore` apply a change to a copy of all users and roles. `check` and `limits` judge the difference, and
//! `store` writes the difference. `tenants` handles grants on tenants.
//!
//! Invariants:
//! - A caller may change a user or a role only if the caller may grant all that the user or role has, before and after the change.
//!   Otherwise the caller could take a greater role by setting a password.
//! - That rule also covers each user whose restrictions change with a role. Otherwise the caller could lock out a greater user.
//! - A refused change has written nothing. If a change of several records is interrupted, a retry completes the change.
//! - Control of the customer key is announced before being granted, in a record that outlives the user.

mod check;
mod limits;
mod restore;
mod roles;
mod show;
mod store;
mod tenants;
mod users;

use std::sync::Arc;
use std::time::Duration;

use coffer_replica::{Deadline, Member, PeerCall, ServiceError, Serving, detached, linearize};
use futures::future::join_all;
use tokio::time::timeout_at;

pub use self::restore::{Replaced, Restored};
pub use self::roles::{RoleChange, RoleFields, add_privileges};
pub use self::show::{custom_roles, dumped_users, has_users, list, list_where, note_dump};
pub use self::tenants::forget_tenant;
pub use self::users::{UserChange, UserFields};
use crate::access::Access;
use crate::remote::Identity;
use crate::rights::{Resource, Right};
use crate::users::{UserName, Users};

/// How long the answer to a change waits for slow followers.
const FOLLOWERS_LIMIT: Duration = Duration::from_secs(2);

/// A change of users or roles that a command asks for.
pub enum Change {
    /// Creates, changes or drops a user.
    User(UserName, UserChange),
    /// Creates, changes or drops a custom role.
    Role(UserName, RoleChange),
    /// Drops the users of a database.
    DropUsers(String),
    /// Drops the custom roles of a database.
    DropRoles(String),
    /// Restores the users and roles of a dump.
    Restore(Restored),
}

/// Makes a change for `who`, and finishes even if the client disconnects. Returns how many users and roles were dropped.
///
/// # Errors
/// The change is invalid or not allowed, this member doesn't lead, or the outcome is unknown.
pub async fn change(
    access: &Arc<Access>,
    who: &Identity,
    call: &'static str,
    change: Change,
    deadline: Deadline,
) -> Result<usize, ServiceError> {
    let is_own = matches!(&change, Change::User(name, change) if change.is_self_service(access, who, name));
    let edit = Edit {
        access: access.clone(),
        serving: access.member.serving()?,
        who: who.clone(),
        call,
        is_own,
        deadline,
    };
    edit.authorize(&change).await?;
    let serving = edit.serving.clone();
    let dropped = detached(async move { edit.run(change).await }).await?;
    await_followers(&access.member, &serving, deadline.left().min(FOLLOWERS_LIMIT)).await;
    Ok(dropped)
}

/// Waits at most `limit` until the followers that are in touch have applied this leader's changes. Each member checks passwords
/// against a local copy, and a client may log in at any member as soon as the new user is acknowledged.
async fn await_followers(member: &Member, serving: &Serving, limit: Duration) {
    let index = serving.engine.databases().published_index();
    let followers: Vec<u64> = serving.with_view(|view| {
        let is_in_touch = |id: &u64| *id != view.id() && view.answers(*id) && view.has_caught_up(*id);
        view.membership().nodes().map(|(id, _)| *id).filter(is_in_touch).collect()
    });
    // The change has taken effect, so a follower that doesn't answer is no error of the change.
    join_all(
        followers.into_iter().map(async |id| PeerCall::new(member, id, limit)?.await_applied(index).await),
    )
    .await;
}

/// The context of a change in progress.
struct Edit {
    access: Arc<Access>,
    serving: Arc<Serving>,
    who: Identity,
    call: &'static str,
    /// Whether the change is self-service, such as a user setting their own password.
    is_own: bool,
    deadline: Deadline,
}

impl Change {
    /// The database of the change, and the rights that the change needs there.
    fn rights(&self) -> (&str, Vec<Right>) {
        match self {
            Self::User(name, change) => (&name.database, change.rights()),
            Self::Role(name, change) => (&name.database, change.rights()),
            Self::DropUsers(database) => (database, vec![Right::DropUser]),
            Self::DropRoles(database) => (database, vec![Right::DropRole]),
            Self::Restore(restored) => (&restored.database, restored.rights()),
        }
    }

    /// The rights that the change needs on every database that the changed users and roles reach. A change that replaces roles also
    /// takes roles away.
    fn reaches(&self) -> Vec<Right> {
        let takes = |right: &Right| matches!(right, Right::DropUser | Right::DropRole | Right::RevokeRole);
        let rights = self.rights().1;
        let gives = !rights.iter().all(takes);
        gives.then_some(Right::GrantRole).into_iter().chain(rights.into_iter().filter(takes)).collect()
    }
}

impl Edit {
    async fn authorize(&self, change: &Change) -> Result<(), ServiceError> {
        let (database, rights) = if self.is_own { ("", vec![Right::Login]) } else { change.rights() };
        for right in rights {
            self.access.authorize(&self.who, self.call, right, Resource::database(database)).await?;
        }
        Ok(())
    }

    async fn run(self, change: Change) -> Result<usize, ServiceError> {
        let turn = timeout_at(self.deadline.at(), self.access.changing.lock()).await;
        let _turn = turn.map_err(|_| ServiceError::Deadline("other changes of users were complete"))?;
        linearize(&self.serving.raft, &self.deadline).await?;
        // An earlier change in the queue may have taken the caller's rights.
        self.authorize(&change).await?;
        let reaches = change.reaches();
        let before = self.access.users()?;
        let mut after = Users::clone(&before);
        // The grants of a dump are not checked against tenants, because the tenants may be created afterwards.
        let is_dump = matches!(change, Change::Restore(_));
        match change {
            Change::User(name, change) => {
                // The caller's reach is checked even if nothing would change.
                reaches
                    .iter()
                    .try_for_each(|reach| self.check_user_reach(&before, &before, &name, *reach))?;
                change.apply(&self, &mut after, name).await?;
            }
            Change::Role(name, change) => change.apply(&mut after.roles, &name)?,
            Change::DropUsers(database) => after.by_name.retain(|name, _| name.database != database),
            Change::DropRoles(database) => after.roles.edit().retain(|name, _| name.database != database),
            Change::Restore(restored) => restored.apply(&mut after, &self.who)?,
        }
        reaches.iter().try_for_each(|reach| self.check(&before, &mut after, *reach))?;
        if !is_dump {
            tenants::check_new_grants(&self.serving, &before, &after)?;
        }
        roles::revoke_dropped(&before.roles, &mut after);
        self.store(&before, &after).await?;
        let count = |users: &Users| users.by_name.len() + users.roles.0.len();
        Ok(count(&before).saturating_sub(count(&after)))
    }
}
