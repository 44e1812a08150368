//! A member's storage without Raft: the same calls as openraft makes, on a temporary directory.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use coffer_disk::RealDisk;
use coffer_keyring::{ClusterId, DatabaseId, Keyring, MemberId, doubles::TestCmk};
use coffer_proto::internal::v1::{
    CheckpointRecord, Command, CreateDatabase, RecordLogId, RetryId, command::Action,
};
use coffer_storage::{
    Engine, LogStore, StateMachine, StorageOptions,
    raft::{Entry, LogId, Proposal, wire},
};
use futures::executor::block_on;
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage, RaftStateMachine},
};
use prost::bytes::Bytes;
use tempfile::TempDir;

use super::Form;

/// Entries prepared at a time, outside of the measurement; limits memory.
const CHUNK: u64 = 1000;

/// One member.
pub struct Member {
    pub log: LogStore,
    pub engine: Arc<Engine>,
    machine: StateMachine,
    // Removed last.
    _dir: TempDir,
}

impl Member {
    /// An empty one. Databases are flushed by RocksDB when twice `write_buffer_bytes` are in memory.
    pub fn new(form: Form, write_buffer_bytes: usize) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut options = StorageOptions::new(dir.path());
        options.write_buffer_bytes = write_buffer_bytes;
        let keyring = keyring(&dir, form);
        let log = LogStore::open(&options, &keyring).expect("a log");
        let engine = Engine::recover(&options, &keyring, &log).expect("databases");
        let machine = StateMachine::new(engine.clone());
        Self { log, engine, machine, _dir: dir }
    }

    /// Appends `count` entries that hold one of `commands` after the other, as one write; answers the index of the last.
    /// It is not on stable storage yet, and on its way there.
    pub fn append(&mut self, commands: &[Bytes], count: u64) -> u64 {
        let first = self.log.last_log_id().map_or(1, |last| last.index + 1);
        let of = |index: u64| commands[index as usize % commands.len()].clone();
        let entries = (first..first + count).map(|index| entry(index, of(index)));
        block_on(self.log.append(entries, IOFlushed::noop())).expect("an append");
        first + count - 1
    }

    /// Waits until the entry `index` is on stable storage.
    pub fn wait_flushed(&self, index: u64) {
        block_on(self.log.wait_flushed(index)).expect("a sync");
    }

    /// Syncs what was appended, and purges it: the log stays as short as a member keeps it.
    pub fn purge(&mut self) {
        self.log.sync().expect("a sync");
        let Some(last) = self.log.last_log_id() else { return };
        let through = Some(wire::log_id_to_pb(&last));
        self.log.use_checkpoint(&CheckpointRecord { through, ..CheckpointRecord::default() });
        block_on(self.log.purge(last)).expect("a purge");
    }

    /// Applies `count` commands, one entry each; answers how long that took without making and logging them.
    pub fn apply(&mut self, count: u64, mut make: impl FnMut() -> Command) -> Duration {
        let mut left = count;
        let mut taken = Duration::ZERO;
        while left > 0 {
            let now = left.min(CHUNK);
            let mut next = || self.append(&[Proposal::new(&make()).bytes().clone()], 1);
            let indexes = Vec::from_iter((0..now).map(|_| next()));
            self.log.sync().expect("a sync");
            // The state machine reads the commands from the log.
            let entries = indexes.into_iter().map(|index| Ok((entry(index, Bytes::new()), None)));
            let start = Instant::now();
            block_on(self.machine.apply(futures::stream::iter(entries))).expect("an apply");
            taken += start.elapsed();
            self.purge();
            left -= now;
        }
        taken
    }

    /// Makes a database.
    pub fn create_database(&mut self, name: &str) -> DatabaseId {
        let create = || command(Action::CreateDatabase(CreateDatabase { name: name.to_owned() }), None);
        self.apply(1, create);
        self.engine.databases().id(name).expect("it was created")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.engine.databases().close();
    }
}

/// A command as a leader proposes it.
pub fn command(action: Action, retry: Option<RetryId>) -> Command {
    Command {
        format: wire::FORMAT,
        feature: coffer_storage::FEATURE,
        time_ms: 1_700_000_000_000,
        retry,
        action: Some(action),
        ..Command::default()
    }
}

/// An id in the first term.
fn log_id(index: u64) -> LogId {
    wire::log_id_from_pb(&RecordLogId { term: 1, index })
}

fn entry(index: u64, command: Bytes) -> Entry {
    Entry { log_id: log_id(index), payload: EntryPayload::Normal(Proposal::from_bytes(command)) }
}

fn keyring(dir: &TempDir, form: Form) -> Keyring {
    let cluster = ClusterId::parse("6a4d2f0e-5b1c-4e7a-9f3d-2c8b7a6e5d4c").expect("a cluster id");
    let member = MemberId(1);
    let path = dir.path().join("keyring/keystore.json");
    if form == Form::Plain {
        return Keyring::create_plain(&path, cluster, member).expect("a keystore");
    }
    let cmk = TestCmk::in_dir(&dir.path().join("kms"));
    block_on(cmk.keyring(&path, cluster, member, Arc::new(RealDisk))).expect("a keystore")
}
