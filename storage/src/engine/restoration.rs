//! Builds databases from a backup and its log, without Raft, with the engine's own apply.
//!
//! Invariant: the directory is no member's before [`Restoration::finish`] has returned. After a crash, the caller deletes it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use coffer_keyring::{DatabaseId, KeyOwner, Keyring};
use coffer_proto::internal::v1::{self as pb, command::Action};
use openraft::EntryPayload;
use prost::Message;

use super::{Amendments, Engine, system::UNACCEPTED_RESTORE};
use crate::{
    LogStore, StorageOptions,
    engine::{
        databases::DatabaseSlot,
        records::{ADMIN, Incomplete, SystemKind, read_catalog},
    },
    error::StorageError,
    instance::{
        Changes, CollectionId, DatabaseInstance, Image, ImageWriter, Key, Loader, RingKeys, WrittenImage,
    },
    raft_types::{LogId, Membership, StoredMembership, wire},
};

/// How often databases are closed if too many are open. Each entry can open one.
const ENTRIES_BETWEEN_CLOSINGS: u64 = 64;

/// Databases that are being restored.
pub struct Restoration {
    engine: Engine,
    /// Bytes of entries since the last checkpoint. Backlogs keep them in memory until the next.
    applied_bytes: AtomicU64,
    /// The keys and values of the users and roles that have got their detached parts back. `finish` writes these records.
    completed: Vec<(Vec<u8>, pb::SystemRecord)>,
}

/// A database that receives its keys and values.
pub struct DatabaseLoader<'a> {
    engine: &'a Engine,
    id: DatabaseId,
    /// Absent until its first entry shows what it is.
    intake: Option<Intake>,
}

enum Intake {
    Records(Box<Loader>),
    Image(Box<ImageWriter>),
}

impl Restoration {
    /// Starts in an empty directory, with a new keyring. Blocks, as all methods do.
    ///
    /// # Errors
    /// The disk fails.
    pub fn begin(options: &StorageOptions, keyring: &Keyring) -> Result<Self, StorageError> {
        let engine = Engine::new(options, keyring, &LogStore::open(options, keyring)?);
        Ok(Self { engine, applied_bytes: AtomicU64::new(0), completed: Vec::new() })
    }

    /// For reads of what is restored so far.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Creates a database, the admin database first.
    pub fn load(&self, id: DatabaseId) -> DatabaseLoader<'_> {
        DatabaseLoader { engine: &self.engine, id, intake: None }
    }

    /// Unlocks a database, if it is a tenant's, with the key that the `live` engine holds.
    ///
    /// # Errors
    /// `Locked`: that has none. `DamagedImage`: the database doesn't open.
    pub fn unlock(&self, database: DatabaseId, live: &Engine) -> Result<(), StorageError> {
        let Some(tenant) = self.engine.databases().tenant_of(database) else { return self.check_own_files() };
        self.engine.tenants().borrow_key(live.tenants(), tenant)?;
        self.engine.tenants().unlock(tenant);
        let opened = self.engine.databases().instance(database).map(drop);
        self.check_intact(database).and(opened)
    }

    /// Checks that no damage has been found in a tenant's database. Loading it has verified its checksums, which needs no key.
    ///
    /// # Errors
    /// `DamagedImage`.
    pub fn check_intact(&self, database: DatabaseId) -> Result<(), StorageError> {
        let slot = self.engine.databases().map().get(database).ok();
        match slot.and_then(|slot| slot.damage().report()) {
            Some(report) => Err(StorageError::DamagedImage(report.cause)),
            None => Ok(()),
        }
    }

    /// Checks that no database without a tenant is out of service. This restore has written the files of such a database itself, so a
    /// fault in them is one of the disk, and not of the backup.
    fn check_own_files(&self) -> Result<(), StorageError> {
        match self.engine.repairs().damaged().into_iter().find(|damaged| damaged.tenant.is_none()) {
            Some(damaged) => {
                Err(StorageError::io("restore a database", std::io::Error::other(damaged.report.cause)))
            }
            None => Ok(()),
        }
    }

    /// The index of the last entry that has created a database or written to it, also if it is locked or damaged.
    ///
    /// # Errors
    /// The database does not exist.
    pub fn last_write(&self, database: DatabaseId) -> Result<u64, StorageError> {
        let slot = self.engine.databases().map().get(database)?;
        Ok(slot.writes_end().saturating_sub(1).max(database.0))
    }

    /// Undoes [`Restoration::unlock`], so that a lock of the live tenant need not wait for the rest of this work. Any other database is
    /// closed, so that reading thousands takes no more memory than reading one.
    ///
    /// # Errors
    /// The disk fails.
    pub fn lock(&self, database: DatabaseId) -> Result<(), StorageError> {
        match self.engine.databases().tenant_of(database) {
            Some(tenant) => self.engine.tenants().return_key(tenant),
            None => self.engine.databases().close_idle(database).map(drop),
        }
    }

    /// Moves to a log id without applying anything: that of the backup, or of an entry that is not needed.
    pub fn skip_to(&self, term: u64, index: u64) {
        self.engine.databases().publish(Some(log_id(term, index)), None, &[]);
    }

    /// Applies the next entry of the log, or its part for one database.
    ///
    /// # Errors
    /// The disk fails, or the entry is of a newer version.
    pub fn apply(&self, entry: Bytes, database: DatabaseId) -> Result<(), StorageError> {
        let engine = &self.engine;
        if engine.databases().tenant_of(database).is_some()
            && self.applied_bytes.fetch_add(entry.len() as u64, Relaxed)
                > engine.databases().options().max_replay_bytes
        {
            engine.databases().checkpoint()?;
            self.applied_bytes.store(0, Relaxed);
        }
        let entry = wire::decode_entry(entry)
            .map_err(|source| StorageError::Record { instance: "backup".to_owned(), source })?;
        if let (ADMIN, EntryPayload::Normal(proposal)) = (database, &entry.payload)
            && let Ok(pb::Command { action: Some(Action::DropDatabase(drop)), .. }) = proposal.decode()
            && let Some(id) =
                engine.databases().id(&drop.name).filter(|id| engine.databases().map().get(*id).is_err())
        {
            // A drop reads its database, which was not loaded: an empty one stands in.
            self.load(id).finish()?;
        }
        engine.applier().apply(&entry)?;
        self.check_own_files()?;
        let databases = engine.databases();
        let options = databases.options();
        if databases.opener().write_buffer_usage() > options.write_buffer_bytes {
            databases.free_write_buffers(options.write_buffer_bytes as u64 / 4)?;
        }
        if entry.log_id.index.is_multiple_of(ENTRIES_BETWEEN_CLOSINGS)
            && databases.open_count() > options.max_open_databases
        {
            databases.close_beyond(options.max_open_databases)?;
        }
        Ok(())
    }

    /// Passes the documents of a collection to `take`, in their natural order.
    ///
    /// # Errors
    /// Those of `take`; the disk fails.
    pub fn documents<E: From<StorageError>>(
        &self,
        database: DatabaseId,
        collection: &str,
        mut take: impl FnMut(Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let state = self.engine.databases().state(database)?;
        let Some(record) = state.collection_or_view(collection)? else { return Ok(()) };
        state.with_prefix(&Key::documents(CollectionId(record.id))).try_for_each(|item| take(item?.1.into()))
    }

    /// The term of the last entry in the state that is restored so far.
    pub fn term(&self) -> u64 {
        self.engine.databases().applied().map_or(0, |id| *id.leader_id)
    }

    /// Has [`Restoration::finish`] give the restored users their `customData`, and the roles their privileges on collections, which backups
    /// store separately. `read` fills in the data of each version that it is given, and keeps their order. Returns the number of users
    /// and roles whose data `read` has left empty.
    ///
    /// # Errors
    /// Those of `read`; a record is unreadable.
    pub fn attach_detached_parts<E: From<StorageError>>(
        &mut self,
        read: impl FnOnce(Vec<pb::DetachedCustomData>) -> Result<Vec<pb::DetachedCustomData>, E>,
    ) -> Result<usize, E> {
        let mut incomplete = Vec::new();
        let mut wanted = Vec::new();
        for kind in [SystemKind::User, SystemKind::Role] {
            for (id, stored) in self.engine.system().records(kind)? {
                if let Some(record) = Incomplete::decode(kind.number(), &id, &stored.value) {
                    wanted.push(record.wanted(stored.revision));
                    incomplete.push((Key::system(kind.number(), &id), record));
                }
            }
        }
        let found = read(wanted)?;
        assert_eq!(found.len(), incomplete.len(), "each record gets an answer");
        let lacking = found.iter().filter(|version| version.data.is_empty()).count();
        for ((key, record), version) in incomplete.into_iter().zip(found) {
            let value = record.attach(version.data);
            self.completed
                .push((key, pb::SystemRecord { format: wire::FORMAT, revision: version.revision, value }));
        }
        Ok(lacking)
    }

    /// Adds the changed records of `tenants` to the changes of the entry `index`.
    fn write_tenants(&self, tenants: Vec<pb::TenantRecord>, batch: &mut Changes, index: u64) {
        for tenant in tenants {
            for (name, id) in
                self.engine.tenants().unconverted(&tenant).into_iter().filter(|_| !tenant.is_removed)
            {
                let key = Key::database(&name);
                let record =
                    pb::DatabaseRecord { format: wire::FORMAT, id: id.0, name, awaits_conversion: true };
                batch.put(key, record.encode_to_vec());
            }
            let stored = pb::SystemRecord {
                format: wire::FORMAT,
                revision: index,
                value: tenant.encode_to_vec().into(),
            };
            batch.put(Key::system(SystemKind::Tenant.number(), &tenant.name), stored.encode_to_vec());
            // Without a previous change, so that readers compare all records.
            let change = pb::TenantChange { format: wire::FORMAT, log_index: index, ..Default::default() };
            batch.put(Key::TENANT_CHANGE, change.encode_to_vec());
        }
    }

    /// Makes the directory that of a member of a new replica set, by one more entry in a term of its own. It sets
    /// `membership`, drops the databases in `lacking`, writes the `amendments`, and replaces all system records but users, parameters and tenants by `origin`.
    ///
    /// The log is purged through that entry, so that members without this state get a snapshot.
    ///
    /// # Errors
    /// The disk fails.
    pub fn finish(
        self,
        membership: Membership,
        lacking: &BTreeSet<DatabaseId>,
        amendments: &Amendments,
        origin: &str,
    ) -> Result<(), StorageError> {
        let engine = &self.engine;
        let last = engine
            .databases()
            .applied()
            .ok_or_else(|| StorageError::Snapshot("it has no log id".to_owned()))?;
        let term = *last.leader_id + 1;
        let index = last.index + 1;
        let id = log_id(term, index);
        let admin = engine.databases().admin()?;
        let mut batch = Changes::default();
        let membership = StoredMembership::new(Some(id), membership);
        batch.put(Key::MEMBERSHIP, wire::stored_membership_to_pb(&membership).encode_to_vec());
        let kept = [
            SystemKind::User,
            SystemKind::Role,
            SystemKind::Parameter,
            SystemKind::Tenant,
            SystemKind::TenantPolicy,
        ]
        .map(|kind| Key::system(kind.number(), ""));
        for item in admin.with_prefix(Key::SYSTEM_RECORDS) {
            let (key, _) = item?;
            if !kept.iter().any(|prefix| key.starts_with(prefix)) {
                batch.delete(key);
            }
        }
        let stored =
            pb::SystemRecord { format: wire::FORMAT, revision: index, value: origin.to_owned().into() };
        batch.put(Key::system(SystemKind::Backup.number(), UNACCEPTED_RESTORE), stored.encode_to_vec());
        self.write_tenants(amendments.changed_tenants(engine)?, &mut batch, index);
        for (key, stored) in &self.completed {
            batch.put(key.clone(), stored.encode_to_vec());
        }
        for (id, value) in amendments.policy_records() {
            let stored =
                pb::SystemRecord { format: wire::FORMAT, revision: index, value: value.clone().into() };
            batch.put(Key::system(SystemKind::TenantPolicy.number(), id), stored.encode_to_vec());
        }
        for database in lacking {
            engine.databases().name(*database).iter().for_each(|name| batch.delete(Key::database(name)));
            engine.databases().end_database(*database, &id)?;
        }
        admin.write(&batch, &id)?;
        engine.databases().log().reset(id)?;
        engine.databases().log().save_membership(&membership)?;
        engine.databases().log().raise_term(term)?;
        engine.databases().publish(Some(id), Some(membership), &[admin]);
        engine.databases().checkpoint()?;
        self.check_own_files()?;
        // From now on a missing log is a loss, not a first start.
        engine.databases().keyring().next_incarnation()?;
        engine.databases().log().close()
    }
}

impl Drop for Restoration {
    fn drop(&mut self) {
        self.engine.databases().close();
    }
}

impl DatabaseLoader<'_> {
    /// Adds ascending keys and their values.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write<'e>(
        &mut self,
        mut entries: impl Iterator<Item = (&'e [u8], &'e [u8])>,
    ) -> Result<(), StorageError> {
        entries.try_for_each(|(key, value)| match &mut self.intake {
            Some(Intake::Records(loader)) => loader.put(key, value),
            Some(Intake::Image(writer)) => writer.put(key, value),
            None if Image::begins_with(key) => self.begin_image(value).map(|image| self.intake = Some(image)),
            None => {
                let mut loader = self.begin_records()?;
                loader.put(key, value).map(|()| self.intake = Some(Intake::Records(loader)))
            }
        })
    }

    fn begin_records(&self) -> Result<Box<Loader>, StorageError> {
        let databases = self.engine.databases();
        let id = self.id;
        databases.keyring().create_database(id, id.0)?;
        let keys = Arc::new(RingKeys::new(databases.keyring().clone(), KeyOwner::Database(id)));
        Ok(Box::new(Loader::create(databases.opener(), &databases.dir(id), keys)?))
    }

    fn begin_image(&self, head: &[u8]) -> Result<Intake, StorageError> {
        let databases = self.engine.databases();
        databases.check_takes_images()?;
        let (writer, keys) =
            ImageWriter::begin(databases.opener().disk(), &databases.dir(self.id), self.id, head)?;
        databases.keyring().adopt_database(&keys)?;
        Ok(Intake::Image(Box::new(writer)))
    }

    /// Makes it durable, and closes it until the log needs it.
    ///
    /// # Errors
    /// The disk fails, or a record is unreadable.
    pub fn finish(mut self) -> Result<(), StorageError> {
        let engine = self.engine;
        let id = self.id;
        let loader = match self.intake.take() {
            Some(Intake::Records(loader)) => loader,
            None => self.begin_records()?,
            Some(Intake::Image(writer)) => {
                let WrittenImage { note, damage } = writer.finish()?;
                let slot =
                    engine.databases().tenant_slot(note).expect("its keys were adopted with their tenant");
                damage.iter().for_each(|error| slot.damage().record_on_arrival(error));
                engine.databases().map_mut().insert(slot);
                return Ok(());
            }
        };
        let instance = Arc::new(DatabaseInstance::new(
            id,
            &engine.databases().dir(id),
            loader.finish()?,
            engine.databases().opener(),
        )?);
        if id == ADMIN {
            engine.databases().map_mut().enter_all(read_catalog(&instance)?);
        }
        engine.databases().map_mut().insert(DatabaseSlot::open(instance, engine.databases().damaged()));
        engine.databases().close_idle(id).map(drop)
    }
}

fn log_id(term: u64, index: u64) -> LogId {
    wire::log_id_from_pb(&pb::RecordLogId { term, index })
}
