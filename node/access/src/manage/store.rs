//! Writes the records that a change has made, and logs each.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_document::ErrorCode;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_proto::internal::v1::{GrantedRole, OwnerGrant, UserRecord};
use coffer_replica::system_records::{self, Expect, PutError};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};
use coffer_storage::SystemKind;
use prost::Message;

use super::Edit;
use super::check::changed;
use crate::Mechanism;
use crate::login::random;
use crate::roles::owns_key;
use crate::users::{FORMAT, UserName, Users};

/// Each is an open alert; the audit log has all.
const MAX_OWNER_GRANTS: usize = 16;

impl Edit {
    pub(super) async fn store(&self, before: &Users, after: &Users) -> Result<(), ServiceError> {
        let users = changed(&before.by_name, &after.by_name);
        self.announce(
            before,
            users.iter().find_map(|name| Some((name, self.owner_grant(before.get(name), after.get(name)?)?))),
        )
        .await?;
        let action_of = |record: &Record| match record.key.0 {
            SystemKind::Role => self.role_action(&record.name, after),
            _ => self.user_action(&record.name, before, after),
        };
        for (written, record) in Record::differences(before, after).into_iter().enumerate() {
            let event = AuditEvent::new(action_of(&record)).by(self.access.describe(&self.who));
            let stored = record.put(&self.serving, before, &self.deadline).await;
            self.access.keys.audit.record_access(match &stored {
                Ok(()) => event,
                Err(error) => event.failed(error),
            });
            stored.map_err(|error| if written > 0 { error.after_effect() } else { error })?;
        }
        Ok(())
    }

    fn user_action(&self, name: &UserName, before: &Users, after: &Users) -> AuditAction {
        let user = after.get(name);
        AuditAction::UserChanged {
            address: self.who.remote.address.ip().to_string(),
            call: self.call.to_owned(),
            user: self.access.qualify(&name.name, &name.database),
            roles: user.map(|user| self.names(&user.roles).join(", ")).unwrap_or_default(),
            password_set: user.is_some_and(|user| sets_password(before.get(name), user)),
        }
    }

    /// Resources are left out: logs are not encrypted.
    fn role_action(&self, name: &UserName, after: &Users) -> AuditAction {
        let role = after.roles.0.get(name).map(Arc::as_ref);
        let actions =
            role.iter().flat_map(|role| &role.privileges).flat_map(|privilege| privilege.actions.clone());
        let grants: BTreeSet<_> =
            actions.chain(role.iter().flat_map(|role| self.names(&role.roles))).collect();
        AuditAction::RoleChanged {
            address: self.who.remote.address.ip().to_string(),
            call: self.call.to_owned(),
            role: self.access.qualify(&name.name, &name.database),
            grants: Vec::from_iter(grants).join(", "),
        }
    }

    fn names(&self, roles: &[GrantedRole]) -> Vec<String> {
        roles.iter().map(|role| self.access.qualify(&role.role, &role.database)).collect()
    }

    /// How a change gives somebody control of the key. Only that of a single user can.
    fn owner_grant(&self, before: Option<&UserRecord>, after: &UserRecord) -> Option<String> {
        let owns = |user: &UserRecord| user.roles.iter().any(owns_key);
        let by = self.access.describe(&self.who);
        let user = self.access.qualify(&after.name, &after.database);
        match (before.is_some_and(owns), owns(after)) {
            (false, true) => Some(format!("{by} made {user} a project owner")),
            (true, true) if sets_password(before, after) && !self.is_own => {
                Some(format!("{by} set the password of the project owner {user}"))
            }
            _ => None,
        }
    }

    /// Creates the record that all users share, and notes an `owner_grant` in it.
    async fn announce(
        &self,
        users: &Users,
        owner_grant: Option<(&UserName, String)>,
    ) -> Result<(), ServiceError> {
        let mut shared = users.shared.clone();
        if shared.secret.is_empty() {
            (shared.format, shared.secret) = (FORMAT, random::<32>()?.to_vec().into());
        } else if owner_grant.is_none() {
            return Ok(());
        }
        if let Some((name, text)) = owner_grant {
            let event = AuditEvent::new(AuditAction::OwnerGranted { detail: text.clone() });
            self.access.keys.audit.record(event.by(self.access.describe(&self.who)));
            let time_ms = match shared.owner_grants.last() {
                // Part of every setup, and there is no owner to warn. Without a time it is no alert, but the next grant is.
                None if self.access.is_console(name) => 0,
                last => self.serving.now_ms().max(last.map_or(0, |last| last.time_ms + 1)),
            };
            shared.owner_grants.push(OwnerGrant { time_ms, text });
            shared.owner_grants.drain(..shared.owner_grants.len().saturating_sub(MAX_OWNER_GRANTS));
        }
        let record = Record {
            key: (SystemKind::User, String::new()),
            name: UserName::new("", ""),
            value: Some(shared.encode_to_vec()),
        };
        record.put(&self.serving, users, &self.deadline).await
    }
}

/// A system record that a change writes or removes.
pub(super) struct Record {
    key: (SystemKind, String),
    name: UserName,
    /// `None` removes it.
    value: Option<Vec<u8>>,
}

impl Record {
    fn new(kind: SystemKind, name: &UserName, value: Option<&impl Message>) -> Self {
        Self {
            key: (kind, hex::encode(name.fingerprint())),
            name: name.clone(),
            value: value.map(Message::encode_to_vec),
        }
    }

    /// In the order in which to write them: roles are there before their holders, and until after them.
    pub(super) fn differences(before: &Users, after: &Users) -> Vec<Self> {
        let roles = changed(&before.roles.0, &after.roles.0).into_iter();
        let roles =
            roles.map(|name| Self::new(SystemKind::Role, &name, after.roles.0.get(&name).map(Arc::as_ref)));
        let (kept, dropped): (Vec<_>, Vec<_>) = roles.partition(|role| role.value.is_some());
        let users = changed(&before.by_name, &after.by_name).into_iter();
        kept.into_iter()
            .chain(users.map(|name| Self::new(SystemKind::User, &name, after.get(&name))))
            .chain(dropped)
            .collect()
    }

    pub(super) async fn put(
        self,
        serving: &Serving,
        before: &Users,
        deadline: &Deadline,
    ) -> Result<(), ServiceError> {
        let expect = before.revision(&self.key).map_or(Expect::Absent, Expect::Revision);
        let raft = &serving.raft;
        let (kind, id) = self.key;
        let limit = deadline.left();
        let stored = match self.value {
            Some(value) => system_records::put(raft, kind.number(), &id, expect, value, limit).await,
            None => system_records::remove(raft, kind.number(), &id, expect, limit).await,
        };
        stored.map(drop).map_err(|error| match error {
            PutError::Conflict { .. } => {
                Refusal::new(ErrorCode::WriteConflict, "the user was changed concurrently: try again").into()
            }
            PutError::Refused(reason) => Refusal::argument(reason).into(),
            other => other.into(),
        })
    }
}

fn sets_password(before: Option<&UserRecord>, after: &UserRecord) -> bool {
    Mechanism::ALL.into_iter().any(|mechanism| {
        mechanism
            .keys_of(after)
            .is_some_and(|keys| Some(keys) != before.and_then(|user| mechanism.keys_of(user)))
    })
}
