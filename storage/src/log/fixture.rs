//! A log on a simulated disk, for the tests of this module.

use std::sync::Arc;

use coffer_disk::Disk;
use coffer_keyring::Keyring;
use coffer_proto::internal::v1::{CheckpointRecord, RecordLogId};
use coffer_testkit::SimDisk;
use openraft::EntryPayload;

use super::LogStore;
use crate::{
    StorageError, StorageOptions,
    raft_types::{Entry, LogId, Proposal, Vote, wire::log_id_from_pb},
    testing::{keyring, plain_keyring},
};

/// A member's keyring for opening logs. It is stored in a real temporary directory, so faults of the simulated disk
/// affect only the log.
pub(super) struct Fixture {
    pub(super) keyring: Keyring,
    _dir: tempfile::TempDir,
}

impl Fixture {
    /// Returns two fixtures: the first with encryption, the second without.
    pub(super) fn both() -> [Self; 2] {
        [keyring, plain_keyring].map(|open| {
            let dir = tempfile::tempdir().unwrap();
            Self { keyring: open(dir.path(), 1), _dir: dir }
        })
    }

    /// Storage options for `disk` with the smallest possible segments, so that a few entries fill several.
    pub(super) fn options(disk: &SimDisk) -> StorageOptions {
        StorageOptions { disk: Arc::new(disk.clone()), max_log_bytes: 0, ..StorageOptions::new("/member") }
    }

    pub(super) fn open(&self, disk: &SimDisk) -> Result<LogStore, StorageError> {
        LogStore::open(&Self::options(disk), &self.keyring)
    }

    /// Returns a disk with an empty log. Also counts a start in the keyring, so that a lost log is an error from now
    /// on, instead of being created again.
    pub(super) fn new_disk(&self) -> SimDisk {
        let disk = SimDisk::new(64 << 20);
        self.open(&disk).unwrap();
        Disk::sync_dir(&disk, "/".as_ref()).unwrap();
        self.keyring.next_incarnation().unwrap();
        disk
    }
}

/// The state of a log that must survive a restart, in a form that tests can compare.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Content {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    pub(super) checkpoint: Option<CheckpointRecord>,
    pub(super) entries: Vec<Entry>,
}

impl Content {
    pub(super) fn of(log: &LogStore) -> Result<Self, StorageError> {
        let entries = log.read_present(.., u64::MAX)?;
        assert_eq!(log.last_log_id(), entries.last().map(|entry| entry.log_id).or(log.purged()));
        let vote = log.vote();
        let committed = log.committed();
        let purged = log.purged();
        Ok(Self { vote, committed, purged, checkpoint: log.checkpoint(1), entries })
    }
}

pub(super) fn id(term: u64, index: u64) -> LogId {
    log_id_from_pb(&RecordLogId { term, index })
}

/// An entry whose command is `<term.index>`, repeated to a length of `bytes`, so that tests can search files for it.
pub(super) fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let command: Vec<u8> = format!("<{term}.{index}>").bytes().cycle().take(bytes).collect();
    Entry { log_id: id(term, index), payload: EntryPayload::Normal(Proposal::from_bytes(command.into())) }
}

pub(super) fn checkpoint(index: u64) -> CheckpointRecord {
    CheckpointRecord {
        format: 1,
        through: Some(RecordLogId { term: 1, index }),
        ..CheckpointRecord::default()
    }
}
