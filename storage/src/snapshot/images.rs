//! Makes the images of tenants' databases for a view, open or locked, and without their keys.
//!
//! First the files of each are linked into a directory. Then a view is pinned, and the sections that the log has gained
//! meanwhile join the images' backlogs. So an image is exact at the view's index, and no revocation can break a transfer.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use coffer_disk::SkippedSyncs;
use coffer_keyring::{DatabaseId, KeyOwner, planted};
use coffer_proto::internal::v1::{CheckpointDatabase, SealedSection};
use rocksdb::checkpoint::Checkpoint;

use crate::{
    engine::{DatabaseSlot, Databases, note_of, read_sealed_sections},
    error::StorageError,
    instance::{
        Backlog, BacklogFiles, FixedKey, Image, Remains, RepairStage,
        opener::{create_dirs, list},
        tables::check_table_count,
    },
    raft_types::LogId,
};

/// Bytes of each image's backlog in memory.
pub(super) const BUDGET: u64 = 8 << 20;

/// The images of one view. Their files are deleted with it.
pub struct Images {
    drafts: BTreeMap<DatabaseId, Draft>,
    /// No image lacks a section up to this entry.
    through: u64,
    folder: PathBuf,
    _remains: Arc<Remains>,
    /// Nobody reads the folder after a crash. This field is dropped after `_remains`, whose deletions need no syncs either.
    _unsynced: SkippedSyncs,
}

struct Draft {
    slot: Arc<DatabaseSlot>,
    image: Image,
    backlog: Backlog,
}

impl Images {
    /// Links the files of the tenants' databases among `slots`, which have applied the entries `through` this one. Blocks.
    ///
    /// # Errors
    /// `Busy` while one of them is being repaired; the disk fails.
    pub fn begin(
        databases: &Databases,
        slots: &[Arc<DatabaseSlot>],
        through: u64,
    ) -> Result<Self, StorageError> {
        let (folder, _remains) = temporary_folder(databases)?;
        let _unsynced = databases.batching_disk().skip_syncs(&folder);
        let mut images = Self { drafts: BTreeMap::new(), through, folder, _remains, _unsynced };
        for slot in slots {
            if slot.lock().is_some() {
                flush_ahead(databases, slot)?;
            }
            // Neither a lock, nor a drop, nor a checkpoint changes its files meanwhile.
            let _structure = databases.structure();
            if databases.map().holds(slot)
                && let Some(mut draft) = images.empty(slot)
            {
                draft.link(databases)?;
                images.drafts.insert(slot.id(), draft);
            }
        }
        Ok(images)
    }

    /// Completes them for a view of `slots` after the entry `last`. Blocks.
    ///
    /// # Errors
    /// `Busy` if a snapshot was installed or the log was purged meanwhile; the disk fails.
    pub fn complete(
        &mut self,
        databases: &Databases,
        slots: impl Iterator<Item = Arc<DatabaseSlot>>,
        last: u64,
    ) -> Result<(), StorageError> {
        let overtaken = || StorageError::Busy("the member has moved on while its images were made");
        let mut linked = std::mem::take(&mut self.drafts);
        for slot in slots {
            let Some(mut new) = self.empty(&slot) else { continue };
            match linked.remove(&slot.id()) {
                Some(draft) if Arc::ptr_eq(&draft.slot, &slot) => new = draft,
                None if slot.id().0 > self.through => new.take_halves(databases)?,
                _ => return Err(overtaken()),
            }
            self.drafts.insert(slot.id(), new);
        }
        // Planted: the files count as complete.
        if !planted!(TenantImageWithoutLog) {
            read_sealed_sections(
                databases.log(),
                self.through + 1..=last,
                |database, log_id, now_ms, sealed| {
                    let draft = self.drafts.get_mut(&database);
                    draft.map_or(Ok(()), |draft| draft.add(databases, log_id, now_ms, sealed))
                },
            )?;
            self.through = self.through.max(last);
        }
        self.drafts.values_mut().try_for_each(|draft| draft.store(databases))
    }

    /// The last entry whose writes the files of any of them may have, beyond those of their view.
    pub fn ahead_until(&self) -> Option<LogId> {
        self.drafts.values().filter_map(|draft| draft.backlog.ahead_until()).max()
    }

    /// Whether one of them is known to be damaged.
    pub fn has_damaged(&self) -> bool {
        self.drafts.values().any(|draft| draft.image.is_damaged)
    }

    /// The image of a database, if it is a tenant's.
    pub fn get(&self, id: DatabaseId) -> Option<&Image> {
        self.drafts.get(&id).map(|draft| &draft.image)
    }

    fn empty(&self, slot: &Arc<DatabaseSlot>) -> Option<Draft> {
        Draft::empty(slot, self.folder.join(slot.id().to_string()))
    }
}

/// Makes the image of a database in `dir`, if the database is a tenant's. The image has at least the entries that are published
/// now. The caller holds the lock of the structure. Blocks.
///
/// # Errors
/// `Busy` while the database is being repaired; the disk fails.
pub(super) fn image_of(
    databases: &Databases,
    slot: &Arc<DatabaseSlot>,
    dir: &Path,
) -> Result<Option<Image>, StorageError> {
    let Some(mut draft) = Draft::empty(slot, dir.to_owned()) else { return Ok(None) };
    draft.link(databases)?;
    draft.store(databases)?;
    Ok(Some(draft.image))
}

/// Flushes a database if [`link_files`] would have to. Call this before taking the structure lock, for which a drop would wait
/// inside apply. Blocks.
///
/// # Errors
/// The disk fails.
pub(super) fn flush_ahead(databases: &Databases, slot: &DatabaseSlot) -> Result<(), StorageError> {
    let backlog = slot.backlog().clone();
    match slot.lock().is_some() && has_all_unflushed(&backlog, &slot.note(), slot.applied_end()) {
        true => Ok(()),
        false => databases.flush(slot),
    }
}

/// Whether `backlog` has every write between the files that `note` describes and the index `writes_end`. That is so for a small
/// open database after a checkpoint, until the next write.
fn has_all_unflushed(backlog: &Backlog, note: &CheckpointDatabase, writes_end: u64) -> bool {
    backlog.end() >= writes_end && backlog.continues(note.writes_end)
}

/// Links RocksDB's files of a database into the new directory `to`, and returns how far they are at least. An open database is
/// flushed first, unless the `backlog` that travels with the files has all unflushed writes. The caller holds the lock of the
/// structure. Blocks.
///
/// # Errors
/// The disk fails.
pub(super) fn link_files(
    databases: &Databases,
    slot: &DatabaseSlot,
    to: &Path,
    backlog: Option<&Backlog>,
) -> Result<CheckpointDatabase, StorageError> {
    let dir = databases.dir(slot.id());
    // Only the image of a tenant's database carries a backlog.
    if slot.lock().is_none() && slot.is_behind() {
        databases.instance(slot.id())?;
    }
    let noted = slot.note();
    let loaded = slot.without_opening(|instance| match instance {
        Some(instance) => Ok(Some(instance.clone())),
        None => {
            let names = list(&**databases.opener().disk(), &dir)?.into_iter();
            let own = names.filter(|name| name != "LOCK" && !BacklogFiles::is_name(name));
            // A table may be missing: the last reader of a locked database deletes those that only it has used.
            link(databases, &dir, to, own).map(|_| None)
        }
    })?;
    let Some(instance) = loaded else { return Ok(noted) };
    let skips_flush =
        backlog.is_some_and(|backlog| has_all_unflushed(backlog, &noted, instance.writes_end()));
    // RocksDB flushes first if its WAL has at least this size.
    let (note, wal_bytes) = if skips_flush { (noted, u64::MAX) } else { (note_of(&instance)?, 0) };
    let made =
        Checkpoint::new(instance.db()).and_then(|files| files.create_checkpoint_with_log_size(to, wal_bytes));
    // The image gets a MANIFEST of its own, which the note's count of tables doesn't describe.
    made.map(|()| CheckpointDatabase { tables: None, ..note }).map_err(|error| instance.engine(error))
}

impl Draft {
    /// The image of a tenant's database without writes.
    fn empty(slot: &Arc<DatabaseSlot>, dir: PathBuf) -> Option<Self> {
        let lock = slot.lock()?;
        let image = Image {
            dir,
            tenant: lock.key_state.id(),
            conversion: None,
            note: CheckpointDatabase { database_id: slot.id().0, ..CheckpointDatabase::default() },
            halves: Vec::new(),
            damage: lock.damage.clone(),
            is_damaged: lock.damage.stage() == Some(RepairStage::Failed),
        };
        Some(Self { slot: slot.clone(), image, backlog: Backlog::default() })
    }

    fn add(
        &mut self,
        databases: &Databases,
        log_id: &LogId,
        now_ms: i64,
        sealed: &SealedSection,
    ) -> Result<(), StorageError> {
        self.backlog.append(self.image.note.writes_end, log_id, now_ms, sealed);
        if self.backlog.unstored_bytes() > BUDGET { self.store(databases) } else { Ok(()) }
    }

    fn link(&mut self, databases: &Databases) -> Result<(), StorageError> {
        match self.link_all(databases) {
            Err(error) if !self.image.is_damaged && self.slot.absorbs(&error) => Err(Image::under_repair()),
            linked => linked,
        }
    }

    fn link_all(&mut self, databases: &Databases) -> Result<(), StorageError> {
        let slot = self.slot.clone();
        let dir = databases.dir(self.slot.id());
        // Before the files, which its parts then follow.
        self.backlog = slot.backlog().clone();
        self.backlog.note_ahead(databases.ahead_until());
        self.image.note = link_files(databases, &slot, &self.image.dir, Some(&self.backlog))?;
        // Checked last: if the damage was found meanwhile, the backlog and the files may lack writes.
        if !self.image.is_damaged {
            databases.isolation().check_no_repair_marker(slot.id())?;
            self.image.damage.check()?;
            check_table_count(&**databases.opener().disk(), &self.image.dir, self.image.note.tables)?;
        }
        if self.backlog.end() <= self.image.note.writes_end {
            self.backlog.clear();
        }
        // An image has its whole backlog in files of its own.
        self.backlog.trim(self.image.note.writes_end);
        match self.backlog.unshare(&databases.backlog_files(slot.id()), 0) {
            Err(_) if self.image.is_damaged => self.backlog.clear(),
            unshared => unshared?,
        }
        let backlog_names = (0..self.backlog.note().files).map(BacklogFiles::name);
        if let Some(name) =
            link(databases, &dir, &self.image.dir, backlog_names)?.filter(|_| !self.image.is_damaged)
        {
            return Err(StorageError::DamagedImage(format!("{name} is missing in {}", dir.display())));
        }
        self.take_halves(databases)
    }

    fn take_halves(&mut self, databases: &Databases) -> Result<(), StorageError> {
        let keyring = databases.keyring();
        let owner = KeyOwner::Database(self.slot.id());
        self.image.conversion = keyring.tenant_of(self.slot.id()).and_then(|mark| mark.conversion);
        self.image.halves =
            keyring.versions(owner).into_iter().filter_map(|version| keyring.get(owner, version)).collect();
        if self.image.halves.is_empty() {
            Err(StorageError::DatabaseNotFound(self.slot.id()))
        } else {
            Ok(())
        }
    }

    fn store(&mut self, databases: &Databases) -> Result<(), StorageError> {
        let half = self.image.halves.last().expect("an image has a half").clone();
        let disk = databases.opener().disk().clone();
        let dir = self.image.dir.clone();
        self.backlog.store(&BacklogFiles { disk, keys: Some(Arc::new(FixedKey::new(half))), dir })?;
        self.image.note.backlog = Some(self.backlog.note());
        Ok(())
    }
}

/// A new folder for images, and what deletes it.
fn temporary_folder(databases: &Databases) -> Result<(PathBuf, Arc<Remains>), StorageError> {
    let number =
        getrandom::u64().map_err(|error| StorageError::io("name images", std::io::Error::other(error)))?;
    let disk = databases.opener().disk();
    let folder = databases.temporary_dir().join(format!("images-{number:016x}"));
    create_dirs(&**disk, &folder)?;
    Ok((folder.clone(), Remains::new(disk.clone(), folder)))
}

/// Links files into another directory. Returns the name of one that doesn't exist, after linking all others.
pub(super) fn link(
    databases: &Databases,
    from: &Path,
    to: &Path,
    names: impl Iterator<Item = String>,
) -> Result<Option<String>, StorageError> {
    let disk = databases.opener().disk();
    create_dirs(&**disk, to)?;
    let mut missing = None;
    for name in names {
        match disk.link(&from.join(&name), &to.join(&name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => missing = Some(name),
            linked => {
                linked.map_err(|error| StorageError::io(format!("link {name} into an image"), error))?
            }
        }
    }
    Ok(missing)
}
