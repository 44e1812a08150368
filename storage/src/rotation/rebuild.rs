//! Turns encryption on or off for a member with data, by copying all data to new directories.
//!
//! Each step is durable before the next: the old data is recovered and checkpointed; every database and the log are
//! copied and verified; the keystore is replaced, which is the switch; the old directories are deleted. After a crash
//! before the switch, the next start deletes the new directories; after it, the old ones.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use coffer_keyring::{EncryptionChange, Generation, KeyOwner, Keyring, KeystoreError, RaftGeneration};
use rocksdb::{DB, DBRawIterator};

use crate::{
    LogStore, StorageOptions,
    encrypted_fs::KeySource,
    engine::{Engine, database_dir},
    error::StorageError,
    instance::{BacklogFiles, FixedKey, Loader, NoKeys, Opener, opener::remove_tree},
    log::LogDirectory,
    snapshot::entries,
};

/// Copies all data of a member as prepared by `change`, switches to the copy and deletes the old data. Call it during a
/// start, before the log is opened, with the data directory locked. Needs free disk space for a copy. Blocks. If
/// `stopped` becomes true, it does not switch and deletes the copy: data must not be decrypted after the customer key
/// was revoked.
///
/// # Errors
/// [`StorageError::Closed`] if it was stopped. [`KeystoreError::EncryptionChangeStale`] if recovery created or dropped databases
/// unknown to `change`: prepare it again. Else as [`Engine::recover`]; the old data is then unchanged, unless the
/// keystore says otherwise.
pub fn rebuild_form(
    options: &StorageOptions,
    old: Keyring,
    change: EncryptionChange,
    stopped: &AtomicBool,
) -> Result<Keyring, StorageError> {
    let disk = &*options.disk;
    let old_data = options.generation_dir(old.generation().0);
    let old_log = options.raft_dir(old.raft_generation());
    let copied = {
        // Both remove the remains of a failed attempt.
        let log = LogStore::open(options, &old)?;
        let engine = Engine::recover(options, &old, &log)?;
        if old.databases() != change.databases() {
            return Err(KeystoreError::EncryptionChangeStale.into());
        }
        // An interrupted copy from the leader is in the way, and has the old form.
        engine.databases().remove_next_generation()?;
        // The copy has no shared backlog files.
        engine.databases().backlogs().end_sharing()?;
        engine.databases().checkpoint()?;
        let result = copy_all(options, &engine, &log, &old, &change, stopped);
        engine.databases().close();
        let closed = log.close();
        result.and(closed)
    };
    // Closing takes time too.
    let copied = copied.and_then(|()| go_on(stopped));
    if let Err(error) = copied {
        // The next start removes what can't be removed now.
        let removed = remove_tree(disk, &options.generation_dir(change.generation().0))
            .and_then(|()| remove_tree(disk, &options.raft_dir(change.raft_generation())));
        if let Err(error) = removed {
            tracing::warn!(%error, "an unused copy of the data could not be deleted");
        }
        return Err(error);
    }
    let keyring = change.commit()?;
    remove_tree(disk, &old_data)?;
    remove_tree(disk, &old_log)?;
    tracing::info!(
        encryption = keyring.encryption_enabled(),
        generation = keyring.generation().0,
        "all data has been encrypted or decrypted"
    );
    Ok(keyring)
}

/// Deletes unencrypted data that an interrupted change of encryption may have left next to encrypted data: a copy in
/// the next generation if encryption was being turned off, or the previous generation if it was turned on. Call it
/// before the customer key is used, which may never be available again. Other generations are kept, because this may be
/// an old keystore that was restored by mistake.
///
/// # Errors
/// The disk fails.
pub fn remove_clear_copies(
    options: &StorageOptions,
    generation: Generation,
    log: RaftGeneration,
    turning_off: bool,
) -> Result<(), StorageError> {
    let neighbours = |own: u64| own.checked_sub(1).into_iter().chain(turning_off.then_some(own + 1));
    for generation in neighbours(generation.0) {
        remove_tree(&*options.disk, &options.generation_dir(generation))?;
    }
    for log in neighbours(log.0) {
        remove_tree(&*options.disk, &options.raft_dir(RaftGeneration(log)))?;
    }
    Ok(())
}

fn go_on(stopped: &AtomicBool) -> Result<(), StorageError> {
    if stopped.load(Ordering::Acquire) { Err(StorageError::Closed) } else { Ok(()) }
}

fn copy_all(
    options: &StorageOptions,
    engine: &Engine,
    log: &LogStore,
    old: &Keyring,
    change: &EncryptionChange,
    stopped: &AtomicBool,
) -> Result<(), StorageError> {
    let opener = Opener::new(options, change.encrypts());
    let keys = |owner| -> Arc<dyn KeySource> {
        match change.key(owner) {
            Some(key) => Arc::new(FixedKey::new(key)),
            None => Arc::new(NoKeys),
        }
    };
    let generation = options.generation_dir(change.generation().0);
    let slots = engine.databases().slots();
    for slot in slots {
        let id = slot.id();
        let dir = generation.join(database_dir(id));
        // A member without encryption takes no tenant's key, so all that it has of a tenant's database is the backlog.
        if slot.lock().is_some() && !old.encryption_enabled() {
            go_on(stopped)?;
            let files = slot.backlog().note().files;
            let target =
                BacklogFiles { disk: options.disk.clone(), keys: Some(keys(KeyOwner::Database(id))), dir };
            engine.databases().backlog_files(id).copy_to(&target, files)?;
            continue;
        }
        let instance = engine.databases().instance(id)?;
        let pinned = instance.pin()?;
        let source = pinned.iterate(None, None, true);
        copy(&opener, &dir, keys(KeyOwner::Database(id)), source, stopped)
            .map_err(|error| error.in_instance(instance.name()))?;
    }
    let log_keys = change.encrypts().then(|| keys(KeyOwner::Raft));
    let dir = LogDirectory::new(options, options.raft_dir(change.raft_generation()), log_keys)?;
    log.copy_to(dir, (old.generation().0, change.generation().0), || go_on(stopped))
}

/// An error while copying.
enum CopyError {
    Engine(rocksdb::Error),
    Other(StorageError),
    Differs,
}

impl CopyError {
    fn in_instance(self, name: &str) -> StorageError {
        match self {
            Self::Engine(source) => StorageError::Engine { instance: name.to_owned(), source },
            Self::Other(error) => error,
            Self::Differs => StorageError::copy_differs(name),
        }
    }
}

impl From<rocksdb::Error> for CopyError {
    fn from(error: rocksdb::Error) -> Self {
        Self::Engine(error)
    }
}

impl From<StorageError> for CopyError {
    fn from(error: StorageError) -> Self {
        Self::Other(error)
    }
}

/// Copies the data of `source` into a new instance, and syncs it.
fn copy(
    opener: &Opener,
    dir: &Path,
    keys: Arc<dyn KeySource>,
    mut source: DBRawIterator<'_>,
    stopped: &AtomicBool,
) -> Result<(), CopyError> {
    let mut loader = Loader::create(opener, dir, keys)?;
    let mut written = crc32fast::Hasher::new();
    source.seek_to_first();
    while let Some((key, value)) = source.item() {
        entries::pack(key, value, |part| written.update(part));
        go_on(stopped)?;
        loader.put(key, value)?;
        source.next();
    }
    source.status()?;
    let target = loader.finish()?;
    let same = written.finalize() == checksum(&target, stopped)?;
    target.cancel_all_background_work(true);
    go_on(stopped)?;
    if same { Ok(()) } else { Err(CopyError::Differs) }
}

/// The CRC-32 of all keys and values of `db`, with their lengths.
fn checksum(db: &DB, stopped: &AtomicBool) -> Result<u32, CopyError> {
    let mut hasher = crc32fast::Hasher::new();
    let mut iterator = db.raw_iterator();
    iterator.seek_to_first();
    while let Some((key, value)) = iterator.item() {
        go_on(stopped)?;
        entries::pack(key, value, |part| hasher.update(part));
        iterator.next();
    }
    iterator.status()?;
    Ok(hasher.finalize())
}
