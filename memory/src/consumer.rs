//! Whose share a request uses.

use std::hash::{DefaultHasher, Hash, Hasher};

/// The databases to which drivers send commands about sessions and the replica set, whatever they work on.
const SHARED_DATABASES: [&str; 3] = ["admin", "config", "local"];

/// A user; where nobody has to log in, a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Consumer(pub(crate) u64);

impl Consumer {
    /// The member's own work, and what belongs to no user and no database.
    pub const MEMBER: Self = Self(0);

    /// That of a request to `database`, by the user with this fingerprint.
    pub fn of(user: Option<[u8; 32]>, database: &str) -> Self {
        match user {
            None if SHARED_DATABASES.contains(&database) => Self::MEMBER,
            None => Self::named(database),
            user => Self::user(user),
        }
    }

    /// That of a caller whose database isn't known.
    pub fn user(user: Option<[u8; 32]>) -> Self {
        user.map_or(Self::MEMBER, Self::named)
    }

    /// That of the request that this thread works for.
    pub fn current() -> Self {
        crate::current().map_or(Self::MEMBER, |(account, _)| account.consumer())
    }

    fn named(name: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self(hasher.finish().max(1))
    }
}
