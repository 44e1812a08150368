//! A key that encrypts files.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, LazyLock};

use crate::secret::{KEY_LEN, SecretArena, SecretKey};
use crate::{DatabaseId, KeyVersion, TenantId, TenantMark};

/// One version of an owner's key, in locked memory. It is wiped when the last `Arc` is dropped, so hold it only while
/// its files are open.
#[derive(Debug)]
pub struct DataKey {
    owner: KeyOwner,
    version: KeyVersion,
    secret: SecretKey,
}

impl DataKey {
    pub(crate) fn new(owner: KeyOwner, version: KeyVersion, secret: SecretKey) -> Self {
        Self { owner, version, secret }
    }

    /// What the key encrypts.
    pub fn owner(&self) -> KeyOwner {
        self.owner
    }

    /// The version of the key.
    pub fn version(&self) -> KeyVersion {
        self.version
    }

    /// The 32 bytes of the key. Copy them only to memory that is wiped.
    pub fn bytes(&self) -> &[u8; KEY_LEN] {
        self.secret.bytes()
    }

    pub(crate) fn secret(&self) -> &SecretKey {
        &self.secret
    }
}

/// What a data key encrypts: this member's Raft log, or one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeyOwner {
    /// The Raft log, the vote and the rest of the raft instance.
    Raft,
    /// A database.
    Database(DatabaseId),
}

impl std::fmt::Display for KeyOwner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Raft => f.write_str("raft"),
            Self::Database(id) => write!(f, "database {id}"),
        }
    }
}

/// The next key of a database, in memory only: it encrypts the files of a new generation, and is stored when that
/// generation is activated. If it is dropped before, its data is lost too.
#[derive(Clone, Debug)]
pub struct StagedKey {
    database: DatabaseId,
    version: KeyVersion,
    /// The oldest first. One, unless they came with an image; none with encryption off.
    keys: Vec<Arc<DataKey>>,
    tenant: Option<TenantMark>,
}

impl StagedKey {
    pub(crate) fn new(database: DatabaseId, version: KeyVersion, key: Option<Arc<DataKey>>) -> Self {
        Self { database, version, keys: Vec::from_iter(key), tenant: None }
    }

    /// The keys that came with the image of a tenant's database, or that an interrupted copy has saved, by their versions. Wipes
    /// `halves`.
    ///
    /// # Errors
    /// The system has no memory for them.
    pub fn of_bytes(
        database: DatabaseId,
        tenant: Option<TenantMark>,
        halves: &mut BTreeMap<KeyVersion, [u8; KEY_LEN]>,
    ) -> io::Result<Self> {
        // Shared, because a locked page for each of 10,000 images would exceed the usual limit of locked memory.
        static ARENA: LazyLock<SecretArena> = LazyLock::new(SecretArena::new);
        let owner = KeyOwner::Database(database);
        let version = halves.keys().next_back().copied().unwrap_or(KeyVersion::FIRST);
        let mut keys = Vec::with_capacity(halves.len());
        for (version, half) in halves {
            keys.push(Arc::new(DataKey::new(owner, *version, ARENA.adopt(half)?)));
        }
        Ok(Self { database, version, keys, tenant })
    }

    /// The same key as this member's half for a new database of a tenant.
    pub fn for_tenant(self, id: TenantId) -> Self {
        Self { tenant: Some(TenantMark { id, key_version: 0, conversion: None }), ..self }
    }

    /// All its versions, the oldest first.
    pub fn keys(&self) -> &[Arc<DataKey>] {
        &self.keys
    }

    /// Whose key the database needs too.
    pub fn tenant(&self) -> Option<TenantMark> {
        self.tenant
    }

    /// The database.
    pub fn database(&self) -> DatabaseId {
        self.database
    }

    /// The key's future version.
    pub fn version(&self) -> KeyVersion {
        self.version
    }

    /// The key; `None` with encryption off.
    pub fn key(&self) -> Option<Arc<DataKey>> {
        self.keys.last().cloned()
    }
}
