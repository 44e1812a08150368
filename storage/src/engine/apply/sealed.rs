//! Applies the sections of tenants' databases: at once with the key, or else later from a backlog.
//!
//! Invariant: an entry has the same result and the same effect on other databases, whoever has a tenant's key.

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{BacklogPart, CommandResult, SealedSection, Section};
use prost::Message;

use super::{Applier, apply_section, batch::Batch, no_database};
use crate::{
    error::StorageError,
    instance::{Backlog, DatabaseInstance},
    raft_types::{LogId, wire},
};

/// Bytes of a backlog that share a write batch.
const BATCH_BYTES: usize = 1 << 20;

/// Applies the section of `entry`, a log id and its wall time, or adds it to the backlog.
pub fn apply(
    batch: &mut Batch<'_>,
    entry: (&LogId, i64),
    database: DatabaseId,
    sealed: &SealedSection,
) -> Result<CommandResult, StorageError> {
    let Ok(slot) = batch.databases.map().get(database) else { return Ok(no_database()) };
    let Some(lock) = slot.lock() else {
        let what = format!("the keystore has no tenant for database {database}, whose sections are sealed");
        return Err(StorageError::RolledBack { what });
    };
    lock.backlog().note_section(entry.0.index, entry.1, sealed);
    // Opening a database takes milliseconds, for which all others would wait. The tenant's own task does that.
    if !lock.is_locked() && slot.is_closed_with_files() {
        lock.lock_unless_requested();
    }
    if !lock.is_locked() {
        let instance = match batch.databases.instance(database) {
            Err(StorageError::Locked(_)) => None,
            instance => Some(instance?),
        };
        if let Some(instance) = instance
            && let Some(key) = instance.tenant_key().filter(|key| key.opens(sealed))
        {
            let section = key.open(database, sealed).map_err(|error| instance.record(error))?;
            match apply_section(batch, entry, &section) {
                Err(StorageError::Locked(_)) if instance.is_damaged() => {}
                result => return result,
            }
        }
        // It is damaged, or the leader has a newer version of the key. The backlog follows what is written.
        batch.write()?;
        lock.lock();
    }
    let applied_end = slot.applied_end();
    lock.backlog().append(applied_end, entry.0, entry.1, sealed);
    lock.key_state.want_for_backlog();
    lock.key_state.request_review();
    batch.touched.add_unread(database);
    Ok(CommandResult { database_id: database.0, ..CommandResult::default() })
}

impl Applier {
    /// Writes to the instance of a locked database what it lacks of `backlog`, and publishes nothing. Any thread may,
    /// since entries leave such an instance alone. `proceed` is asked before each part. Blocks.
    ///
    /// # Errors
    /// Those of `proceed`; `Busy` if the key lacks a version; the disk fails, or the backlog is damaged.
    pub(in crate::engine) fn apply_backlog(
        &self,
        instance: &Arc<DatabaseInstance>,
        backlog: &Backlog,
        proceed: impl Fn() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let id = instance.id();
        let key = instance.tenant_key().expect("only a tenant's database has a backlog");
        let open = |sealed: &SealedSection| {
            proceed()?;
            if !key.opens(sealed) {
                return Err(StorageError::Busy("a newer version of the tenant's key is needed"));
            }
            key.open(id, sealed).map_err(|error| instance.record(error))
        };
        let files = self.databases.backlog_files(id);
        self.apply_parts(instance, open, |take| backlog.read(&files, instance.writes_end(), take))?;
        if instance.writes_end() < backlog.end() { Err(gap(instance)) } else { Ok(()) }
    }

    /// As [`Applier::apply_backlog`], for a database of a copy that is no tenant's. `read` passes on the parts, whose sections need
    /// no key. Blocks.
    ///
    /// # Errors
    /// Those of `read`; the disk fails, or a part is missing.
    pub(crate) fn apply_copied(
        &self,
        instance: &Arc<DatabaseInstance>,
        read: impl FnOnce(TakePart<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let malformed = |source| instance.record(wire::WireError::Decode { what: "a section", source });
        self.apply_parts(instance, |plain| Section::decode(plain.bytes.clone()).map_err(malformed), read)
    }

    fn apply_parts(
        &self,
        instance: &Arc<DatabaseInstance>,
        open: impl Fn(&SealedSection) -> Result<Section, StorageError>,
        read: impl FnOnce(TakePart<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let new_batch = || Batch::new(&self.databases, &self.streams);
        let mut batch = new_batch();
        let mut end = instance.writes_end();
        let mut bytes = 0;
        read(&mut |part| {
            let BacklogPart { log_id: Some(log_id), sealed: Some(sealed), .. } = part else {
                return Err(gap(instance));
            };
            if log_id.index < end {
                return Ok(());
            }
            let section = open(sealed)?;
            if part.follows != end || section.database_id != instance.id().0 {
                return Err(gap(instance));
            }
            batch.take_in(instance);
            apply_section(&mut batch, (&wire::log_id_from_pb(log_id), part.now_ms), &section)?;
            end = log_id.index + 1;
            bytes += sealed.bytes.len();
            if bytes >= BATCH_BYTES {
                batch.write()?;
                batch = new_batch();
                bytes = 0;
            }
            Ok(())
        })?;
        batch.write()
    }
}

type TakePart<'a> = &'a mut dyn FnMut(&BacklogPart) -> Result<(), StorageError>;

fn gap(instance: &DatabaseInstance) -> StorageError {
    let why = "a part of it is missing".to_owned();
    instance.record(wire::WireError::Inconsistent { what: "its backlog", why })
}
