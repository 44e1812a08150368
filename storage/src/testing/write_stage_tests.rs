//! The metrics show where a write was slow.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bson::doc;
use coffer_proto::internal::v1::Command;
use coffer_testkit::SimDisk;
use openraft::EntryPayload;

use super::{
    SeenMetrics, TestNode,
    commands::{create_database, insert, with_retry},
    node::keyring,
    replica_set::ReplicaSet,
};
use crate::{
    StorageOptions,
    raft_types::{Entry, Proposal, WriteAnswer},
    write_stages::{LOG_APPENDED_BYTES, LOG_APPENDED_ENTRIES, LOG_SYNC_ENTRIES, Stage},
};

/// Minimum delay, longer than other delays of the test.
const HELD: Duration = Duration::from_millis(20);

/// Timeout for everything here, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Waits in a test without a runtime.
#[expect(clippy::disallowed_methods, reason = "a poll loop")]
fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < TIMEOUT, "waited in vain: {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn a_slow_sync_is_seen_as_the_sync_and_not_as_the_append() {
    const ENTRIES: usize = 5;
    let dir = tempfile::tempdir().unwrap();
    let disk = SimDisk::new(1 << 30);
    let mut options = StorageOptions::small(dir.path().join("member-1"));
    options.disk = Arc::new(disk.clone());
    let seen = SeenMetrics::default();
    let keyring = keyring(dir.path(), 1);
    let mut node = metrics::with_local_recorder(&seen, || TestNode::try_open_with(options, keyring)).unwrap();
    node.append(EntryPayload::Blank);
    let bytes = node.log.bytes();
    let syncs = seen.passages(Stage::Fsync);
    assert_eq!((seen.counter(LOG_APPENDED_ENTRIES), seen.counter(LOG_APPENDED_BYTES)), (1, bytes));
    let before = [Stage::Append, Stage::FsyncWait, Stage::Fsync].map(|stage| seen.spent(stage));
    let released_before: f64 = seen.values(LOG_SYNC_ENTRIES).iter().sum();

    disk.hold_syncs("/raft/");
    for _ in 0..ENTRIES {
        let command = with_retry(create_database(&"n".repeat(50)), 1, 1, 0, 0);
        let payload = EntryPayload::Normal(Proposal::new(&command));
        let entry = Entry { log_id: node.next_id(), payload };
        node.append_entry(entry);
    }
    let appended = seen.spent(Stage::Append) - before[0];
    until("the sync thread at the gate", || disk.held_syncs() > 0);
    let since = Instant::now();
    // On any machine, the sync is far slower than the appends.
    until("the time is over", || since.elapsed() > HELD.max(10 * appended));
    assert_eq!(seen.passages(Stage::Append), 1 + ENTRIES);
    assert_eq!((seen.passages(Stage::Fsync), seen.passages(Stage::FsyncWait)), (syncs, 1));
    let held = since.elapsed();
    disk.release_syncs();
    // It comes after them, and the earlier ones are counted by the time it completes.
    node.log.sync().unwrap();

    assert_eq!(seen.spent(Stage::Append) - before[0], appended, "no append took part in it");
    assert!(seen.spent(Stage::Fsync) - before[2] >= held);
    assert_eq!(seen.passages(Stage::FsyncWait), 1 + ENTRIES);
    assert!(seen.spent(Stage::FsyncWait) - before[1] >= held * u32::try_from(ENTRIES).unwrap());
    assert!(appended * 10 <= held);
    let released: f64 = seen.values(LOG_SYNC_ENTRIES).iter().sum();
    assert!((released - released_before - 5.0).abs() < f64::EPSILON, "each is released once");
    assert_eq!(seen.values(LOG_SYNC_ENTRIES).len(), seen.passages(Stage::Fsync));
    let count = u64::try_from(1 + ENTRIES).unwrap();
    assert_eq!(
        (seen.counter(LOG_APPENDED_ENTRIES), seen.counter(LOG_APPENDED_BYTES)),
        (count, node.log.bytes())
    );
    node.crash();
}

/// The consecutive stages of a leader's write.
const LINE: [Stage; 5] = [Stage::Queue, Stage::Append, Stage::Replicate, Stage::Apply, Stage::Reply];

/// Whose syncs are held up.
#[derive(Clone, Copy, PartialEq)]
enum Slow {
    Followers,
    Leader,
}

/// Writes once through the leader while syncs are blocked. Returns the time spent in each stage, how long syncs were
/// blocked after the write had to wait for them, and the total time. `None` if the leader changed.
async fn write(
    set: &ReplicaSet,
    command: &Command,
    slow: Slow,
) -> Option<([Duration; 5], Duration, Duration)> {
    let leader = set.leader()?;
    // Other appends or applies would be counted too.
    set.converge().await;
    let seen = set.seen[&leader].clone();
    let before = LINE.map(|stage| (seen.passages(stage), seen.spent(stage)));
    let synced = seen.passages(Stage::FsyncWait);
    let held: Vec<u64> = (1..=3).filter(|id| (*id == leader) == (slow == Slow::Leader)).collect();
    held.iter().for_each(|id| set.hold_log_syncs(*id));
    let raft = set.members[&leader].raft.clone();
    let log = set.members[&leader].node.log.clone();
    let proposal = Proposal::new(command);
    let waiting = tokio::spawn(async move {
        let begun = Instant::now();
        let trace = log.trace_write();
        let (responder, answer) = WriteAnswer::new(Some(trace.clone()));
        raft.write(proposal.traced(trace)).responder(responder).await.ok()?;
        answer.wait().await?.ok()?;
        Some(begun.elapsed())
    });
    let far_enough = || match slow {
        Slow::Followers => seen.passages(Stage::FsyncWait) > synced,
        Slow::Leader => seen.passages(Stage::Replicate) > before[2].0,
    };
    let deadline = Instant::now() + TIMEOUT;
    while !far_enough() && !waiting.is_finished() && set.leader() == Some(leader) {
        assert!(Instant::now() < deadline, "the write goes nowhere");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let since = Instant::now();
    let came_this_far = far_enough();
    while since.elapsed() < HELD {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let passed = since.elapsed();
    held.iter().for_each(|id| set.release_log_syncs(*id));
    let took = tokio::time::timeout(TIMEOUT, waiting).await.ok()?.unwrap()?;
    let spent: Vec<_> =
        LINE.iter().zip(&before).map(|(stage, (_, spent))| seen.spent(*stage) - *spent).collect();
    let once = LINE.iter().zip(&before).all(|(stage, (passages, _))| seen.passages(*stage) == passages + 1);
    (came_this_far && once).then(|| (spent.try_into().unwrap(), passed, took))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn slow_followers_are_seen_as_replication_and_a_slow_leader_as_waiting_to_apply() {
    let set = ReplicaSet::start().await;
    let db = set.write(&with_retry(create_database("shop"), 1, 1, 0, 0)).await.database_id;
    let mut sequence = 1;
    for slow in [Slow::Followers, Slow::Leader] {
        let begun = Instant::now();
        let (spent, held, took) = loop {
            assert!(begun.elapsed() < TIMEOUT, "no leader stays one for long enough");
            sequence += 1;
            let command =
                with_retry(insert(db, "c", &[doc! {"_id": format!("{sequence}")}]), 1, sequence, 0, 0);
            if let Some(written) = write(&set, &command, slow).await {
                break written;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        let [queue, append, replicate, apply, reply] = spent;
        let (in_it, line) = match slow {
            Slow::Followers => (replicate, "replicate"),
            Slow::Leader => (apply, "apply"),
        };
        assert!(in_it >= held, "{line} took {in_it:?}, held {held:?}");
        // Not exact to the nanosecond, since floats were added.
        let sum = queue + append + replicate + apply + reply;
        assert!(sum <= took + Duration::from_micros(1), "{spent:?} is more than {took:?}");
        assert!(sum - in_it <= took - held + Duration::from_micros(1), "{spent:?}");
    }
    set.stop().await;
}
