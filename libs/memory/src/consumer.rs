//! Whose share a request uses.

use std::hash::{DefaultHasher, Hash, Hasher};

/// The databases to which drivers send commands about sessions and the replica set, whatever they work on.
const SHARED_DATABASES: [&str; 3] = ["admin", "config", "local"];

/// A user's work for one tenant, or for none. Shares are divided among users first, and then among each user's tenants.
///
/// Where nobody has to log in, each tenant and each other database counts as a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Consumer {
    pub(crate) user: u64,
    /// 0: none.
    pub(crate) tenant: u64,
}

impl Consumer {
    /// The member's own work, and what belongs to no user and no database.
    pub const MEMBER: Self = Self { user: 0, tenant: 0 };

    /// The consumer of a request to `database`, which is no tenant's, by the user with this fingerprint.
    pub fn of(user: Option<[u8; 32]>, database: &str) -> Self {
        match user {
            None if SHARED_DATABASES.contains(&database) => Self::MEMBER,
            None => Self::named(database),
            user => Self::user(user),
        }
    }

    /// The consumer of a request to a database of the tenant with this id.
    pub fn of_tenant(user: Option<[u8; 32]>, tenant: u64) -> Self {
        Self { tenant, ..user.map_or_else(|| Self::named(tenant), Self::named) }
    }

    /// That of a caller whose database isn't known.
    pub fn user(user: Option<[u8; 32]>) -> Self {
        user.map_or(Self::MEMBER, Self::named)
    }

    /// That of the request that this thread works for.
    pub fn current() -> Self {
        crate::current().map_or(Self::MEMBER, |(account, _)| account.consumer())
    }

    /// The same user, without a tenant.
    #[must_use]
    pub fn without_tenant(self) -> Self {
        Self { tenant: 0, ..self }
    }

    fn named(name: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        Self { user: hasher.finish().max(1), tenant: 0 }
    }
}
