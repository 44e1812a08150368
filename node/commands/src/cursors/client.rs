//! Who has opened a cursor.

use std::net::{IpAddr, SocketAddr};

use coffer_access::Identity;
use coffer_replica::{Refusal, RetryToken};

/// A client as cursors know it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// The session that its driver has named, if any.
    pub session: Option<[u8; 16]>,
    /// The number of the session's transaction that the command is in.
    pub transaction: Option<u64>,
    /// The user who is logged in, if any.
    pub user: Option<[u8; 32]>,
    /// Its end of the connection.
    pub address: Option<SocketAddr>,
}

/// Whose cursors are counted together: those of a session, else those of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Owner {
    Session([u8; 16]),
    Connection(Option<SocketAddr>),
}

impl Client {
    /// A caller, in a session whose id already [belongs to its user](Identity::session).
    pub fn of(identity: &Identity, session: Option<[u8; 16]>) -> Self {
        Self { session, transaction: None, user: identity.owner(), address: Some(identity.remote.address) }
    }

    /// A caller in the transaction `id`, whose session already belongs to its user.
    pub fn in_transaction(identity: &Identity, id: &RetryToken) -> Self {
        Self { transaction: Some(id.sequence()), ..Self::of(identity, Some(*id.session())) }
    }

    /// Whose the client's cursors are.
    pub fn owner(&self) -> Owner {
        self.session.map_or(Owner::Connection(self.address), Owner::Session)
    }

    /// Its host, as far as its address shows.
    pub fn host(&self) -> Option<IpAddr> {
        self.address.map(|address| address.ip())
    }

    /// Refuses a client of another session or transaction than the one that has opened the cursor.
    ///
    /// # Errors
    /// MongoDB's codes 50736 to 50741.
    pub fn check_session(&self, opener: &Self) -> Result<(), Refusal> {
        let (code, why) = match (opener.session, self.session) {
            (one, another) if one == another => match (opener.transaction, self.transaction) {
                (one, another) if one == another => return Ok(()),
                (None, _) => (50739, "it was not created in a transaction"),
                (_, None) => (50740, "it was created in a transaction, but the command is in none"),
                _ => (50741, "it was created in another transaction"),
            },
            (None, _) => (50736, "it was not created in a session"),
            (_, None) => (50737, "it was created in a session, but the command has none"),
            _ => (50738, "it was created in another session"),
        };
        let message = format!("Cannot run getMore on the cursor: {why}");
        Err(coffer_document::DocumentError::location(code, message).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_counts_before_a_connection() {
        let client = |session: Option<u8>, port: u16| Client {
            user: None,
            transaction: None,
            session: session.map(|session| [session; 16]),
            address: Some(([127, 0, 0, 1], port).into()),
        };
        for (one, another, same) in [
            (client(None, 1), client(None, 1), true),
            (client(None, 1), client(None, 2), false),
            (client(Some(1), 1), client(Some(1), 2), true),
            (client(Some(1), 1), client(Some(2), 1), false),
            (client(Some(1), 1), client(None, 1), false),
        ] {
            assert_eq!(one.owner() == another.owner(), same, "{one:?} {another:?}");
        }
        let code = |opener: &Client, asker: &Client| asker.check_session(opener).map_err(|error| error.code);
        assert_eq!(code(&client(None, 1), &client(None, 2)), Ok(()));
        assert_eq!(code(&client(None, 1), &client(Some(1), 1)), Err(50736));
        assert_eq!(code(&client(Some(1), 1), &client(None, 1)), Err(50737));
        assert_eq!(code(&client(Some(1), 1), &client(Some(2), 1)), Err(50738));
    }
}
