//! The leader's side of a copy: decides what is sent next.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use coffer_keyring::{DatabaseId, KeyOwner, planted};
use coffer_proto::internal::v1::{
    CheckpointDatabase, CopiedDatabase, CopyAnswer, CopyApply, CopyBegin, CopyDiscard, CopySave,
    CopySections, CopyState, PartialCopy, SnapshotHeader, copy_step::Step,
};

use super::{
    CopyLink,
    positions::{LogExtract, Position, Positions},
    source_snapshot::SourceSnapshot,
    transfer::{Source, Transfer},
};
use crate::{
    Room,
    engine::{ADMIN, DatabaseSlot, Engine, SendingGuard, SourceSnapshotName},
    error::StorageError,
    instance::RepairStage,
    raft_types::{Vote, wire},
};

/// The receiver saves about so many times in a copy, so an interruption loses at most this part of it.
const SAVES: u64 = 50;

/// It also saves after a time, which doubles from the first of these to the last. So a link that breaks often still makes
/// progress, and a long copy writes few files.
const FIRST_SAVE: Duration = Duration::from_secs(2);
const LONGEST_SAVE: Duration = Duration::from_mins(5);

const ADMIN_DAMAGED: &str = "this member's admin database is damaged";

/// Sends a copy, or the rest of one. All methods block. After an error, a new sender continues from the receiver's last save.
pub struct CopySender {
    engine: Arc<Engine>,
    receiver: u64,
    /// The only database to send, in a repair.
    only: Option<DatabaseId>,
    /// The databases that the receiver has, or is receiving.
    copied: Positions,
    /// The sections up to this entry were sent.
    through: u64,
    /// The database whose chunks are being sent.
    current: Option<Transfer>,
    /// The source snapshot from which the receiver would continue after an interruption.
    saved_source_snapshot: Option<SourceSnapshotName>,
    last_save: LastSave,
    /// The size of this member's files of all databases, and of those whose transfer has not begun.
    total_bytes: u64,
    waiting_bytes: u64,
    kept_log: SendingGuard,
}

struct LastSave {
    at: Instant,
    /// The time after which the next save is due.
    interval: Duration,
    /// The bytes that were sent since, and those of the log that were passed.
    sent_bytes: u64,
    log_bytes: u64,
}

impl CopySender {
    /// The last entry that a copy in this `state` may contain. A new leader should apply it before it continues the copy, because
    /// it has to send again whatever is ahead of its own data.
    pub fn last_index(state: &CopyState) -> u64 {
        let ends = state.databases.iter().map(|database| database.files_end.saturating_sub(1));
        ends.fold(state.through, u64::max)
    }

    /// Begins with the `state` that the member `receiver` has saved. The copy has all databases, or `only` one for a repair.
    ///
    /// # Errors
    /// The link has ended, or the disk fails.
    pub fn begin(
        engine: &Arc<Engine>,
        receiver: u64,
        only: Option<DatabaseId>,
        state: &CopyState,
        link: &mut impl CopyLink,
    ) -> Result<Self, StorageError> {
        let databases = engine.databases();
        let published = databases.published_index();
        let through = if state.databases.is_empty() { published } else { state.through.min(published) };
        let mut sender = Self {
            engine: engine.clone(),
            receiver,
            only,
            copied: Positions::new(),
            through,
            current: None,
            saved_source_snapshot: None,
            last_save: LastSave { at: Instant::now(), interval: FIRST_SAVE, sent_bytes: 0, log_bytes: 0 },
            total_bytes: 0,
            waiting_bytes: 0,
            kept_log: engine.sending().begin(through),
        };
        let mut unusable = BTreeSet::new();
        for database in &state.databases {
            let id = DatabaseId(database.note.unwrap_or_default().database_id);
            let position = Position::of_copy(database);
            sender.copied.insert(id, position);
            let is_ahead = id.0 > through || position.writes_end.max(database.files_end) > published + 1;
            let is_dropped = databases.map().get(id).is_err();
            let later_bytes = database.note.unwrap_or_default().backlog.unwrap_or_default().bytes;
            // This member may be able to read a database that an earlier sender could not.
            let is_lost = database.tenant_id == 0 && !database.damage.is_empty();
            if is_ahead
                || is_dropped
                || is_lost
                || database.partial.as_ref().is_some_and(|partial| !sender.resume(id, partial, later_bytes))
            {
                unusable.insert(id);
            }
        }
        databases
            .source_snapshots()
            .remove(|name| name.receiver == receiver && Some(name) != sender.saved_source_snapshot)?;
        sender.discard(link, unusable)?;
        engine.copies().note_saved(receiver, through);
        sender.measure();
        Ok(sender)
    }

    /// Continues a half-sent database, which has got `later_bytes` of writes since its source snapshot. Returns false
    /// if that source snapshot was this member's, and is lost.
    fn resume(&mut self, database: DatabaseId, partial: &PartialCopy, later_bytes: u64) -> bool {
        let databases = self.engine.databases();
        let name = SourceSnapshotName { receiver: self.receiver, database, id: partial.export_id };
        let source = match partial.source_id {
            id if id == databases.keyring().member_id().0 => {
                SourceSnapshot::open(databases, name).ok().map(Source::Own)
            }
            id => Some(Source::FormerLeader { id, fetched: VecDeque::new(), silent_since: None }),
        };
        let export_bytes = self.size_of(database).saturating_sub(later_bytes);
        self.current = source.map(|source| Transfer::new(name, source, export_bytes, partial));
        self.saved_source_snapshot = Some(name);
        self.current.is_some()
    }

    /// The last entry whose sections were sent.
    pub fn through(&self) -> u64 {
        self.through
    }

    /// Sends all that [`CopySender::finish`] doesn't.
    ///
    /// # Errors
    /// `Busy` if a database can't be sent now, as during its repair; the link has ended; the disk fails.
    pub fn send_databases(&mut self, link: &mut impl CopyLink) -> Result<(), StorageError> {
        self.follow_log(link)?;
        if let Some(id) = self.current.as_ref().map(|transfer| transfer.name.database) {
            self.send_database(link, id)?;
        }
        loop {
            let mut missing = Vec::from_iter(self.slots().iter().map(|slot| slot.id()));
            missing.retain(|id| *id != ADMIN && id.0 <= self.through && !self.copied.contains_key(id));
            if missing.is_empty() {
                break;
            }
            self.spare_flushes(&missing)?;
            let mut has_sent_any = false;
            for id in missing {
                has_sent_any |= self.send_database(link, id)?;
            }
            if !has_sent_any {
                self.save(link)?;
                return Err(StorageError::Busy("a database can't be sent now"));
            }
        }
        // In turns, because the writes from a large database's copy can take hours to apply.
        let mut unapplied = self.save(link)?.unapplied_bytes;
        while unapplied > self.engine.databases().options().max_replay_bytes {
            self.follow_log(link)?;
            unapplied = link.call(Step::Apply(CopyApply {}))?.unapplied_bytes;
            self.engine.copies().note_progress(self.receiver);
        }
        Ok(())
    }

    /// Ends the copy at the last applied entry. Returns the receiver's answer, when it has installed the copy.
    ///
    /// # Errors
    /// `Busy` if a database must be sent again first; the link has ended; the disk fails.
    pub fn finish(mut self, link: &mut impl CopyLink, vote: &Vote) -> Result<CopyAnswer, StorageError> {
        let engine = self.engine.clone();
        let databases = engine.databases();
        if self.only.is_none() && databases.damage_record().cause().is_some() {
            return Err(StorageError::Busy(ADMIN_DAMAGED));
        }
        let (applied, live, admin) = {
            let _between_entries = databases.published_turn()?;
            let admin = self.only.is_none().then(|| SourceSnapshot::of_admin(databases)).transpose()?;
            (databases.applied_state(), Position::of_all(&self.slots()), admin)
        };
        let last = applied.log_id.ok_or(StorageError::Closed)?;
        // Planted: the copy is labelled with the last applied entry, but lacks the writes since its last sections.
        if planted!(SnapshotLabelNewer) {
            self.through = last.index;
            self.copied.iter_mut().for_each(|(id, copy)| *copy = live.get(id).copied().unwrap_or(*copy));
        }
        while self.through < last.index
            && self.send_entries(link, last.index, &|id| live.get(&id).copied())?
        {}
        self.skip_to(link, last.index, &live)?;
        // Not with `save`, which would release the log: Raft continues from an earlier entry, with which it began this attempt.
        link.call(Step::Save(CopySave { through: self.through, spent_ms: 0 }))?;
        if self.copied != live {
            return Err(StorageError::Busy("a database must be sent again"));
        }
        if let Some((admin, begin)) = admin {
            link.send(Step::Begin(begin))?;
            self.send_admin(link, &admin)?;
        }
        let vote = wire::vote_to_pb(vote);
        let answer = link.call(Step::Finish(SnapshotHeader {
            format: wire::FORMAT,
            vote: Some(vote),
            last_log_id: Some(wire::log_id_to_pb(&last)),
            membership: Some(wire::stored_membership_to_pb(&applied.membership)),
            feature: engine
                .system()
                .features_in_force(vote.member_id, applied.membership.membership())
                .version(),
            databases: live.len() as u64 + 1,
        }))?;
        engine.copies().end(self.receiver);
        Ok(answer)
    }

    /// The slots of the databases that belong into the copy.
    fn slots(&self) -> Vec<Arc<DatabaseSlot>> {
        let databases = self.engine.databases();
        self.only.map_or_else(|| databases.slots(), |id| Vec::from_iter(databases.map().get(id)))
    }

    fn send_admin(&mut self, link: &mut impl CopyLink, admin: &SourceSnapshot) -> Result<(), StorageError> {
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let chunk = match admin.read(&from) {
                Err(error) if error.is_corruption() && !self.engine.databases().is_closed() => {
                    self.engine.databases().damage_record().note(&error);
                    return Err(StorageError::Busy(ADMIN_DAMAGED));
                }
                chunk => chunk?,
            };
            next = Some(chunk.next.clone()).filter(|next| !next.is_empty());
            self.send(link, Step::Chunk(chunk))?;
        }
        Ok(())
    }

    /// Announces a database without a tenant that neither this member nor its peers can read, so that the other databases are not
    /// held up. The receiver gets no files, and counts the database as damaged too.
    fn send_lost(
        &mut self,
        link: &mut impl CopyLink,
        slot: &DatabaseSlot,
        damage: String,
    ) -> Result<(), StorageError> {
        let writes_end = {
            let _between_entries = self.engine.databases().published_turn()?;
            slot.writes_end()
        };
        let closed_stats = Some(slot.note().closed_stats.unwrap_or_default());
        let note =
            CheckpointDatabase { database_id: slot.id().0, writes_end, closed_stats, ..Default::default() };
        let database =
            CopiedDatabase { note: Some(note), files_end: writes_end, damage, ..Default::default() };
        self.copied.insert(slot.id(), Position::of_copy(&database));
        link.send(Step::Begin(CopyBegin { database: Some(database), ..CopyBegin::default() }))
    }

    /// Takes a checkpoint if many of the `missing` databases of tenants have writes that only their memtables and the log have.
    /// The checkpoint moves those writes into backlogs with a few syncs, and an image that carries its backlog needs no flush.
    fn spare_flushes(&self, missing: &[DatabaseId]) -> Result<(), StorageError> {
        let databases = self.engine.databases();
        let end = databases.log().checkpoint_end();
        let slots = missing.iter().filter_map(|id| databases.map().get(*id).ok());
        let written = slots.filter(|slot| slot.lock().is_some() && slot.applied_end() > end).count();
        if written >= databases.options().thresholds.batched_databases
            && databases.backlogs().are_in_use()
            && databases.has_room_for_flush()
        {
            databases.checkpoint()?;
        }
        Ok(())
    }

    /// Sends a database, or the rest of the current one. Returns false if that has failed for a reason that passes.
    fn send_database(&mut self, link: &mut impl CopyLink, id: DatabaseId) -> Result<bool, StorageError> {
        let engine = self.engine.clone();
        let databases = engine.databases();
        let slot = databases.map().get(id).ok();
        // The files of a tenant's database need no key to be read, and travel as they are once their repair has failed.
        let needs_healthy_files = |slot: &&Arc<DatabaseSlot>| slot.lock().is_none() || self.only.is_some();
        if let Some(slot) = slot.as_ref().filter(needs_healthy_files)
            && let Some(report) = slot.damage().report()
        {
            self.discard(link, [id].into())?;
            return match (self.only, report.stage) {
                (Some(_), _) => {
                    Err(StorageError::DamagedImage("this member has no healthy copy either".to_owned()))
                }
                (None, RepairStage::Failed) => self.send_lost(link, slot, report.cause).map(|()| true),
                (None, RepairStage::Found | RepairStage::Isolated) => Ok(false),
            };
        }
        let keys = || databases.keyring().versions(KeyOwner::Database(id));
        let keys_before = keys();
        let (name, is_resumed) = match &self.current {
            Some(transfer) => (transfer.name, true),
            None => (SourceSnapshotName::new(self.receiver, id)?, false),
        };
        let is_sent = match self.send_chunks(link, name) {
            Ok(()) => true,
            Err(StorageError::Cancelled) => return Err(StorageError::Cancelled),
            Err(_) if databases.is_closed() => return Err(StorageError::Closed),
            Err(error) => {
                // A drop deletes a source snapshot, and a rotation destroys its keys. Damage starts the database's repair.
                // Anything else is a fault of this member's disk.
                let is_explained = is_resumed
                    || matches!(
                        error,
                        StorageError::Busy(_) | StorageError::Locked(_) | StorageError::DatabaseNotFound(_)
                    )
                    || keys() != keys_before
                    || !databases.source_snapshots().exists(name)
                    || slot.is_some_and(|slot| slot.absorbs(&error));
                // The disk may be full, which must end no member.
                if !is_explained && databases.space().measure() == Room::Enough {
                    return Err(error);
                }
                tracing::debug!(database = %id, %error, "a database of a copy was not sent");
                self.discard(link, [id].into())?;
                databases.map().get(id).is_err()
            }
        };
        if self.saved_source_snapshot != Some(name) {
            databases.source_snapshots().remove(|other| other == name)?;
        }
        Ok(is_sent)
    }

    fn send_chunks(
        &mut self,
        link: &mut impl CopyLink,
        name: SourceSnapshotName,
    ) -> Result<(), StorageError> {
        if self.current.is_none() {
            let (source_snapshot, begin) = SourceSnapshot::create(self.engine.databases(), name)?;
            self.copied.extend(begin.database.as_ref().map(|copy| (name.database, Position::of_copy(copy))));
            let bytes = self.size_of(name.database);
            self.waiting_bytes = self.waiting_bytes.saturating_sub(bytes);
            self.current =
                Some(Transfer::new(name, Source::Own(source_snapshot), bytes, &PartialCopy::default()));
            link.send(Step::Begin(begin))?;
        }
        // The log can end the transfer too, with a drop.
        while let Some(transfer) = &mut self.current {
            if let Some(chunk) = transfer.read(link)? {
                assert!(chunk.from == transfer.next, "chunks follow each other");
                transfer.next = chunk.next.clone();
                transfer.file_bytes = chunk.file_bytes;
                if chunk.next.is_empty() {
                    self.current = None;
                }
                self.send(link, Step::Chunk(chunk))?;
                self.report();
            }
            self.follow_log(link)?;
        }
        Ok(())
    }

    /// Sends what the entries that are applied by now mean for the copy, and has it saved when that is due.
    fn follow_log(&mut self, link: &mut impl CopyLink) -> Result<(), StorageError> {
        let engine = self.engine.clone();
        let databases = engine.databases();
        let last = databases.published_index();
        let only = self.only;
        let live = |id| {
            let slot = databases.map().get(id);
            slot.ok().filter(|_| only.is_none_or(|only| only == id)).map(|slot| Position::of_slot(&slot))
        };
        loop {
            if self.through < last && !self.send_entries(link, last, &live)? {
                let (index, live) = {
                    let _between_entries = databases.published_turn()?;
                    (databases.published_index(), Position::of_all(&self.slots()))
                };
                tracing::info!(
                    peer = self.receiver,
                    "the log of a copy was purged: the databases written since are sent again"
                );
                self.skip_to(link, index, &live)?;
            }
            if self.is_save_due() {
                self.save(link)?;
            }
            if self.through >= last {
                return Ok(());
            }
        }
    }

    /// Sends the next entries up to `last`, about a chunk of them. Returns false if they were purged.
    fn send_entries(
        &mut self,
        link: &mut impl CopyLink,
        last: u64,
        live: &impl Fn(DatabaseId) -> Option<Position>,
    ) -> Result<bool, StorageError> {
        let databases = self.engine.databases();
        let first = self.through + 1;
        let entries = databases
            .log()
            .read_present(first..=last, databases.options().thresholds.copy_chunk_bytes as u64)?;
        if entries.first().is_none_or(|entry| entry.log_id.index != first) {
            return Ok(false);
        }
        let mut extract = LogExtract::default();
        for entry in &entries {
            assert_eq!(entry.log_id.index, self.through + 1, "the log has no gap");
            extract.add(entry, &mut self.copied, live);
            self.through += 1;
            if let openraft::EntryPayload::Normal(proposal) = &entry.payload {
                self.last_save.log_bytes += proposal.bytes().len() as u64;
            }
        }
        let LogExtract { created, sections, outdated } = extract;
        created.into_iter().try_for_each(|begin| link.send(Step::Begin(begin)))?;
        if !sections.is_empty() {
            self.send(link, Step::Sections(CopySections { sections }))?;
        }
        self.discard(link, outdated)?;
        Ok(true)
    }

    /// Moves to the entry `index` without the log. Keeps only the databases that are where the `live` ones are after that entry.
    fn skip_to(
        &mut self,
        link: &mut impl CopyLink,
        index: u64,
        live: &Positions,
    ) -> Result<(), StorageError> {
        assert!(index >= self.through, "a copy is never ahead of its leader");
        self.through = index;
        let differing = self.copied.iter().filter(|(id, position)| live.get(id) != Some(position));
        self.discard(link, differing.map(|(id, _)| *id).collect())
    }

    fn discard(
        &mut self,
        link: &mut impl CopyLink,
        mut ids: BTreeSet<DatabaseId>,
    ) -> Result<(), StorageError> {
        // While a member closes, all its databases seem to be dropped.
        if self.engine.databases().is_closed() {
            return Err(StorageError::Closed);
        }
        ids.retain(|id| self.copied.remove(id).is_some());
        self.current.take_if(|transfer| ids.contains(&transfer.name.database));
        match ids.is_empty() {
            true => Ok(()),
            false => {
                link.send(Step::Discard(CopyDiscard { database_ids: ids.iter().map(|id| id.0).collect() }))
            }
        }
    }

    fn send(&mut self, link: &mut impl CopyLink, step: Step) -> Result<(), StorageError> {
        let bytes = step.encoded_len();
        link.send(step)?;
        self.last_save.sent_bytes += bytes as u64;
        self.kept_log.note_sent(bytes);
        Ok(())
    }

    fn is_save_due(&self) -> bool {
        let databases = self.engine.databases();
        let options = databases.options();
        let LastSave { at, interval, sent_bytes, log_bytes } = self.last_save;
        // The receiver has the unsaved sections in memory, and any next leader must still have their entries.
        log_bytes > (options.write_buffer_bytes as u64).min(databases.space().log_limit() / 4)
            || sent_bytes > (self.total_bytes / SAVES).max(2 * options.thresholds.copy_chunk_bytes as u64)
            || at.elapsed() > interval
    }

    fn save(&mut self, link: &mut impl CopyLink) -> Result<CopyAnswer, StorageError> {
        let databases = self.engine.databases();
        let source_snapshot = self.current.as_ref().map(|transfer| transfer.name);
        if source_snapshot != self.saved_source_snapshot {
            source_snapshot.map_or(Ok(()), |name| databases.source_snapshots().keep(name))?;
        }
        let spent = self.current.as_ref().map_or(Duration::ZERO, Transfer::spent);
        let answer =
            link.call(Step::Save(CopySave { through: self.through, spent_ms: spent.as_millis() as u64 }))?;
        if let Some(former) = std::mem::replace(&mut self.saved_source_snapshot, source_snapshot)
            .filter(|former| Some(*former) != source_snapshot)
        {
            databases.source_snapshots().remove(|name| name == former)?;
        }
        databases.source_snapshots().sync_deletions()?;
        source_snapshot.into_iter().for_each(|name| databases.source_snapshots().note_use(name));
        self.kept_log.advance(self.through);
        self.engine.copies().note_saved(self.receiver, self.through);
        let interval = (2 * self.last_save.interval).min(LONGEST_SAVE);
        self.last_save = LastSave { at: Instant::now(), interval, sent_bytes: 0, log_bytes: 0 };
        self.measure();
        Ok(answer)
    }

    /// Reads the sizes of the databases again, which writes and drops change.
    fn measure(&mut self) {
        self.total_bytes = 0;
        self.waiting_bytes = 0;
        for slot in self.slots() {
            let size = slot.size();
            self.total_bytes += size;
            if !self.copied.contains_key(&slot.id()) {
                self.waiting_bytes += size;
            }
        }
    }

    fn size_of(&self, id: DatabaseId) -> u64 {
        let slot = self.engine.databases().map().get(id);
        slot.map_or(0, |slot| slot.size())
    }

    fn report(&self) {
        let rest_of_current = self
            .current
            .as_ref()
            .map_or(0, |transfer| transfer.export_bytes.saturating_sub(transfer.file_bytes));
        let copied = self.total_bytes.saturating_sub(self.waiting_bytes + rest_of_current);
        self.engine.copies().note_bytes(self.receiver, copied, self.total_bytes);
        // After an interruption, the source snapshot's size is estimated too low if the later writes have replaced
        // documents.
        if self.current.as_ref().is_some_and(|transfer| transfer.file_bytes > transfer.export_bytes) {
            self.engine.copies().note_progress(self.receiver);
        }
    }
}
