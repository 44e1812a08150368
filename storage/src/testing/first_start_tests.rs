//! Interrupts a member's first start at any disk operation, by a kill or a power loss: the next start succeeds with all
//! acknowledged data.
//!
//! Covers the whole storage: keystore, log, databases. `node/tests/daemon` does the same with the program.

use std::{io::ErrorKind, path::Path, sync::Arc};

use bson::doc;
use coffer_disk::Disk;
use coffer_proto::internal::v1::{Command, command::Action, copy_step::Step};
use coffer_testkit::SimDisk;
use futures::executor::block_on;
use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::Mutex;

use super::{
    TestNode,
    commands::{create_database, find, insert},
    copies::{install, receive_steps, steps_of_copy},
};
use crate::{
    FEATURE, LogStore, StorageOptions,
    engine::Engine,
    raft_types::{Entry, Proposal, wire},
    simulation::member_keys::{DATA_DIR, open_keyring},
};

const DISK_BYTES: u64 = 64 << 20;

/// The log index at which [`write`] creates the database, which is its id.
const DATABASE: u64 = 1;

/// How a start ends.
#[derive(Clone, Copy, Debug)]
enum End {
    Kill,
    PowerLoss,
}

/// Starts member 1 like the daemon.
fn start(disk: &SimDisk) -> Result<TestNode, String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    match Disk::create_dir(disk, Path::new(DATA_DIR)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(text(&error)),
        _ => Disk::sync_dir(disk, Path::new("/")).map_err(|error| text(&error))?,
    }
    let keyring = open_keyring(disk, 1)?;
    let mut options = StorageOptions::small(DATA_DIR);
    options.disk = Arc::new(disk.clone());
    options.block_cache_bytes = 1 << 20;
    let log = LogStore::open(&options, &keyring).map_err(|error| format!("the log: {error}"))?;
    keyring.next_incarnation().map_err(|error| text(&error))?;
    let engine =
        Engine::recover(&options, &keyring, &log).map_err(|error| format!("the databases: {error}"))?;
    Ok(TestNode { keyring, log, engine, term: 1, feature: FEATURE })
}

/// Creates a database and writes to it; returns the number of entries acknowledged before the disk failed.
fn write(node: &mut TestNode) -> u64 {
    let document = |id: i32| insert(DATABASE, "c", &[doc! {"_id": id}]);
    let steps = [None, Some(create_database("shop")), Some(document(0)), Some(document(1))];
    for (done, action) in (0..).zip(steps) {
        if run(node, action).is_none() {
            return done;
        }
    }
    4
}

/// As in a replica set of one: acknowledged when synced, then applied. `None` if the disk failed before the
/// acknowledgement.
fn run(node: &mut TestNode, action: Option<Action>) -> Option<()> {
    let payload = action.map_or(EntryPayload::Blank, |action| {
        let command =
            Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() };
        EntryPayload::Normal(Proposal::new(&command))
    });
    let entry = Entry { log_id: node.next_id(), payload };
    block_on(node.log.append([entry.clone()], IOFlushed::noop())).ok()?;
    node.log.sync().ok()?;
    // Acknowledged entries may not be applied yet.
    drop(node.engine.applier().apply(&entry));
    Some(())
}

/// Starts the member after a crash, and checks that it has all acknowledged data.
fn resume(disk: &SimDisk, acknowledged: u64) -> Result<TestNode, String> {
    let node = start(disk)?;
    let end = node.log.last_log_id().map_or(0, |last| last.index + 1);
    if end < acknowledged {
        return Err(format!("the log ends before {end}, and {acknowledged} entries were acknowledged"));
    }
    let next = node.engine.databases().applied().map_or(0, |id| id.index + 1);
    for entry in node.log.read_entries(next, end, u64::MAX).map_err(|error| error.to_string())? {
        node.engine.applier().apply(&entry).map_err(|error| error.to_string())?;
    }
    let documents = end.saturating_sub(2);
    if documents > 0 {
        let found = find(&node, DATABASE, "c", doc! {}, |_| ()).map_err(|error| error.to_string())?;
        if found.len() as u64 != documents {
            return Err(format!("{} documents of {documents} are there", found.len()));
        }
    }
    Ok(node)
}

/// After a crash, the member has all acknowledged data and continues.
fn check(disk: &SimDisk, acknowledged: u64) -> Result<(), String> {
    let mut node = resume(disk, acknowledged)?;
    let goes_on = run(&mut node, None).is_some();
    node.crash();
    if goes_on { Ok(()) } else { Err("nothing can be written".to_owned()) }
}

/// Ends `life` at each of its disk operations, on copies of `before`, and calls `check` with the remaining disk.
fn at_every_operation<T>(
    before: &SimDisk,
    life: impl Fn(&SimDisk) -> T + Sync,
    check: impl Fn(&SimDisk, T) -> Result<(), String> + Sync,
) -> u64 {
    let whole = before.kill();
    life(&whole);
    let count = whole.mutations();
    let cuts = Mutex::new((0..=count).flat_map(|cut| [(cut, End::Kill), (cut, End::PowerLoss)]));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                loop {
                    let Some((cut, end)) = cuts.lock().next() else { return };
                    let disk = before.kill();
                    disk.cut_power_at(cut);
                    let done = life(&disk);
                    let left = match end {
                        End::Kill => disk.kill(),
                        End::PowerLoss => disk.power_loss(cut),
                    };
                    if let Err(error) = check(&left, done) {
                        panic!("{end:?} at operation {cut} of {count}: {error}; left are {:?}", left.files());
                    }
                }
            });
        }
    });
    count
}

fn start_and_write(disk: &SimDisk) -> u64 {
    let Ok(mut node) = start(disk) else { return 0 };
    let acknowledged = write(&mut node);
    node.crash();
    acknowledged
}

#[test]
fn a_first_start_may_end_at_any_operation() {
    let count = at_every_operation(&SimDisk::new(DISK_BYTES), start_and_write, check);
    assert!(count >= 50, "{count} operations");
}

#[test]
fn a_power_loss_spares_the_directories_that_a_killed_process_has_created() {
    at_every_operation(&SimDisk::new(DISK_BYTES), start_and_write, |disk, acknowledged| {
        let node = resume(disk, acknowledged)?;
        // From now on, the log is not replayed.
        node.engine.databases().checkpoint().map_err(|error| error.to_string())?;
        node.crash();
        check(&disk.power_loss(acknowledged), acknowledged)
    });
}

#[test]
fn a_later_start_may_end_at_any_operation() {
    let disk = SimDisk::new(DISK_BYTES);
    assert_eq!(start_and_write(&disk), 4);
    let start_again = |disk: &SimDisk| {
        if let Ok(node) = start(disk) {
            node.crash();
        }
        4
    };
    at_every_operation(&disk, start_again, check);
}

/// A joining member receives and installs the `steps` of its first copy.
fn join(disk: &SimDisk, steps: &[Step]) {
    let Ok(node) = start(disk) else { return };
    drop(receive_steps(&node.engine, steps).and_then(|copy| install(&node.engine, &copy)));
    node.crash();
}

#[test]
fn a_member_that_joins_may_end_at_any_operation() {
    let leaders = SimDisk::new(DISK_BYTES);
    let mut leader = start(&leaders).unwrap();
    assert_eq!(write(&mut leader), 4);
    let steps = steps_of_copy(&leader);
    let check = |disk: &SimDisk, ()| {
        let node = start(disk)?;
        let applied = node.engine.databases().applied();
        // The complete copy or nothing.
        let found = match applied {
            None => 2,
            Some(_) => find(&node, DATABASE, "c", doc! {}, |_| ()).map_err(|error| error.to_string())?.len(),
        };
        node.crash();
        if found == 2 { Ok(()) } else { Err(format!("{found} documents at {applied:?}")) }
    };
    at_every_operation(&SimDisk::new(DISK_BYTES), |disk| join(disk, &steps), check);
    leader.crash();
}

/// Acknowledged data is never replaced by an empty log, even if the directory looks like an interrupted creation.
#[test]
fn a_log_that_was_used_is_not_made_anew() {
    for lost in [".log", "raft/"] {
        let disk = SimDisk::new(DISK_BYTES);
        assert_eq!(start_and_write(&disk), 4);
        let disk = disk.kill();
        let raft = Path::new(DATA_DIR).join("raft");
        for path in disk.files().into_iter().filter(|path| path.starts_with(&raft)) {
            if path.to_string_lossy().contains(lost) {
                Disk::remove(&disk, &path).unwrap();
            }
        }
        let error = start(&disk).err().unwrap_or_else(|| panic!("{lost} is gone, and a log was made"));
        assert!(error.contains("missing"), "{error}");
    }
}
