//! The receiver's side of a copy: carries out the leader's steps in the next generation of the data directory.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_keyring::{DatabaseId, StagedKey, TenantId};
use coffer_proto::internal::v1::{
    CheckpointDatabase, CopyAnswer, CopyBegin, CopyChunk, CopySave, SnapshotHeader, copy_step::Step,
};

use super::{
    deferred_syncs::DeferredSyncs,
    incoming::IncomingDatabase,
    invalid,
    record::{Record, remove_unlisted},
};
use crate::{
    Room,
    engine::{ADMIN, Engine, StagingGuard, database_dir, note_of, read_catalog, stored_membership},
    error::StorageError,
    instance::{
        BacklogFiles, DatabaseInstance, Image, ImageWriter, Loader, opener::remove_tree, staged_keys,
    },
    raft_types::{SnapshotMeta, Vote},
    snapshot::{
        Snapshot, SnapshotSource, StagedGeneration, entries,
        staged::{check_room, read_header, take_place},
    },
};

/// Receives a copy, or the rest of one. All methods block. After an error, a new receiver continues from the last save.
pub struct CopyReceiver {
    engine: Arc<Engine>,
    /// The only database that may arrive, in a repair.
    only: Option<DatabaseId>,
    /// The database whose chunks are arriving.
    intake: Option<(DatabaseId, Intake)>,
    /// The database whose backlog is being applied. It stays open between the steps, so that its compactions can finish.
    applying: Option<Arc<DatabaseInstance>>,
    databases: BTreeMap<DatabaseId, IncomingDatabase>,
    saved: Record,
    syncs: DeferredSyncs,
    /// Dropped last, when nothing writes to the generation any more.
    place: StagingGuard,
}

/// The durable copy of one database, in the directory of the next generation.
pub(in crate::snapshot) struct SingleCopy {
    pub note: CheckpointDatabase,
    pub keys: StagedKey,
    /// Names the directory of the copy too.
    pub backlog_files: BacklogFiles,
    /// The copy has every section up to this entry.
    pub through: u64,
    _place: StagingGuard,
}

enum Intake {
    Records(Box<Loader>),
    Image(Box<ImageWriter>),
}

impl CopyReceiver {
    /// Continues from the last save, if there is one.
    ///
    /// # Errors
    /// Another snapshot is being received, or the disk is full or fails.
    pub fn open(engine: &Arc<Engine>) -> Result<Self, StorageError> {
        // A disk that is only short of space may gain some, when the leader discards the databases that were dropped.
        if engine.databases().space().measure() == Room::Full {
            check_room(engine)?;
        }
        Self::load(engine, take_place(engine)?)
    }

    /// As [`Self::open`], for a copy of only the damaged database `id`. [`Repair::complete`](crate::Repair::complete) takes the last step.
    ///
    /// # Errors
    /// As [`Self::open`]; `Busy` while this member needs a copy of all databases, which will repair this one too.
    pub fn open_for_repair(engine: &Arc<Engine>, id: DatabaseId) -> Result<Self, StorageError> {
        let mut receiver = Self { only: Some(id), ..Self::open(engine)? };
        let others = BTreeSet::from_iter(receiver.databases.keys().copied().filter(|other| *other != id));
        if !others.is_empty() && receiver.saved.through > engine.databases().published_index() {
            return Err(StorageError::Busy("this member is receiving a copy of all databases"));
        }
        receiver.discard(&others)?;
        Ok(receiver)
    }

    pub(in crate::snapshot) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub(super) fn load(engine: &Arc<Engine>, place: StagingGuard) -> Result<Self, StorageError> {
        let live = engine.databases();
        let saved = Record::read(live);
        saved.write(live)?;
        let incoming =
            saved.databases.iter().cloned().map(|(state, keys)| IncomingDatabase::new(live, state, keys));
        let databases: BTreeMap<_, _> = incoming.map(|database| (database.id(), database)).collect();
        let listed: BTreeSet<_> = databases.keys().copied().map(database_dir).collect();
        remove_unlisted(live, |name| listed.contains(name))?;
        let mut syncs = DeferredSyncs::default();
        syncs.begin_if_many(live, databases.len())?;
        Ok(Self {
            engine: engine.clone(),
            only: None,
            intake: None,
            applying: None,
            databases,
            saved,
            syncs,
            place,
        })
    }

    /// Carries out any step but the last.
    ///
    /// # Errors
    /// The step is out of place, or the disk is full or fails.
    pub fn take(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        let mut answer = CopyAnswer::default();
        match step {
            Step::Start(_) => answer.state = Some(self.saved.state()),
            Step::Begin(begin) => self.begin(begin)?,
            Step::Chunk(chunk) => {
                check_room(&self.engine)?;
                let id = self.partial().ok_or_else(|| invalid("a chunk belongs to no database"))?;
                self.or_discard(id, |receiver| receiver.add_chunk(id, &chunk))?;
            }
            Step::Sections(log) => {
                check_room(&self.engine)?;
                for section in log.sections {
                    let database = self.databases.get_mut(&DatabaseId(section.database_id));
                    let database = database.ok_or_else(|| invalid("a section belongs to no database"))?;
                    database.append(&section.part.unwrap_or_default())?;
                }
            }
            Step::Discard(discard) => {
                self.discard(&discard.database_ids.into_iter().map(DatabaseId).collect())?
            }
            Step::Save(save) => {
                self.save(save)?;
                answer.unapplied_bytes = self.unapplied_bytes();
            }
            Step::Apply(_) => {
                let largest = self.databases.values().max_by_key(|database| database.unapplied_bytes());
                if let Some(id) = largest.map(IncomingDatabase::id) {
                    self.apply(id, self.engine.databases().options().max_replay_bytes / 2)?;
                }
                answer.unapplied_bytes = self.unapplied_bytes();
            }
            Step::Finish(_) => return Err(invalid("it ends twice")),
        }
        Ok(answer)
    }

    /// Completes the copy, as the state after the entry that the `header` names. Until Raft has installed the result, another
    /// leader can still continue the copy.
    ///
    /// # Errors
    /// The copy is not that state, or the disk fails.
    pub fn finish(mut self, header: &SnapshotHeader) -> Result<(Vote, Snapshot), StorageError> {
        let (vote, meta) = read_header(header)?;
        self.check_position(&meta)?;
        let admin = self.databases.get(&ADMIN).filter(|_| self.partial().is_none());
        let admin =
            admin.ok_or_else(|| invalid("a database is incomplete"))?.open(self.engine.databases())?;
        let ids: BTreeSet<_> = read_catalog(&admin)?.into_iter().map(|(_, id)| id).chain([ADMIN]).collect();
        if !ids.iter().eq(self.databases.keys()) || stored_membership(&admin)? != meta.last_membership {
            return Err(invalid("its databases or its members differ from those in its admin database"));
        }
        drop(admin);
        self.apply_all()?;

        let mut staged = StagedGeneration::new(&self.engine, self.place);
        for database in self.databases.into_values() {
            staged.databases.push(database.final_note());
            if !database.state.damage.is_empty() {
                staged.damaged.push((database.id(), StorageError::DamagedImage(database.state.damage)));
            }
            staged.keys.get_mut().get_or_insert_default().push(database.keys);
        }
        Ok((vote, Snapshot { meta, snapshot: SnapshotSource::Staged(Arc::new(staged)) }))
    }

    /// As [`Self::finish`], for the copy of a repair. No later attempt can continue that copy.
    pub(in crate::snapshot) fn finish_single(
        mut self,
        header: &SnapshotHeader,
    ) -> Result<SingleCopy, StorageError> {
        self.check_position(&read_header(header)?.1)?;
        if self.partial().is_some() {
            return Err(invalid("a database is incomplete"));
        }
        self.apply_all()?;
        let live = self.engine.databases();
        // The repair adds files of its own to the directory, which the record must therefore stop listing.
        Record::default().write(live)?;
        let database = self.only.and_then(|id| self.databases.remove(&id));
        let database = database.ok_or_else(|| invalid("its sender has dropped the database"))?;
        if !database.state.damage.is_empty() {
            live.remove_next_generation()?;
            return Err(StorageError::DamagedImage(database.state.damage));
        }
        Ok(SingleCopy {
            note: database.final_note(),
            backlog_files: database.backlog_files(live),
            keys: database.keys,
            through: self.saved.through,
            _place: self.place,
        })
    }

    /// Checks that the saved databases are the databases that exist after the last entry of `meta`.
    fn check_position(&self, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let through = self.saved.through;
        let is_beyond =
            |database: &IncomingDatabase| database.writes_end().max(database.state.files_end) > through + 1;
        if meta.last_log_id.map(|id| id.index) != Some(through) || self.databases.values().any(is_beyond) {
            return Err(invalid("its databases are not those of its log id"));
        }
        Ok(())
    }

    /// Applies the rest of the backlogs that the receiver can apply, closes all databases, and saves the result.
    fn apply_all(&mut self) -> Result<(), StorageError> {
        let save = CopySave { through: self.saved.through, spent_ms: 0 };
        self.save(save)?;
        for id in Vec::from_iter(self.databases.keys().copied()) {
            self.apply(id, u64::MAX)?;
        }
        self.applying = None;
        self.save(save)
    }

    /// The database that lacks chunks.
    fn partial(&self) -> Option<DatabaseId> {
        // Databases are sent in the order of their ids, so it is usually the last one.
        let search = || self.databases.values().rev().find(|database| database.state.partial.is_some());
        self.intake.as_ref().map(|(id, _)| *id).or_else(|| search().map(IncomingDatabase::id))
    }

    fn unapplied_bytes(&self) -> u64 {
        self.databases.values().map(IncomingDatabase::unapplied_bytes).sum()
    }

    fn begin(&mut self, begin: CopyBegin) -> Result<(), StorageError> {
        let live = self.engine.databases();
        let state = begin.database.unwrap_or_default();
        let id = DatabaseId(state.note.unwrap_or_default().database_id);
        let has_chunks = state.partial.is_some();
        if self.databases.contains_key(&id) || (has_chunks && self.intake.is_some()) {
            return Err(invalid("a database begins twice, or before the last one has ended"));
        }
        if self.only.is_some_and(|only| only != id) {
            return Err(invalid("its sender can't copy a single database: upgrade that member"));
        }
        if state.tenant_id != 0 {
            live.check_takes_images()?;
        }
        let keys = match state.tenant_id {
            0 => live.keyring().stage_database_key(id)?,
            _ if has_chunks => Image::read_head(id, begin.image_head)?.1,
            tenant => live.keyring().stage_database_key(id)?.for_tenant(TenantId(tenant)),
        };
        let mut database = IncomingDatabase::new(live, state, keys);
        self.syncs.begin_if_many(live, self.databases.len() + 1)?;
        // A tenant's database has no files before its first write.
        if !has_chunks && !database.stays_closed() {
            let _deferred = self.syncs.defer(&database)?;
            Intake::open(&self.engine, &database)?.finish(&self.engine, &mut database)?;
        }
        self.databases.insert(id, database);
        Ok(())
    }

    fn add_chunk(&mut self, id: DatabaseId, chunk: &CopyChunk) -> Result<(), StorageError> {
        let database = self.databases.get_mut(&id).ok_or(StorageError::DatabaseNotFound(id))?;
        let _deferred = self.syncs.defer_chunks(database, &self.saved)?;
        let mut intake = match self.intake.take() {
            Some((_, intake)) => intake,
            None => Intake::open(&self.engine, database)?,
        };
        let partial = database.state.partial.as_mut().filter(|partial| partial.next == chunk.from);
        let partial = partial.filter(|_| crc32fast::hash(&chunk.packed) == chunk.crc32);
        partial.ok_or_else(|| invalid("a chunk is damaged or out of place"))?.next =
            chunk.next.to_vec().into();
        entries::unpack(&chunk.packed, |key, value| match &mut intake {
            Intake::Records(loader) => loader.put(key, value),
            Intake::Image(writer) => writer.put(key, value),
        })?;
        match chunk.next.is_empty() {
            true => intake.finish(&self.engine, database)?,
            false => self.intake = Some((id, intake)),
        }
        Ok(())
    }

    fn save(&mut self, CopySave { through, spent_ms }: CopySave) -> Result<(), StorageError> {
        let live = self.engine.databases();
        if let Some((id, intake)) = &mut self.intake
            && let Some(database) = self.databases.get_mut(id)
        {
            let _deferred = self.syncs.defer_chunks(database, &self.saved)?;
            intake.save(database, spent_ms)?;
        }
        // RocksDB may be compacting the open databases in the background, and needs its syncs for that.
        let loading = self.intake.as_ref().map(|(id, _)| *id);
        let applying = self.applying.as_ref().map(|instance| instance.id());
        let is_closed = |database: &IncomingDatabase| ![loading, applying].contains(&Some(database.id()));
        let mut record = Record { through, databases: Vec::with_capacity(self.databases.len()) };
        // The admin database gets no sections, so each attempt to end the copy sends it again.
        for database in self.databases.values_mut().filter(|database| database.id() != ADMIN) {
            let defers = database.has_unstored_writes() && is_closed(database);
            let _deferred = if defers { self.syncs.defer(database)? } else { None };
            record.databases.push(database.store(live)?);
        }
        self.syncs.commit()?;
        record.write(live)?;
        self.saved = record;
        for database in self.databases.values_mut().filter(|database| database.has_applied_files()) {
            let _deferred = if is_closed(database) { self.syncs.defer(database)? } else { None };
            database.delete_applied_files(live)?;
        }
        self.syncs.commit()
    }

    fn apply(&mut self, id: DatabaseId, budget: u64) -> Result<(), StorageError> {
        self.or_discard(id, |receiver| {
            let database = receiver.databases.get_mut(&id);
            let Some(database) = database.filter(|database| database.unapplied_bytes() > 0) else {
                return Ok(());
            };
            // Otherwise chunks that are sent again would overwrite later writes.
            if receiver.saved.get(id).is_none_or(|saved| saved.partial.is_some()) {
                return Err(invalid("a backlog is applied before its database was saved whole"));
            }
            let instance = match receiver.applying.take().filter(|instance| instance.id() == id) {
                Some(instance) => instance,
                None => database.open(receiver.engine.databases())?,
            };
            database.apply(&receiver.engine, receiver.applying.insert(instance), budget)
        })
    }

    /// Discards a database whose `work` fails. Otherwise one damaged file would make every later attempt fail too.
    fn or_discard(
        &mut self,
        id: DatabaseId,
        work: impl FnOnce(&mut Self) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        work(self).or_else(|error| self.discard(&[id].into()).and(Err(error)))
    }

    fn discard(&mut self, ids: &BTreeSet<DatabaseId>) -> Result<(), StorageError> {
        let live = self.engine.databases();
        self.intake.take_if(|(id, _)| ids.contains(id));
        self.applying.take_if(|instance| ids.contains(&instance.id()));
        if self.saved.databases.extract_if(.., |(_, keys)| ids.contains(&keys.database())).count() > 0 {
            self.saved.write(live)?;
        }
        let mut removed = ids.iter().filter_map(|id| self.databases.remove(id));
        removed.try_for_each(|database| remove_tree(&**live.opener().disk(), &database.dir))
    }
}

impl Intake {
    /// Opens the files of a database where its last save has left them.
    fn open(engine: &Engine, database: &IncomingDatabase) -> Result<Self, StorageError> {
        let opener = engine.databases().opener();
        let next = database.state.partial.as_ref().map_or(&[][..], |partial| &partial.next);
        let keys = staged_keys(&database.keys);
        Ok(match database.is_of_tenant() {
            true => {
                Self::Image(Box::new(ImageWriter::resume(opener.disk(), &database.dir, database.note, next)?))
            }
            false if next.is_empty() => Self::Records(Box::new(Loader::create(opener, &database.dir, keys)?)),
            false => Self::Records(Box::new(Loader::resume(opener, &database.dir, keys)?)),
        })
    }

    /// Writes out the chunks so far, and notes that the leaders have spent `spent_ms` on sending them.
    fn save(&mut self, database: &mut IncomingDatabase, spent_ms: u64) -> Result<(), StorageError> {
        let Some(partial) = &mut database.state.partial else { return Ok(()) };
        partial.spent_ms = spent_ms;
        match self {
            Self::Records(loader) => loader.save()?,
            Self::Image(writer) => {
                if let Some(error) = writer.save(&partial.next)? {
                    database.state.damage = error.to_string();
                }
            }
        }
        Ok(())
    }

    fn finish(self, engine: &Engine, database: &mut IncomingDatabase) -> Result<(), StorageError> {
        match self {
            Self::Image(writer) => {
                writer
                    .finish()?
                    .damage
                    .into_iter()
                    .for_each(|error| database.state.damage = error.to_string());
            }
            Self::Records(loader) => {
                let db = loader.finish()?;
                db.cancel_all_background_work(true);
                let instance =
                    DatabaseInstance::new(database.id(), &database.dir, db, engine.databases().opener())?;
                if instance.writes_end() != database.note.writes_end {
                    return Err(invalid("a database has other writes than its leader has announced"));
                }
                database.note = note_of(&Arc::new(instance))?;
            }
        }
        database.state.partial = None;
        Ok(())
    }
}
