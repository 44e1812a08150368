//! Copies that arrive damaged, and copies from a leader whose log ends in commands of release 0.1.0.
//!
//! `tenant_tests/copy.rs` has the tests of interruptions, and of writes beside a copy.

use std::{assert_matches, path::Path};

use bson::doc;
use coffer_proto::internal::v1::{
    Command, CopyAnswer, CopyChunk, ReadExportRequest, RecordVote, command::Action, copy_step::Step,
};
use coffer_testkit::LogCapture;
use openraft::EntryPayload;

use super::{
    TestNode,
    commands::{code, create_database, delete, drop_database, insert, update},
    copies::{install, receive_steps, send_copy, senders_vote, steps_of_copy},
};
use crate::{
    CopyLink, CopySender, StorageError,
    raft_types::{Entry, wire},
    simulation::{commands::old_proposal, direct_link::DirectLink},
};

/// Appends a command as release 0.1.0 did, without applying it.
fn append_old(node: &mut TestNode, action: Action) -> Entry {
    let command = Command { format: wire::FORMAT, action: Some(action), ..Command::default() };
    node.append(EntryPayload::Normal(old_proposal(&command)))
}

fn apply(node: &TestNode, entries: &[Entry]) {
    for entry in entries {
        assert_eq!(code(&node.engine.applier().apply(entry).unwrap().0), 0);
    }
}

/// A leader that has applied old commands, and the later old commands in its log, which are not committed yet. The database
/// `large` needs several chunks.
fn leader_with_old_log(dir: &Path) -> (TestNode, Vec<Entry>) {
    let mut leader = TestNode::open(dir, 1);
    let mut log = vec![leader.append(EntryPayload::Blank)];
    let [large, small, dropped] = [1, 2, 3];
    let documents = Vec::from_iter((0..6).map(|id| doc! {"_id": id, "filler": "f".repeat(1000)}));
    let applied = [
        create_database("large"),
        create_database("small"),
        create_database("dropped"),
        insert(large, "c", &documents),
        insert(small, "c", &documents[..1]),
    ];
    log.extend(applied.map(|action| append_old(&mut leader, action)));
    apply(&leader, &log);
    let later = leader.next_id().index;
    let tail = [
        create_database("later"),
        insert(later, "c", &documents[..1]),
        Action::Update(update(large, "c", doc! {"_id": 0}, doc! {"$inc": {"n": 1}})),
        Action::Delete(delete(small, "c", doc! {})),
        drop_database("dropped", dropped),
    ];
    let tail = tail.map(|action| append_old(&mut leader, action)).into();
    (leader, tail)
}

/// Every key and value of every database.
fn content(node: &TestNode) -> Vec<Vec<impl PartialEq + use<>>> {
    let databases = node.engine.databases();
    let of_database = |id| {
        let instance = databases.instance(id).unwrap();
        Vec::from_iter(instance.db().iterator(rocksdb::IteratorMode::Start).map(Result::unwrap))
    };
    databases.slots().iter().map(|slot| of_database(slot.id())).collect()
}

/// A link during which the leader applies the `tail` of its log.
struct Committing<'a> {
    link: DirectLink,
    leader: &'a TestNode,
    tail: &'a [Entry],
    /// The number of steps before the tail is applied; `None` afterwards.
    steps_before: Option<usize>,
}

impl Committing<'_> {
    fn attempt(&mut self) -> Result<CopyAnswer, StorageError> {
        let state = self.call(Step::Start(RecordVote::default()))?.state.unwrap();
        let mut sender = CopySender::begin(&self.leader.engine, 2, None, &state, self)?;
        sender.send_databases(self)?;
        sender.finish(self, &senders_vote())
    }
}

impl CopyLink for Committing<'_> {
    fn send(&mut self, step: Step) -> Result<(), StorageError> {
        self.call(step).map(drop)
    }

    fn call(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        if self.steps_before == Some(0) {
            apply(self.leader, self.tail);
        }
        self.steps_before = self.steps_before.and_then(|steps| steps.checked_sub(1));
        self.link.call(step)
    }

    fn read_export(&mut self, _: u64, _: ReadExportRequest) -> Result<Option<Vec<CopyChunk>>, StorageError> {
        unreachable!("there is only one leader")
    }
}

/// The leader may need the receiver for its majority, and then commits nothing until the copy has ended.
#[test]
fn a_copy_ends_while_old_commands_wait_for_a_majority() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, tail) = leader_with_old_log(dir.path());
    let follower = TestNode::open(dir.path(), 2);
    send_copy(&leader, &follower);
    assert_eq!(follower.engine.databases().applied(), leader.engine.databases().applied());
    apply(&leader, &tail);
    apply(&follower, &tail);
    assert!(content(&follower) == content(&leader));
}

#[test]
fn old_commands_may_be_applied_at_any_step_of_a_copy() {
    let mut repeated_copies = 0;
    for steps_before in 0.. {
        let dir = tempfile::tempdir().unwrap();
        let (leader, tail) = leader_with_old_log(dir.path());
        let follower = TestNode::open(dir.path(), 2);
        let mut link = Committing {
            link: DirectLink::new(&follower.engine),
            leader: &leader,
            tail: &tail,
            steps_before: Some(steps_before),
        };
        if let Err(error) = link.attempt() {
            assert_matches!(error, StorageError::Busy(_), "{:?}", link.link.refusal);
            repeated_copies += 1;
            link.link = DirectLink::new(&follower.engine);
            link.attempt().unwrap();
        }
        if link.steps_before.is_some() {
            break;
        }
        let copy = link.link.take_received();
        install(&follower.engine, &copy).unwrap();
        let rest = tail.partition_point(|entry| Some(entry.log_id) <= copy.meta.last_log_id);
        apply(&follower, &tail[rest..]);
        assert!(content(&follower) == content(&leader), "the commands came after {steps_before} steps");
    }
    assert!(repeated_copies > 0, "no command came just before the end of a copy");
}

#[test]
fn a_copy_that_is_not_whole_is_refused_and_a_later_one_succeeds() {
    let dir = tempfile::tempdir().unwrap();
    let (leader, _) = leader_with_old_log(dir.path());
    let whole = steps_of_copy(&leader);
    let chunk = whole.iter().position(|step| matches!(step, Step::Chunk(_))).unwrap();

    let mut with_flipped_bit = whole.clone();
    if let Step::Chunk(chunk) = &mut with_flipped_bit[chunk] {
        let mut packed = chunk.packed.to_vec();
        *packed.last_mut().unwrap() ^= 1;
        chunk.packed = packed.into();
    }
    let mut without_chunk = whole.clone();
    without_chunk.remove(chunk);
    let mut without_database = whole.clone();
    let is_begin = |step: &Step| matches!(step, Step::Begin(_));
    let second_database = chunk + whole[chunk..].iter().position(is_begin).unwrap();
    without_database.drain(..second_database);

    for (id, (steps, expected)) in (2..).zip([
        (with_flipped_bit, "a chunk is damaged"),
        (without_chunk, "out of place"),
        (without_database, "differ from those in its admin database"),
    ]) {
        let follower = TestNode::open(dir.path(), id);
        let capture = LogCapture::new("rocksdb");
        let received =
            tracing::subscriber::with_default(capture.clone(), || receive_steps(&follower.engine, &steps));
        assert_matches!(received, Err(StorageError::Snapshot(why)) if why.contains(expected));
        assert_eq!(capture.heard(), [], "a database was closed after its directory had been removed");
        assert_eq!(follower.engine.databases().id("small"), None);
        send_copy(&leader, &follower);
        assert!(content(&follower) == content(&leader));
    }
}
