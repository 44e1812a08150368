//! A member's storage without Raft: entries are appended and applied as openraft does.

use std::{path::Path, sync::Arc};

use coffer_disk::RealDisk;
use coffer_keyring::{ClusterId, Keyring, MemberId, doubles::TestCmk};
use coffer_proto::internal::v1::{Command, CommandResult, TrimEvents, command::Action};
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage},
};

use crate::{
    LogStore, StorageError, StorageOptions,
    engine::Engine,
    raft_types::{Entry, FEATURE, Features, LogId, Proposal, wire},
    sequencer::{Grouping, Request, Sequencer, Step, confirmed, database_of},
};

/// One member's storage.
pub struct TestNode {
    pub keyring: Keyring,
    pub log: LogStore,
    pub engine: Arc<Engine>,
    pub term: u64,
    /// That of the commands of `run`.
    pub feature: u32,
}

const CLUSTER: &str = "6a4d2f0e-5b1c-4e7a-9f3d-2c8b7a6e5d4c";

/// Opens or creates the keystore of member `id` in `dir`.
pub fn keyring(dir: &Path, id: u64) -> Keyring {
    let cluster = ClusterId::parse(CLUSTER).unwrap();
    let cmk = TestCmk::in_dir(&dir.join("kms"));
    let path = dir.join(format!("member-{id}/keyring/keystore.json"));
    let opened = cmk.keyring(&path, cluster, MemberId(id), Arc::new(RealDisk));
    futures::executor::block_on(opened).unwrap()
}

/// Opens or creates the keystore of member `id` in `dir`, without encryption.
pub fn plain_keyring(dir: &Path, id: u64) -> Keyring {
    let cluster = ClusterId::parse(CLUSTER).unwrap();
    let member = MemberId(id);
    let path = dir.join(format!("member-{id}/keyring/keystore.json"));
    match Keyring::open_plain(&path, &cluster, member).unwrap() {
        Some(keyring) => keyring,
        None => Keyring::create_plain(&path, cluster, member).unwrap(),
    }
}

/// The proposal of a step that has one, and its results.
pub fn proposed(step: Step) -> (Proposal, Vec<CommandResult>) {
    let Step::Propose(proposal, results) = step else { panic!("the request gets no entry") };
    (proposal, results)
}

impl TestNode {
    /// Opens member `id` under `dir`, with recovery.
    pub fn open(dir: &Path, id: u64) -> Self {
        Self::try_open(dir, id).unwrap()
    }

    /// As `open`, but returns the error.
    pub fn try_open(dir: &Path, id: u64) -> Result<Self, StorageError> {
        let options = StorageOptions::small(dir.join(format!("member-{id}")));
        Self::try_open_with(options, keyring(dir, id))
    }

    /// With the given options and keyring.
    pub fn try_open_with(options: StorageOptions, keyring: Keyring) -> Result<Self, StorageError> {
        let log = LogStore::open(&options, &keyring)?;
        let engine = Engine::recover(&options, &keyring, &log)?;
        Ok(Self { keyring, log, engine, term: 1, feature: FEATURE })
    }

    /// Appends an entry without applying it, and syncs it.
    pub fn append(&mut self, payload: EntryPayload<Proposal, crate::raft::Membership>) -> Entry {
        let log_id = self.next_id();
        self.append_entry(Entry { log_id, payload });
        self.log.sync().unwrap();
        self.log.read_entries(log_id.index, log_id.index + 1, u64::MAX).unwrap().remove(0)
    }

    /// Appends a given entry, unsynced.
    pub fn append_entry(&mut self, entry: Entry) {
        let callback = IOFlushed::noop();
        futures::executor::block_on(self.log.append([entry], callback)).unwrap();
    }

    /// Proposes a command to a replica set of one member.
    pub fn run(&mut self, action: Action) -> CommandResult {
        self.run_command(Command {
            format: wire::FORMAT,
            feature: self.feature,
            action: Some(action),
            ..Command::default()
        })
    }

    /// As `run`, with the whole command.
    pub fn run_command(&mut self, command: Command) -> CommandResult {
        // A database's id is the index of its creation, and 0 is the admin database's.
        if self.next_id().index == 0 && matches!(command.action, Some(Action::CreateDatabase(_))) {
            let first = self.append(EntryPayload::Blank);
            self.engine.applier().apply(&first).unwrap();
        }
        // The logs of 0.1.0 contain commands, which every member evaluates.
        let is_sequenced = Features::of(command.feature).release() != "0.1.0";
        let (proposal, evaluated) = match database_of(&command).filter(|_| is_sequenced) {
            None => (Proposal::new(&command), Vec::new()),
            Some(database) => {
                let request = Request::new(self.term, vec![command], Grouping::Pipelined);
                match self.sequence(&mut Sequencer::new(database), &request) {
                    Step::Span(mut pieces, results) => {
                        let last = pieces.pop().unwrap();
                        for piece in pieces {
                            let entry = self.append(EntryPayload::Normal(piece));
                            self.engine.applier().apply(&entry).unwrap();
                        }
                        (last, results)
                    }
                    step => proposed(step),
                }
            }
        };
        let entry = self.append(EntryPayload::Normal(proposal));
        let applied = self.engine.applier().apply(&entry).unwrap().0;
        confirmed(evaluated, applied).remove(0)
    }

    /// Evaluates a request that needn't wait.
    pub fn sequence(&self, sequencer: &mut Sequencer, request: &Request) -> Step {
        assert!(!sequencer.is_blocked(self.engine.transactions(), request.term));
        sequencer.sequence(self.engine.transactions(), request).unwrap()
    }

    /// The trims that all databases need at the time `now_ms`.
    pub fn due_trims(&self, now_ms: i64) -> Vec<TrimEvents> {
        let streams = self.engine.streams();
        let due = streams.databases_to_trim(Some(now_ms)).unwrap().into_iter();
        due.filter_map(|database| streams.due_trim(database, Some(now_ms)).unwrap()).collect()
    }

    /// The id of the next entry.
    pub fn next_id(&self) -> LogId {
        let index = self.log.last_log_id().map_or(0, |id| id.index + 1);
        wire::log_id_from_pb(&coffer_proto::internal::v1::RecordLogId { term: self.term, index })
    }

    /// Saves that everything so far is committed, as openraft does from time to time.
    pub fn commit(&mut self) {
        let last = self.log.last_log_id();
        futures::executor::block_on(self.log.save_committed(last)).unwrap();
        self.log.sync().unwrap();
    }

    /// Ends like a crash: without flushes and syncs.
    pub fn crash(self) {
        self.engine.databases().close();
        drop(self.engine);
    }
}
