//! Tests of the log's recovery after power cuts, failed syncs, flipped bits and lost segments.

use std::io;

use coffer_disk::Disk;
use coffer_testkit::{
    SimDisk, seeds,
    sim::{Fault, FaultKind, OpKind},
};
use futures::executor::block_on;
use openraft::storage::{IOFlushed, RaftLogStorage};

use super::{
    LogStore,
    fixture::{Content, Fixture, checkpoint, entry, id},
};
use crate::{StorageError, raft_types::Vote};

/// One operation on a log. Pairs of numbers are a term and an index.
#[derive(Clone, Copy)]
enum Step {
    /// Appends an entry with this term, index and size.
    Append(u64, u64, usize),
    Vote(u64),
    Commit(u64, u64),
    TruncateAfter(u64, u64),
    Checkpoint(u64),
    Purge(u64, u64),
    Reset(u64, u64),
    Sync,
    Rewrite,
    Restart,
}

/// Returns steps that fill several segments, truncate across them, purge some, rewrite the rest, and finally replace
/// all entries by a snapshot.
fn script() -> Vec<Step> {
    let appends = |term, indexes: std::ops::Range<u64>| {
        indexes.flat_map(move |index| {
            [Step::Append(term, index, 3000)].into_iter().chain((index % 3 == 0).then_some(Step::Sync))
        })
    };
    let mut steps = vec![Step::Vote(1)];
    steps.extend(appends(1, 0..20));
    steps.extend([Step::Commit(1, 9), Step::Vote(2), Step::TruncateAfter(1, 10)]);
    steps.extend(appends(2, 11..16));
    steps.extend([Step::Append(2, 16, 600_000), Step::Sync, Step::Restart]);
    steps.extend([Step::Checkpoint(9), Step::Purge(1, 7), Step::Append(2, 17, 10), Step::Rewrite]);
    steps.extend([Step::TruncateAfter(2, 14), Step::Append(3, 15, 10), Step::Sync, Step::Restart]);
    steps.extend([Step::Reset(3, 40), Step::Append(3, 41, 10), Step::Rewrite]);
    steps
}

impl Step {
    /// Applies this step to `content`, the model of what the log should contain.
    fn change(self, content: &mut Content) {
        match self {
            Self::Append(term, index, bytes) => content.entries.push(entry(term, index, bytes)),
            Self::Vote(term) => content.vote = Some(Vote::new(term, 1)),
            Self::Commit(term, index) => content.committed = Some(id(term, index)),
            Self::TruncateAfter(_, last) => content.entries.retain(|entry| entry.log_id.index <= last),
            Self::Checkpoint(index) => content.checkpoint = Some(checkpoint(index)),
            Self::Purge(term, last) | Self::Reset(term, last) => {
                content.entries.retain(|entry| entry.log_id.index > last);
                content.purged = Some(id(term, last));
            }
            Self::Sync | Self::Rewrite | Self::Restart => {}
        }
    }

    /// Performs this step on `log`. Returns whether the step has synced the log, so that it and all earlier steps are
    /// durable.
    fn run(self, log: &mut LogStore) -> io::Result<bool> {
        match self {
            Self::Append(term, index, bytes) => {
                block_on(log.append([entry(term, index, bytes)], IOFlushed::noop()))?
            }
            Self::Vote(term) => block_on(log.save_vote(&Vote::new(term, 1)))?,
            Self::Commit(term, index) => block_on(log.save_committed(Some(id(term, index))))?,
            Self::TruncateAfter(term, index) => block_on(log.truncate_after(Some(id(term, index))))?,
            Self::Checkpoint(index) => {
                log.write_checkpoint(1, &checkpoint(index))?;
                log.use_checkpoint(&checkpoint(index));
            }
            Self::Purge(term, index) => block_on(log.purge(id(term, index)))?,
            Self::Reset(term, index) => log.reset(id(term, index))?,
            Self::Sync | Self::Restart => log.sync()?,
            Self::Rewrite => assert!(log.rewrite_before(log.next_segment(), || false)?),
        }
        Ok(!matches!(self, Self::Append(..) | Self::Commit(..) | Self::TruncateAfter(..) | Self::Purge(..)))
    }
}

/// Runs `steps` until they end or the disk fails. Returns every content that the log may have after a crash: the one
/// after the last durable step, and the one after each later step.
fn live(fixture: &Fixture, disk: &SimDisk, steps: &[Step]) -> Vec<Content> {
    let mut content = Content::default();
    let mut possible = vec![Content::default()];
    let Ok(mut log) = fixture.open(disk) else { return possible };
    for step in steps {
        step.change(&mut content);
        possible.push(content.clone());
        match step.run(&mut log) {
            Ok(true) => possible = vec![content.clone()],
            Ok(false) => {}
            Err(_) => break,
        }
        // Reads fail too when the power is off.
        assert!(Content::of(&log).map_or(disk.is_off(), |found| found == content));
        if let Step::Restart = step {
            drop(log);
            let Ok(again) = fixture.open(disk) else { break };
            log = again;
        }
    }
    possible
}

#[test]
fn the_power_may_be_cut_at_every_operation() {
    let steps = script();
    let seed = seeds::seed();
    for fixture in Fixture::both() {
        let before = fixture.new_disk();
        for cut in 0.. {
            let disk = before.kill();
            disk.cut_power_at(cut);
            let possible = live(&fixture, &disk, &steps);
            let is_whole = !disk.is_off();
            let losses = (0..3).map(|loss| disk.power_loss(seed.wrapping_add(3 * cut + loss)));
            for left in losses.chain([disk.kill()]) {
                let mut log = fixture.open(&left).unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
                let mut found = Content::of(&log).unwrap();
                assert!(possible.contains(&found), "cut at {cut}: {found:?}");
                // What recovery has found must survive another power loss, and the log must accept new entries.
                let next = Step::Append(9, log.last_log_id().map_or(0, |last| last.index + 1), 10);
                next.change(&mut found);
                next.run(&mut log).and_then(|_| log.sync()).unwrap();
                assert_eq!(Content::of(&fixture.open(&left.power_loss(cut)).unwrap()).unwrap(), found);
            }
            if is_whole {
                assert!(cut > 100, "{cut} operations");
                assert_eq!(disk.files().len(), 2, "one copy and the newest segment: {:?}", disk.files());
                break;
            }
        }
    }
}

#[test]
fn the_first_failure_is_final_and_a_start_stores_what_it_finds() {
    for fixture in Fixture::both() {
        let disk = fixture.new_disk();
        let mut log = fixture.open(&disk).unwrap();
        let op = Some(OpKind::Sync);
        let path_contains = "segment".to_owned();
        disk.inject(Fault { kind: FaultKind::Eio, op, path_contains, after: 0, times: 1 });
        Step::Append(1, 0, 10_000).run(&mut log).unwrap();
        assert!(log.sync().is_err() && log.sync().is_err() && log.failed().borrow().is_some());
        assert!(Step::Append(1, 1, 10).run(&mut log).is_err());
        drop(log);
        // The page cache still has the entry.
        let found = Content::of(&fixture.open(&disk).unwrap()).unwrap();
        assert_eq!(found.entries.len(), 1);
        assert_eq!(Content::of(&fixture.open(&disk.power_loss(1)).unwrap()).unwrap(), found);
    }
}

/// Returns a disk whose log has one complete segment and the newest segment, and the content of that log.
fn small_log(fixture: &Fixture) -> (SimDisk, Content) {
    let disk = fixture.new_disk();
    let steps = [
        Step::Append(1, 0, 20),
        Step::Append(1, 1, 20),
        Step::Rewrite,
        Step::Append(1, 2, 20),
        Step::Vote(2),
    ];
    let content = live(fixture, &disk, &steps).remove(0);
    (disk, content)
}

#[test]
fn a_flipped_bit_is_an_error_or_has_no_effect() {
    for fixture in Fixture::both() {
        let (whole, content) = small_log(&fixture);
        let mut refused = 0;
        for path in whole.files() {
            let bytes = whole.kill().read_file(&path).unwrap();
            for at in 0..bytes.len() {
                let disk = whole.kill();
                let mut bytes = bytes.clone();
                bytes[at] ^= 1 << (at % 8);
                disk.write_file(&path, bytes);
                match fixture.open(&disk).and_then(|log| Content::of(&log)) {
                    Ok(found) => assert_eq!(found, content, "byte {at} of {path:?}"),
                    Err(_) => refused += 1,
                }
            }
        }
        assert!(refused > 500, "{refused}");
    }
}

#[test]
fn a_lost_or_shortened_segment_is_noticed() {
    for fixture in Fixture::both() {
        let (whole, _) = small_log(&fixture);
        for path in whole.files() {
            let disk = whole.kill();
            Disk::remove(&disk, &path).unwrap();
            assert!(matches!(fixture.open(&disk), Err(StorageError::RolledBack { .. })), "{path:?}");
            assert_eq!(disk.files().len(), 1, "the rest stays");
            disk.write_file(&path, whole.kill().read_file(&path).unwrap()[..100].to_vec());
            assert!(fixture.open(&disk).and_then(|log| Content::of(&log)).is_err(), "{path:?}");
        }
    }
}

#[test]
fn a_rewrite_leaves_no_purged_or_truncated_entry_in_any_file() {
    let [_, plain] = Fixture::both();
    let disk = plain.new_disk();
    let mut steps: Vec<_> = (0..6).map(|index| Step::Append(1, index, 20)).collect();
    steps.extend([Step::TruncateAfter(1, 3), Step::Append(2, 4, 20), Step::Checkpoint(1), Step::Purge(1, 1)]);
    steps.push(Step::Rewrite);
    live(&plain, &disk, &steps);
    let files: Vec<u8> = disk.files().iter().flat_map(|path| disk.read_file(path).unwrap()).collect();
    let all = ["<1.0>", "<1.1>", "<1.2>", "<1.3>", "<1.4>", "<1.5>", "<2.4>"];
    let left = all.into_iter().filter(|text| coffer_testkit::search::contains(&files, text.as_bytes()));
    assert_eq!(left.collect::<Vec<_>>(), ["<1.2>", "<1.3>", "<2.4>"]);
}
