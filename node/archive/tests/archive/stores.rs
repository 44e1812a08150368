//! Whatever a store does, what was reported as stored can be restored, and nothing else pretends to be complete.

use std::assert_matches;
use std::sync::Arc;

use bytes::Bytes;
use coffer_archive::store::{Directory, Store};
use coffer_archive::{ArchiveError, Target};
use coffer_testkit::seeds;

use crate::set::Set;

fn assert_all_restore(set: &Set) {
    set.memory.heal();
    assert_eq!(set.problems(), [""; 0]);
    for (_, backup) in set.catalog().unwrap().backups() {
        set.assert_restores(Target::Backup(backup.id), backup.log_index);
    }
    set.assert_restores(Target::Index(set.position.next - 1), set.position.next - 1);
}

#[test]
fn a_store_that_loses_delays_repeats_and_lists_late() {
    seeds::each(20, |seed| {
        let mut set = Set::with_backups(seed);
        set.memory.state().faults = 0.15;
        let mut promised = Vec::new();
        for _ in 0..12 {
            set.write(10, 20);
            drop(set.ship());
            promised.extend(set.back_up(0));
        }
        assert_all_restore(&set);
        for backup in promised {
            set.assert_restores(Target::Backup(backup.id), backup.log_index);
        }
    });
}

#[test]
fn a_writer_that_dies_at_any_call_leaves_no_broken_backup() {
    let seed = seeds::seed();
    for calls in 0.. {
        let mut set = Set::with_backups(seed);
        set.write(10, 20);
        set.memory.state().calls_left = calls;
        let is_done = set.ship().and_then(|()| set.back_up(0)).is_ok();
        assert_all_restore(&set);
        set.ship().and_then(|()| set.back_up(0)).unwrap();
        set.assert_restores(Target::Latest, set.index());
        if is_done {
            return assert!(calls > 10);
        }
    }
}

#[test]
fn a_full_store_says_so_and_keeps_what_it_has() {
    let mut set = Set::with_backups(seeds::seed());
    let used: usize = set.memory.state().objects.values().map(Bytes::len).sum();
    set.memory.state().capacity = used + 1000;
    set.write(10, 1000);
    for error in [set.ship().unwrap_err(), set.back_up(0).unwrap_err()] {
        assert!(error.to_string().ends_with("no space left"), "{error}");
    }
    assert_all_restore(&set);
}

#[test]
fn a_directory_never_replaces_an_object() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::new(Arc::new(Directory::new(folder.path().to_owned())));
    store.mark().unwrap();
    for _ in 0..2 {
        store.put("a/b", Bytes::from_static(b"one"), None).unwrap();
    }
    assert_matches!(store.put("a/b", Bytes::from_static(b"two"), None), Err(ArchiveError::Exists(_)));
    assert_eq!(store.require("a/b").unwrap(), "one");
    assert_eq!(store.delete_all("a/").unwrap(), 1);
    assert_eq!(store.list("").unwrap().len(), 1);
}

#[test]
fn a_share_that_is_not_mounted_is_not_an_empty_store() {
    let folder = tempfile::tempdir().unwrap();
    let store = Store::new(Arc::new(Directory::new(folder.path().to_owned())));
    for result in [store.put("a", Bytes::new(), None), store.get("a").map(drop), store.list("").map(drop)] {
        assert!(result.unwrap_err().to_string().contains("mounted"));
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}
