//! The identity of a client whose call a follower forwards to the leader.
//!
//! The follower checks the password or the certificate, so a password never travels between members. The leader trusts an unsealed
//! peer about the login and the addresses, and decides everything else as for a direct call.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::{ForwardedCaller, ForwardedConnection, ForwardedLogin};
use coffer_replica::{Deadline, Refusal, ServiceError, term_that_has_begun};

use crate::access::Access;
use crate::remote::{Identity, Login, Remote};
use crate::scram::Mechanism;
use crate::users::UserName;

impl Identity {
    /// Describes this client for the leader, which reads the description with [`Identity::from_forwarded`].
    pub fn to_forwarded(&self) -> ForwardedCaller {
        let login = self.login.as_deref();
        ForwardedCaller {
            login: login.map(|login| ForwardedLogin {
                name: login.name.name.clone(),
                database: login.name.database.clone(),
                user_id: login.user_id.clone(),
            }),
            connection: Some(ForwardedConnection {
                client_address: self.remote.address.to_string(),
                called_address: self.remote.called.get().map(ToString::to_string).unwrap_or_default(),
                has_tls: self.remote.has_tls(),
            }),
            password_salt: login.and_then(|login| login.password_salt.clone()),
        }
    }

    /// The client that a follower has described over the connection `peer`, which must belong to an unsealed member.
    ///
    /// # Errors
    /// The client's address is missing, or can't be read.
    pub fn from_forwarded(peer: &Arc<Remote>, caller: ForwardedCaller) -> Result<Self, Refusal> {
        let ForwardedCaller { login, connection, password_salt } = caller;
        let ForwardedConnection { client_address, called_address, has_tls } = connection.unwrap_or_default();
        let invalid = |_| Refusal::argument("the address of a forwarded call's client is invalid");
        let address = client_address.parse().map_err(invalid)?;
        let remote = Remote::behind(peer, address, called_address.parse().ok(), has_tls);
        let login = login.map(|ForwardedLogin { name, database, user_id }| {
            Login::with_salt(UserName { name, database }, user_id, password_salt)
        });
        Ok(Self { remote, login })
    }
}

/// A follower that has lagged for longer may lack an acknowledged change of users, whose answer waits two seconds for followers.
const CURRENT_WITHIN: Duration = Duration::from_secs(1);

impl Access {
    /// Whether this member may lack a user or a password that the leader has acknowledged.
    pub fn may_lack_users(&self) -> bool {
        self.member.serving().is_ok_and(|serving| self.staleness(&serving) > CURRENT_WITHIN)
    }

    /// Checks that the password which a follower has accepted for `who` is still the user's. Without this check, a
    /// follower that lags would let a replaced password write.
    ///
    /// # Errors
    /// The password was changed, or this member doesn't lead.
    pub async fn confirm_password(&self, who: &Identity) -> Result<(), ServiceError> {
        let Some(Login { name, password_salt: Some(salt), .. }) = who.login.as_deref() else { return Ok(()) };
        let deadline = Deadline::after(self.member.limits().default_deadline);
        term_that_has_begun(&self.member.serving()?.raft, &deadline).await.map_err(|error| match error {
            ServiceError::NotLeader(_) => error,
            _ => ServiceError::ReadNotConfirmed("this member's term has not begun"),
        })?;
        // A user who was dropped has no rights, which the authorization reports.
        match self.users()?.get(name).map(|user| Mechanism::Sha256.keys_of(user)) {
            Some(keys) if keys.is_none_or(|keys| keys.salt != salt) => Err(ServiceError::ReadNotConfirmed(
                "the user's password was changed, and the member that has forwarded the call doesn't know the new one yet",
            )),
            _ => Ok(()),
        }
    }
}
