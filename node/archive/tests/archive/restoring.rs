//! What is written can be restored, to any moment.

use coffer_archive::{LogPosition, Target};
use coffer_testkit::seeds;

use crate::set::{MARKER, Set};

#[test]
fn every_index_and_every_time_since_the_first_backup_is_restored() {
    let mut set = Set::with_backups(seeds::seed());
    let old = set.chain.clone();
    let position = set.position;
    set.new_chain(Some(&set.cmk()));
    set.back_up(0).unwrap();
    old.append(position, Vec::new(), set.now_ms).unwrap();
    set.write(5, 20);
    set.ship().unwrap();
    for index in 13..=set.index() {
        let time_ms = set.log[index as usize - 1].time_ms;
        set.assert_restores(Target::Index(index), index);
        set.assert_restores(Target::Time(time_ms), index);
        set.assert_restores(Target::Time(time_ms - 1), index - 1);
    }
    set.assert_restores(Target::Latest, set.index());
    let ranges = set.catalog().unwrap().ranges();
    assert_eq!(ranges.iter().map(|range| (range.from_index, range.to_index)).collect::<Vec<_>>(), [(12, 41)]);
}

#[test]
fn a_moment_outside_the_log_is_refused_with_those_inside() {
    let set = Set::with_backups(seeds::seed());
    for target in [Target::Index(11), Target::Index(37), Target::Time(set.now_ms + 1), Target::Backup(7)] {
        let error = set.restore(target).unwrap_err().to_string();
        assert!(error.contains("(log index 12 to 36)"), "{error}");
    }
}

#[test]
fn an_increment_stores_what_has_changed() {
    let mut set = Set::new(seeds::seed());
    // More than one pack.
    (0..10_000).for_each(|key| set.put(1, key, 2000));
    let full = set.back_up(0).unwrap();
    assert!(full.full && set.names("/packs/").len() == 2);
    (10_000..10_100).for_each(|key| set.put(1, key, 2000));
    set.put(1, 4000, 10);
    let increment = set.back_up(0).unwrap();
    assert!(!increment.full && increment.stored_bytes < full.stored_bytes / 20, "{increment:?}");
    let unchanged = set.back_up(0).unwrap();
    assert_eq!(unchanged.stored_bytes, 0);
    for backup in [full, increment, unchanged] {
        set.assert_restores(Target::Backup(backup.id), backup.log_index);
    }
}

#[test]
fn segments_of_two_leaders_may_overlap() {
    let mut set = Set::with_backups(seeds::seed());
    let before = set.position;
    for _ in 0..2 {
        set.position = before;
        set.write(5, 20);
        set.ship().unwrap();
    }
    set.assert_restores(Target::Latest, set.index());
    assert_eq!(set.problems(), [""; 0]);
}

#[test]
fn the_log_of_a_copy_is_not_mixed_in() {
    let mut set = Set::with_backups(seeds::seed());
    set.write(5, 20);
    set.position = LogPosition { hash: set.position.hash ^ 1, ..set.position };
    set.ship().unwrap();
    let error = set.restore(Target::Latest).unwrap_err().to_string();
    assert!(error.contains("two replica sets"), "{error}");
}

#[test]
fn no_name_key_or_value_is_readable() {
    let set = Set::with_backups(seeds::seed());
    for (name, bytes) in &set.memory.state().objects {
        let is_readable = coffer_testkit::search::contains(bytes, MARKER.as_bytes());
        assert!(!is_readable && !name.contains(MARKER), "{name}");
    }
}
