//! Moves a log of the first format, a RocksDB instance, into segments in the same directory.
//!
//! As long as RocksDB's CURRENT file exists, the instance is the log, and segments are the remains of an interrupted
//! attempt. Deleting that file is the switch; it also makes older versions refuse the directory.
//!
//! ```text
//! 'l' index (8, BE)     running total (8) | LogEntry
//! 'k' generation (8)    CheckpointRecord
//! 'p' member (8, BE)    PeerRecord
//! "mc", "mp", "ms"      StoredLogId: committed, purged, and up to where drops are shredded
//! "mm"                  RecordStoredMembership
//! "mv"                  StoredVote
//! ```

use std::sync::Arc;

use bytes::Bytes;
use coffer_proto::internal::v1::{
    CheckpointRecord, GenerationCheckpoint, LogEntry, LogState, PeerRecord, RecordLogId,
    RecordStoredMembership, StoredLogId, StoredVote,
};
use prost::Message;
use rocksdb::{DB, Direction, IteratorMode};

use crate::log::{
    copy::write_log,
    directory::{LogDirectory, is_number},
    reader::lacks,
    recovery::{INSTANCE, unreadable},
    stored::end,
};
use crate::{
    StorageOptions,
    error::StorageError,
    instance::{NoKeys, OpenKind, Opener},
    raft_types::wire::{self, WireError},
};

/// The file by which RocksDB finds an instance.
pub(crate) const CURRENT: &str = "CURRENT";

/// Migrates the log in `dir` if it has the first format. With `is_first`, its creation may have been interrupted.
pub(crate) fn migrate(
    options: &StorageOptions,
    dir: &LogDirectory,
    is_first: bool,
) -> Result<(), StorageError> {
    if !dir.names()?.iter().any(|name| name == CURRENT) {
        return Ok(());
    }
    let remove_segments =
        || dir.segments()?.into_iter().try_for_each(|(number, phase)| dir.remove(number, phase));
    remove_segments()?;
    tracing::info!("moving the Raft log into segments; older versions can't open this directory afterwards");
    if let Err(error) = copy(options, dir, is_first) {
        // They may have filled the disk. The next start removes what can't be removed now.
        drop(remove_segments());
        return Err(error);
    }
    dir.remove_file(&dir.path.join(CURRENT))?;
    dir.sync()
}

/// Deletes RocksDB's files, once the segments beside them were opened.
pub(crate) fn remove_instance(dir: &LogDirectory) -> Result<(), StorageError> {
    let is_rocksdbs = |name: &String| {
        matches!(name.as_str(), "LOCK" | "IDENTITY")
            || name.starts_with("MANIFEST-")
            || name.starts_with("OPTIONS-")
            || name.split_once('.').is_some_and(|(number, _)| is_number(number))
    };
    let names: Vec<String> = dir.names()?.into_iter().filter(is_rocksdbs).collect();
    names.iter().try_for_each(|name| dir.remove_file(&dir.path.join(name)))?;
    if names.is_empty() { Ok(()) } else { dir.sync() }
}

fn copy(options: &StorageOptions, dir: &LogDirectory, is_first: bool) -> Result<(), StorageError> {
    let opener =
        Opener::new(&StorageOptions { block_cache_bytes: 1 << 20, ..options.clone() }, dir.keys.is_some());
    let keys = dir.keys.clone().unwrap_or_else(|| Arc::new(NoKeys));
    let db = opener.open(OpenKind::Log, &dir.path, keys, is_first)?;
    let state = read_state(&db)?;
    let mut next = state.purged.map(|id| id.index + 1);
    let entries = numbered(&db, b'l', state.first).map(|item| {
        let (index, value) = item?;
        match next.replace(index + 1) {
            Some(expected) if expected != index => Err(lacks(expected)),
            _ => decode_entry(value.into()),
        }
    });
    write_log(LogDirectory::new(options, dir.path.clone(), dir.keys.clone())?, state, entries)
}

fn read_state(db: &DB) -> Result<LogState, StorageError> {
    let log_id = |key| -> Result<Option<RecordLogId>, StorageError> {
        Ok(read(db, key, "log id", |r: &StoredLogId| r.format)?.and_then(|stored| stored.log_id))
    };
    let checkpoints = numbered(db, b'k', 0).map(|item| {
        let (generation, value) = item?;
        let record =
            wire::decode("checkpoint", &value, |r: &CheckpointRecord| r.format).map_err(unreadable)?;
        Ok(GenerationCheckpoint { generation, record: Some(record) })
    });
    let peers = numbered(db, b'p', 0)
        .map(|item| wire::decode("peer record", &item?.1, |r: &PeerRecord| r.format).map_err(unreadable));
    let purged = log_id(b"mp")?;
    Ok(LogState {
        format: wire::FORMAT,
        vote: read(db, b"mv", "vote", |r: &StoredVote| r.format)?.and_then(|stored| stored.vote),
        committed: log_id(b"mc")?,
        purged,
        first: end(purged),
        shredded_end: end(log_id(b"ms")?),
        membership: read(db, b"mm", "membership", |r: &RecordStoredMembership| r.format)?,
        checkpoints: checkpoints.collect::<Result<_, StorageError>>()?,
        peers: peers.collect::<Result<_, _>>()?,
        ..LogState::default()
    })
}

fn read<M: Message + Default>(
    db: &DB,
    key: &[u8],
    what: &'static str,
    format: impl Fn(&M) -> u32,
) -> Result<Option<M>, StorageError> {
    let bytes = db.get(key).map_err(engine)?;
    bytes.map(|bytes| wire::decode(what, &bytes, format).map_err(unreadable)).transpose()
}

/// The values whose keys are `letter` and a number, from `first` on.
fn numbered(db: &DB, letter: u8, first: u64) -> impl Iterator<Item = Result<(u64, Box<[u8]>), StorageError>> {
    let from = [[letter].as_slice(), &first.to_be_bytes()].concat();
    db.iterator(IteratorMode::From(&from, Direction::Forward)).map_while(move |item| match item {
        Ok((key, value)) => {
            let number = key.strip_prefix(&[letter])?.try_into().ok()?;
            Some(Ok((u64::from_be_bytes(number), value)))
        }
        Err(error) => Some(Err(engine(error))),
    })
}

fn decode_entry(value: Bytes) -> Result<LogEntry, StorageError> {
    let entry = LogEntry::decode(value.slice(value.len().min(8)..));
    entry.map_err(|source| unreadable(WireError::Decode { what: "log entry", source }))
}

fn engine(source: rocksdb::Error) -> StorageError {
    StorageError::Engine { instance: INSTANCE.to_owned(), source }
}
