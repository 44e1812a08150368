//! The changes of one user.

use std::sync::Arc;

use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::{GrantedRole, Restriction, ScramKeys, UserRecord};
use coffer_replica::{Refusal, ServiceError};
use zeroize::Zeroizing;

use super::Edit;
use super::check::{MAX_TEXT_BYTES, known};
use crate::login::{mechanisms, random};
use crate::users::{EXTERNAL, UserName, Users};
use crate::{Access, Identity, Mechanism, Resource, Right, restrictions};

/// What is done to a user.
pub enum UserChange {
    /// `createUser`.
    Create(UserFields),
    /// `updateUser`.
    Update(UserFields),
    /// `grantRolesToUser`.
    Grant(Vec<GrantedRole>),
    /// `revokeRolesFromUser`.
    Revoke(Vec<GrantedRole>),
    /// `dropUser`.
    Drop,
}

/// The fields that are set.
pub struct UserFields {
    /// The password.
    pub password: Option<Zeroizing<String>>,
    /// Whether an old driver has already hashed it for SCRAM-SHA-1.
    pub is_digested: bool,
    /// Those for which the user has keys afterwards, at most.
    pub mechanisms: Option<Vec<Mechanism>>,
    /// All roles.
    pub roles: Option<Vec<GrantedRole>>,
    /// A BSON document.
    pub custom_data: Option<Bytes>,
    /// `authenticationRestrictions`.
    pub restrictions: Option<Vec<Restriction>>,
}

impl UserChange {
    /// Never none.
    pub(super) fn rights(&self) -> Vec<Right> {
        let needs = match self {
            Self::Create(fields) => vec![
                (true, Right::CreateUser),
                (fields.restrictions.is_some(), Right::SetAuthenticationRestriction),
            ],
            Self::Update(fields) => vec![
                (true, Right::Login),
                (fields.password.is_some() || fields.mechanisms.is_some(), Right::ChangePassword),
                (fields.custom_data.is_some(), Right::ChangeCustomData),
                (fields.roles.is_some(), Right::GrantRole),
                (fields.roles.is_some(), Right::RevokeRole),
                (fields.restrictions.is_some(), Right::SetAuthenticationRestriction),
            ],
            Self::Grant(_) => return vec![Right::GrantRole],
            Self::Revoke(_) => return vec![Right::RevokeRole],
            Self::Drop => return vec![Right::DropUser],
        };
        needs.into_iter().filter_map(|(is_needed, right)| is_needed.then_some(right)).collect()
    }

    /// Everybody may change their own password.
    pub(super) fn is_self_service(&self, access: &Access, who: &Identity, name: &UserName) -> bool {
        let Self::Update(UserFields { roles: None, restrictions: None, custom_data, .. }) = self else {
            return false;
        };
        who.login.as_ref().is_some_and(|login| login.name == *name)
            && (custom_data.is_none()
                || access.permits(who, Right::ChangeOwnCustomData, Resource::database(&name.database)))
    }

    pub(super) async fn apply(
        self,
        edit: &Edit,
        users: &mut Users,
        name: UserName,
    ) -> Result<(), ServiceError> {
        let subject = format!("User \"{}@{}\"", name.name, name.database);
        let mut user = match (users.by_name.remove(&name), &self) {
            (Some(_), Self::Create(_)) => {
                return Err(Refusal::new(ErrorCode::UserExists, format!("{subject} already exists")).into());
            }
            (Some(user), _) => Arc::unwrap_or_clone(user),
            (None, Self::Create(_)) => new_user(name.clone())?,
            // An operator has no record until it gets a further role.
            (None, Self::Grant(_)) if edit.access.is_operator(&name) => new_user(name.clone())?,
            (None, _) => {
                return Err(Refusal::new(ErrorCode::UserNotFound, format!("{subject} not found")).into());
            }
        };
        match self {
            Self::Drop => return Ok(()),
            Self::Grant(roles) => user.roles.extend(known(&users.roles, roles, &[])?),
            Self::Revoke(roles) => {
                let roles = known(&users.roles, roles, &user.roles)?;
                user.roles.retain(|role| !roles.contains(role));
            }
            Self::Create(fields) | Self::Update(fields) => {
                user.scram = fields.keys(edit, &user, Mechanism::Sha256).await?;
                user.scram_sha1 = fields.keys(edit, &user, Mechanism::Sha1).await?;
                if let Some(roles) = fields.roles {
                    user.roles = known(&users.roles, roles, &user.roles)?;
                }
                fields.restrictions.as_deref().map(restrictions::check).transpose()?;
                user.restrictions = fields.restrictions.unwrap_or(user.restrictions);
                user.custom_data = fields.custom_data.unwrap_or(user.custom_data);
            }
        }
        users.by_name.insert(name, user.into());
        Ok(())
    }
}

impl UserFields {
    /// The user's keys after the change. None of an earlier password remain.
    async fn keys(
        &self,
        edit: &Edit,
        user: &UserRecord,
        mechanism: Mechanism,
    ) -> Result<Option<ScramKeys>, ServiceError> {
        if self.mechanisms.as_ref().is_some_and(|wanted| !wanted.contains(&mechanism)) {
            return Ok(None);
        }
        let Some(password) = &self.password else { return Ok(mechanism.keys_of(user).cloned()) };
        if !edit.who.remote.is_private() {
            return Err(Refusal::argument(
                "passwords can be set only over TLS or loopback; choose another one",
            )
            .into());
        }
        if !mechanisms(&edit.access).contains(&mechanism) {
            return Ok(None);
        }
        let prepared = match password.len() {
            1..=MAX_TEXT_BYTES if self.is_digested => Some(password.clone()),
            1..=MAX_TEXT_BYTES => mechanism.prepare(&user.name, password),
            _ => None,
        };
        let prepared = prepared.ok_or_else(|| {
            Refusal::argument(format!("a password has 1 to {MAX_TEXT_BYTES} bytes, without control characters and others that SASLprep forbids"))
        })?;
        let salt = random::<32>()?;
        let derive =
            move || mechanism.derive(&prepared, &salt[..mechanism.salt_bytes()], mechanism.iterations());
        tokio::task::spawn_blocking(derive)
            .await
            .map_err(|error| ServiceError::internal("derive keys", &error))
    }
}

fn new_user(UserName { database, name }: UserName) -> Result<UserRecord, ServiceError> {
    if database == EXTERNAL && !name.contains('=') {
        return Err(Refusal::argument("names in $external are subjects such as CN=ada").into());
    }
    Ok(UserRecord { database, name, id: random::<16>()?.to_vec().into(), ..UserRecord::default() })
}
