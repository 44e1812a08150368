//! Brings the small databases of tenants under a new key without RocksDB, by copying each file of a closed database.
//!
//! A new member changes the key of every tenant's database. RocksDB takes many syncs to replace all files of a database,
//! however small. Here the copies of many databases are written to a temporary folder, share one sync, and are then renamed over
//! the originals.
//!
//! Invariants:
//! - A copy has the same content as its original, so a database is intact with any mix of originals and copies.
//! - A copy is durable before the copy replaces its original. The caller makes the renames durable before destroying a key.
//! - Files are replaced only while their database is closed, and only if no file has changed since the copies were made.
//! - A database with any irregularity is left to RocksDB, which can tell damage from the remains of a crash.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use coffer_disk::{Disk, OpenMode, SkippedSyncs, SyncBatch};
use coffer_keyring::{DataKey, DatabaseId, KeyOwner};
use zeroize::Zeroizing;

use super::database_key::{is_old, old_files};
use crate::{
    Room,
    encrypted_fs::{EncryptedFile, direct::Files, encrypted_files, is_synced_to_end},
    engine::databases::{DatabaseSlot, Databases},
    error::StorageError,
    instance::{BacklogFiles, DatabaseKeys, HeldKey, Remains, opener::create_dirs},
    wipe::on_wiped_stack,
};

/// The most databases that one step re-encrypts.
const DATABASES_AT_ONCE: usize = 256;

/// A step begins no further database once its copies have this size, which bounds the wait for their sync.
const BYTES_AT_ONCE: u64 = 32 << 20;

/// The size of one read from an original.
const PIECE_BYTES: usize = 16 << 10;

/// A database whose files all use `key`, so that its older keys can be destroyed.
pub(super) struct Rewritten {
    pub slot: Arc<DatabaseSlot>,
    pub key: Arc<DataKey>,
}

/// What one step has done with the databases that the step has looked at.
#[derive(Default)]
pub(super) struct Outcome {
    pub rewritten: Vec<Rewritten>,
    /// The databases that RocksDB must rewrite: they are large, locked, in use, irregular, just converted, or no tenant's.
    pub declined: Vec<Arc<DatabaseSlot>>,
}

/// A closed database that is small enough to be re-encrypted.
struct Candidate {
    target: Rewritten,
    /// All files of the database, from before any copy was made.
    files: Vec<EncryptedFile>,
}

/// The temporary folder with the copies of one step. Dropping the folder deletes the copies that have replaced nothing.
struct Folder {
    path: PathBuf,
    /// `None` if each copy is synced by itself.
    batch: Option<SyncBatch>,
    _remains: Arc<Remains>,
}

/// Re-encrypts the first of the databases in `slots`, as many as fit into one step. Stops early when `max_declined` databases
/// were declined. If many databases are waiting, closes the open ones that are small and unused. Blocks.
///
/// # Errors
/// The disk fails while a live database is changed: the member must stop.
pub(super) fn reencrypt_small_databases(
    databases: &Databases,
    slots: &[Arc<DatabaseSlot>],
    max_declined: usize,
) -> Result<Outcome, StorageError> {
    let mut outcome = Outcome::default();
    let mut candidates = Vec::new();
    let mut bytes = 0;
    let has_room = !slots.is_empty() && databases.space().measure() == Room::Enough;
    // A few open databases keep their instances and their cached blocks, because RocksDB rewrites them soon enough.
    let may_close = slots.len() >= databases.options().thresholds.batched_databases;
    for slot in slots {
        let is_full = candidates.len() >= DATABASES_AT_ONCE || bytes >= BYTES_AT_ONCE;
        if is_full || outcome.declined.len() >= max_declined || databases.is_stopping() {
            break;
        }
        let is_considered = has_room && (may_close || !slot.has_open_files());
        match if is_considered { Candidate::close(databases, slot)? } else { None } {
            Some(candidate) if candidate.old_files().next().is_none() => {
                outcome.rewritten.push(candidate.target)
            }
            Some(candidate) => {
                bytes += candidate.files.iter().map(|file| file.len).sum::<u64>();
                candidates.push(candidate);
            }
            None => outcome.declined.push(slot.clone()),
        }
    }
    if candidates.is_empty() {
        return Ok(outcome);
    }
    match on_wiped_stack(|| write_copies(databases, &candidates)) {
        Ok((folder, are_copied)) => {
            for (candidate, is_copied) in candidates.into_iter().zip(are_copied) {
                match is_copied && candidate.replace_files(databases, &folder.path)? {
                    true => outcome.rewritten.push(candidate.target),
                    false => outcome.declined.push(candidate.target.slot),
                }
            }
        }
        Err(error) => {
            tracing::warn!(%error, "failed to copy small databases under new keys, so RocksDB rewrites them");
            outcome.declined.extend(candidates.into_iter().map(|candidate| candidate.target.slot));
        }
    }
    outcome.declined.truncate(max_declined);
    Ok(outcome)
}

/// Writes durable copies of the candidates' old files. Returns their folder, and for each candidate whether its copies are
/// complete.
fn write_copies(
    databases: &Databases,
    candidates: &[Candidate],
) -> Result<(Folder, Vec<bool>), StorageError> {
    let mut folder = Folder::create(databases, candidates.len())?;
    let deferred = folder.defer_syncs().map_err(unwritten)?;
    let copy = |candidate: &Candidate| {
        let copied = candidate.copy_files(databases, &folder.path);
        let database = candidate.target.slot.id();
        copied
            .inspect_err(|error| tracing::debug!(%database, %error, "a database was not re-encrypted"))
            .is_ok()
    };
    let are_copied = candidates.iter().map(copy).collect();
    drop(deferred);
    folder.batch.as_mut().map_or(Ok(()), SyncBatch::commit).map_err(unwritten)?;
    Ok((folder, are_copied))
}

impl Rewritten {
    /// Whether `key` is still the newest key of the database.
    pub fn has_newest_key(&self, databases: &Databases) -> bool {
        databases.keyring().current(self.key.owner()).is_some_and(|newest| Arc::ptr_eq(&newest, &self.key))
    }
}

impl Candidate {
    /// Closes a database and lists its files. Returns `None` if RocksDB must rewrite the database.
    fn close(databases: &Databases, slot: &Arc<DatabaseSlot>) -> Result<Option<Self>, StorageError> {
        let id = slot.id();
        let max_bytes = databases.options().thresholds.reencrypted_bytes;
        // After a conversion, only a compaction removes the database's blocks from the cache that all plain databases share.
        let conversion = databases.keyring().tenant_of(id).and_then(|mark| mark.conversion);
        let is_suitable = slot.lock().is_some_and(|lock| !lock.is_locked())
            && conversion.is_none_or(|conversion| !conversion.has_earlier_files)
            && slot.size() <= max_bytes
            && databases.isolation().check_no_repair_marker(id).is_ok();
        let Some(key) = databases.keyring().current(KeyOwner::Database(id)).filter(|_| is_suitable) else {
            return Ok(None);
        };
        // Backlog files are not encrypted with the tenant's key, and checkpoints change them while the database is closed.
        let is_backlog =
            |path: &PathBuf| BacklogFiles::is_name(&path.file_name().unwrap_or_default().to_string_lossy());
        if slot.has_open_files() {
            let old =
                list_files(databases, id).map(|files| old_files(&files, key.version())).unwrap_or_default();
            if old.is_empty() || old.iter().any(is_backlog) || !databases.close_idle(id)? {
                return Ok(None);
            }
        }
        let Some(files) = list_files(databases, id) else { return Ok(None) };
        // The size in the database's note may be missing or outdated.
        let is_small = files.iter().map(|file| file.len).sum::<u64>() <= 2 * max_bytes;
        let old = old_files(&files, key.version());
        // A stored backlog needs the old key until the database has been opened and flushed.
        let must_open = old.is_empty() && slot.is_behind() && slot.backlog().has_stored_parts();
        let is_candidate = is_small && !must_open && !old.iter().any(is_backlog);
        Ok(is_candidate.then(|| Self { target: Rewritten { slot: slot.clone(), key }, files }))
    }

    fn old_files(&self) -> impl Iterator<Item = &EncryptedFile> {
        self.files.iter().filter(|file| is_old(file, self.target.key.version()))
    }

    /// The path of each file with an old key, and the path of its copy in `folder`.
    fn copies(&self, folder: &Path) -> impl Iterator<Item = (&Path, PathBuf)> {
        self.old_files().enumerate().map(move |(number, file)| {
            // The suffix selects the layout of the encrypted file.
            let suffix = if file.path.extension().is_some_and(|found| found == "sst") { ".sst" } else { "" };
            (file.path.as_path(), folder.join(format!("{}-{number}{suffix}", self.target.slot.id().0)))
        })
    }

    /// Decrypts each old file, which authenticates all its bytes, and encrypts a copy under the newest keys.
    fn copy_files(&self, databases: &Databases, folder: &Path) -> Result<(), StorageError> {
        // The tenant's key is held for one database at a time, so that a revocation doesn't wait for the whole step.
        let tenant = Arc::new(OnceLock::from(self.tenant_key()?));
        let keys =
            DatabaseKeys { keyring: databases.keyring().clone(), database: self.target.slot.id(), tenant };
        let files = Files::new(databases.opener().disk().clone(), Some(Arc::new(keys)));
        let mut piece = Zeroizing::new(vec![0; PIECE_BYTES]);
        for (original, copy) in self.copies(folder) {
            make_manifest_durable(&**databases.opener().disk(), original)?;
            let mut original = files.stream(original)?;
            let copy = files.create(&copy)?;
            while let length @ 1.. = original.read(&mut piece)? {
                copy.append(&piece[..length])?;
            }
            copy.sync()?;
            copy.close()?;
        }
        Ok(())
    }

    fn tenant_key(&self) -> Result<Arc<HeldKey>, StorageError> {
        let key = self.target.slot.lock().and_then(|lock| lock.key_state.key());
        key.ok_or(StorageError::Busy("this member has given up the tenant's key"))
    }

    /// Renames the copies in `folder` over their originals. Returns false, and changes nothing, if the database was opened or
    /// changed since its files were listed.
    fn replace_files(&self, databases: &Databases, folder: &Path) -> Result<bool, StorageError> {
        // Keeps drops, repairs, snapshots and images away from the files.
        let _structure = databases.structure();
        if !databases.map().holds(&self.target.slot)
            || !self.target.has_newest_key(databases)
            || self.target.slot.is_damaged()
            || self.target.slot.has_open_files()
        {
            return Ok(false);
        }
        self.target.slot.without_opening(|instance| {
            if instance.is_some()
                || list_files(databases, self.target.slot.id()).as_ref() != Some(&self.files)
            {
                return Ok(false);
            }
            let disk = databases.opener().disk();
            self.copies(folder)
                .try_for_each(|(original, copy)| disk.rename(&copy, original))
                .map_err(|error| StorageError::io("replace a file by its re-encrypted copy", error))?;
            Ok(true)
        })
    }
}

impl Folder {
    /// Creates the folder for the copies of `count` databases.
    fn create(databases: &Databases, count: usize) -> Result<Self, StorageError> {
        let number = getrandom::u64().map_err(|error| unwritten(io::Error::other(error)))?;
        let path = databases.temporary_dir().join(format!("reencrypted-{number:016x}"));
        let disk = databases.opener().disk();
        create_dirs(&**disk, &path)?;
        let _remains = Remains::new(disk.clone(), path.clone());
        let is_batched = count >= databases.options().thresholds.batched_databases;
        let batch = is_batched.then(|| databases.batching_disk().begin_batch(&path)).transpose();
        Ok(Self { batch: batch.map_err(unwritten)?, path, _remains })
    }

    fn defer_syncs(&mut self) -> io::Result<Option<SkippedSyncs>> {
        self.batch.as_mut().map_or(Ok(None), |batch| batch.defer(&self.path))
    }
}

/// Syncs the file at `path` if that is a MANIFEST, whose last change a killed process may have left unsynced. The copy shows all
/// changes as synced, and RocksDB may rely on that while a power failure can still bring the original back.
fn make_manifest_durable(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    let is_manifest = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("MANIFEST-"));
    if is_manifest && !is_synced_to_end(disk, path)? {
        let synced = disk.open(path, OpenMode::Edit).and_then(|file| file.sync());
        synced.map_err(|error| StorageError::io("sync a MANIFEST", error))?;
    }
    Ok(())
}

/// The files of a database, sorted by path; `None` if the directory or a header can't be read.
fn list_files(databases: &Databases, id: DatabaseId) -> Option<Vec<EncryptedFile>> {
    let mut files = encrypted_files(&**databases.opener().disk(), &databases.dir(id)).ok()?;
    files.sort_by(|one, other| one.path.cmp(&other.path));
    Some(files)
}

fn unwritten(error: io::Error) -> StorageError {
    StorageError::io("write re-encrypted copies of files", error)
}
