//! The users and custom roles in this member's copy of the admin database.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coffer_proto::internal::v1::{AccessRecord, RoleRecord, ScramKeys, UserRecord};
use coffer_replica::ServiceError;
use coffer_storage::{Engine, StorageError, SystemKind};
use parking_lot::Mutex;
use prost::{DecodeError, Message};
use ring::digest::{SHA256, digest};

use crate::grants::CustomRoles;
use crate::lock;
use crate::scram::Mechanism;

/// The database of users who log in with certificates.
pub const EXTERNAL: &str = "$external";

/// The format of the records.
pub(crate) const FORMAT: u32 = 1;

/// The name of a user or a role, which is unique within its database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserName {
    /// The database that it was created in.
    pub database: String,
    /// For [`EXTERNAL`], the subject of a certificate.
    pub name: String,
}

impl UserName {
    /// A user of `database`.
    pub fn new(database: &str, name: &str) -> Self {
        Self { database: database.to_owned(), name: name.to_owned() }
    }

    /// A hash of both parts. The names of existing databases contain no dot.
    pub fn fingerprint(&self) -> [u8; 32] {
        let hash = digest(&SHA256, format!("{}.{}", self.database, self.name).as_bytes());
        std::array::from_fn(|place| hash.as_ref()[place])
    }
}

/// Successive states share the records that are the same in them.
pub(crate) type Records<R> = BTreeMap<UserName, Arc<R>>;

/// A system record, decoded.
#[derive(Clone)]
enum Decoded {
    User(Arc<UserRecord>),
    Role(Arc<RoleRecord>),
    Shared(AccessRecord),
}

impl Decoded {
    fn new(kind: SystemKind, id: &str, bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(if kind == SystemKind::Role {
            let mut role = RoleRecord::decode(bytes)?;
            // Their spare room would be half of a large role.
            role.privileges.iter_mut().for_each(|privilege| privilege.actions.shrink_to_fit());
            role.privileges.shrink_to_fit();
            Self::Role(role.into())
        } else if id.is_empty() {
            Self::Shared(AccessRecord::decode(bytes)?)
        } else {
            Self::User(UserRecord::decode(bytes)?.into())
        })
    }
}

/// Users and custom roles at one moment.
#[derive(Clone, Default)]
pub(crate) struct Users {
    pub by_name: Records<UserRecord>,
    pub roles: CustomRoles,
    pub shared: AccessRecord,
    /// The records with their revisions, by their kinds and ids.
    stored: BTreeMap<(SystemKind, String), (u64, Decoded)>,
}

impl Users {
    pub fn get(&self, name: &UserName) -> Option<&UserRecord> {
        self.by_name.get(name).map(Arc::as_ref)
    }

    pub fn revision(&self, key: &(SystemKind, String)) -> Option<u64> {
        self.stored.get(key).map(|(revision, _)| *revision)
    }

    /// The keys of a user's password. They don't reveal whether the user exists.
    pub fn scram_keys(&self, name: &UserName, mechanism: Mechanism) -> ScramKeys {
        // With a length: the salt of `a.b` in `c` must not reveal that of `b` in `c.a`.
        let decoy = mechanism
            .decoy(&self.shared.secret, &format!("{} {}{}", name.database.len(), name.database, name.name));
        self.get(name).and_then(|user| mechanism.keys_of(user).cloned()).unwrap_or(decoy)
    }

    /// Decodes only the records that differ from those of `earlier`.
    fn read(engine: &Engine, earlier: Option<&Self>) -> Result<Self, ServiceError> {
        let failed = |error| match error {
            StorageError::DatabaseNotFound(_) => ServiceError::ReadNotConfirmed("this member is stopping"),
            error => ServiceError::from_storage("read the users", &error),
        };
        let invalid = |error| ServiceError::internal("read a user", &error);
        let mut users = Self::default();
        for kind in [SystemKind::User, SystemKind::Role] {
            for (id, record) in engine.system().records(kind).map_err(failed)? {
                let key = (kind, id);
                let decoded = match earlier.and_then(|earlier| earlier.stored.get(&key)) {
                    Some((revision, same)) if *revision == record.revision => same.clone(),
                    _ => Decoded::new(kind, &key.1, record.value).map_err(invalid)?,
                };
                match decoded.clone() {
                    Decoded::User(user) => {
                        _ = users.by_name.insert(UserName::new(&user.database, &user.name), user)
                    }
                    Decoded::Role(role) => users.roles.insert(role),
                    Decoded::Shared(shared) => users.shared = shared,
                }
                users.stored.insert(key, (record.revision, decoded));
            }
        }
        Ok(users)
    }
}

/// The users, with the number of their changes at which they were read.
#[derive(Default)]
pub(crate) struct UserCache(Mutex<Option<(u64, Arc<Users>)>>);

impl UserCache {
    /// Includes every change that this member has applied.
    pub fn current(&self, engine: &Engine) -> Result<Arc<Users>, ServiceError> {
        let mut cached = lock(&self.0);
        // Taken before the records: a change in between causes another read.
        let changes = engine.system().user_changes();
        match &*cached {
            Some((seen, users)) if *seen == changes => Ok(users.clone()),
            earlier => {
                let users = Users::read(engine, earlier.as_ref().map(|(_, users)| users.as_ref()))?;
                Ok(cached.insert((changes, Arc::new(users))).1.clone())
            }
        }
    }
}
