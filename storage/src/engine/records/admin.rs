//! The records of the admin database on other databases, and on the members.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{DatabaseRecord, DroppedSession, LastDrop, RecordStoredMembership};
use rocksdb::{Direction, IteratorMode};

use crate::{
    engine::state::State,
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::{StoredMembership, wire},
};

/// The admin database, which contains the catalog; it always exists and is always open.
pub const ADMIN: DatabaseId = DatabaseId(0);

/// The membership in an admin database.
pub fn stored_membership(admin: &DatabaseInstance) -> Result<StoredMembership, StorageError> {
    let Some(bytes) = admin.get(Key::MEMBERSHIP)? else { return Ok(StoredMembership::default()) };
    wire::decode("membership", &bytes, |r: &RecordStoredMembership| r.format)
        .and_then(|record| wire::stored_membership_from_pb(&record))
        .map_err(|error| admin.record(error))
}

/// The names and ids in an admin database.
pub fn read_catalog(admin: &DatabaseInstance) -> Result<Vec<(String, DatabaseId)>, StorageError> {
    let mut catalog = Vec::new();
    for item in admin.db().iterator(IteratorMode::From(Key::DATABASES, Direction::Forward)) {
        let (key, value) = item.map_err(|error| admin.engine(error))?;
        if !key.starts_with(Key::DATABASES) {
            break;
        }
        catalog.push(catalog_entry(admin, &value)?);
    }
    Ok(catalog)
}

/// The name and the id in a record of the catalog.
pub fn catalog_entry(admin: &DatabaseInstance, bytes: &[u8]) -> Result<(String, DatabaseId), StorageError> {
    decode_database(admin, bytes).map(|record| (record.name, DatabaseId(record.id)))
}

/// The record of the catalog for a name.
///
/// # Errors
/// It is unreadable.
pub fn database_record(admin: &State, name: &str) -> Result<Option<DatabaseRecord>, StorageError> {
    admin.get(&Key::database(name))?.map(|bytes| decode_database(&admin.instance, &bytes)).transpose()
}

fn decode_database(admin: &DatabaseInstance, bytes: &[u8]) -> Result<DatabaseRecord, StorageError> {
    wire::decode("database record", bytes, |r: &DatabaseRecord| r.format).map_err(|error| admin.record(error))
}

/// The last drop of a database, from the admin database.
///
/// # Errors
/// The record is unreadable.
pub fn last_drop(admin: &State) -> Result<Option<LastDrop>, StorageError> {
    let Some(bytes) = admin.get(Key::LAST_DROP)? else { return Ok(None) };
    let last = wire::decode("last drop", &bytes, |r: &LastDrop| r.format);
    last.map(Some).map_err(|error| admin.instance.record(error))
}

/// Decodes the last write of a session whose database was dropped.
///
/// # Errors
/// The record is unreadable.
pub fn dropped_session(admin: &State, bytes: &[u8]) -> Result<DroppedSession, StorageError> {
    let session = wire::decode("dropped session", bytes, |r: &DroppedSession| r.format);
    session.map_err(|error| admin.instance.record(error))
}
