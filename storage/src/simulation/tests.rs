//! Runs seeds of the simulations, and checks that they reach the interesting events.

use std::fmt::Debug;

use coffer_testkit::simulation::{Failure, Stats};
use coffer_testkit::{SimDisk, seeds};
use parking_lot::Mutex;

use super::{every_sync, keystore, keystore::keystore_on, replica_set, replica_set::replica_set_on, syncs};

/// Seeds of the replica set per test run.
const SEEDS: u64 = 60;

/// Runs seeds on more threads than processors: they mostly wait for the threads of their databases.
fn all(seeds: impl Iterator<Item = u64> + Debug + Send, run: fn(u64) -> Result<Stats, Failure>) -> Stats {
    println!("seeds {seeds:?}; each is repeated with COFFER_TEST_SEED");
    let seeds = Mutex::new(seeds);
    let all = Mutex::new(Stats::default());
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                loop {
                    let Some(seed) = seeds.lock().next() else { return };
                    match run(seed) {
                        Ok(stats) => all.lock().merge(&stats),
                        Err(failure) => panic!("{failure}\nCOFFER_TEST_SEED={seed}"),
                    }
                }
            });
        }
    });
    let all = all.into_inner();
    println!("{all:?}");
    all
}

#[test]
fn a_replica_set_keeps_its_promises() {
    let seeds = seeds::several(SEEDS);
    let stats = all(seeds.clone(), replica_set);
    if seeds.end - seeds.start == SEEDS {
        // A simulation that never reaches these proves nothing about them.
        for what in [
            "copies installed",
            "copies beside writes",
            "logs cut off",
            "commands sequenced",
            "proposals refused",
            "leaders deposed and elected again",
            "writes behind a barrier",
            "powers lost",
            "powers cut at an operation",
            "syncs held up",
            "stretches of an index built",
            "databases closed for a while",
        ] {
            assert!(stats.get(what) >= SEEDS / 10, "{what}: {}", stats.get(what));
        }
    }
}

/// Seeds with a kill between the change of the keystore and the write of the entry: databases must still match a
/// consistent state.
#[test]
fn seeds_that_found_something_find_it_no_more() {
    for seed in [2009, 810_979_880_207, 810_979_880_213] {
        // These seeds only reproduce without the commands that were added later.
        if let Err(failure) = replica_set_on(seed, false, |_| ()) {
            panic!("{failure}");
        }
    }
}

#[test]
fn power_is_lost_at_every_sync_of_a_run() {
    // All of them with random seeds; else a sample, whose odd step alternates between before and after a sync.
    let step = if std::env::var_os(seeds::RANDOM_VARIABLE).is_some() { 1 } else { 5 };
    let numbers = (0..syncs().unwrap()).step_by(step);
    let count = numbers.clone().count() as u64;
    let stats = all(numbers, every_sync);
    // RocksDB's threads can cause one sync more or less at the end of the run.
    assert!(stats.get("powers lost at a sync") * 20 >= count * 19, "{count}: {stats:?}");
    assert!(stats.get("copies installed") > 0);
}

#[test]
fn a_keystore_keeps_its_promises() {
    all(seeds::several(300), keystore);
}

/// A drive that ignores syncs violates every guarantee: each simulation must detect it.
#[test]
fn a_disk_that_lies_is_noticed() {
    let lying = |part: &'static str| move |disk: &SimDisk| disk.lie_about_syncs(part);
    for part in ["/raft", "/keyring", "/data"] {
        let found = (0..20).find_map(|seed| replica_set_on(seed, true, lying(part)).err());
        let failure = found.unwrap_or_else(|| panic!("nothing is noticed of lost syncs of {part}"));
        println!("{part}: {}", failure.what);
        assert!(!failure.trace.is_empty());
    }
    let found = (0..20).find_map(|seed| {
        let disk = SimDisk::new(16 << 20);
        disk.lie_about_syncs("/keyring");
        keystore_on(seed, disk).err()
    });
    println!("keystore: {}", found.expect("lost syncs of a keystore are noticed").what);
}
