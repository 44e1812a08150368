//! A changed, cut, exchanged or missing object is named, and never gives wrong data.

use bytes::Bytes;
use coffer_archive::Target;
use coffer_archive::store::Failure;
use coffer_proto::internal::v1::ArchivedSection;
use coffer_testkit::seeds;

use crate::set::Set;

const KINDS: [&str; 6] = ["/chain.", "/keys/", "/packs/", "/lists/", "/backups/", "/log/"];

/// Returns what a check reports while the object has other content.
fn with_content(set: &Set, name: &str, content: Option<Bytes>) -> Vec<String> {
    let original = set.memory.state().objects.remove(name).unwrap();
    set.memory.state().objects.extend(content.map(|content| (name.to_owned(), content)));
    if let Ok((index, data)) = set.restore(Target::Index(set.index())) {
        assert!(index == set.index() && data == set.data_at(index), "wrong data with a changed {name}");
    }
    let problems = set.problems();
    set.memory.state().objects.insert(name.to_owned(), original);
    problems
}

#[track_caller]
fn assert_named(set: &Set, name: &str, content: Option<Bytes>) {
    let problems = with_content(set, name, content);
    assert!(problems.iter().any(|problem| problem.contains(name)), "{name} is not in {problems:?}");
}

fn content(set: &Set, name: &str) -> Bytes {
    set.memory.state().objects[name].clone()
}

#[test]
fn every_flipped_byte_of_every_kind_of_object_is_named() {
    let seed = seeds::seed();
    let set = Set::with_backups(seed);
    for kind in KINDS {
        let name = set.names(kind).pop().unwrap();
        let original = content(&set, &name);
        for at in 0..original.len() {
            let mut flipped = original.to_vec();
            flipped[at] ^= 1 << ((seed % 8 + at as u64) % 8);
            assert_named(&set, &name, Some(flipped.into()));
        }
    }
    assert_eq!(set.problems(), [""; 0]);
}

#[test]
fn a_cut_extended_or_exchanged_object_is_found() {
    let set = Set::with_backups(seeds::seed());
    for kind in KINDS {
        let names = set.names(kind);
        let name = &names[0];
        let original = content(&set, &names[0]);
        for length in [0, 10, 62, original.len() / 2, original.len() - 1] {
            assert_named(&set, name, Some(original.slice(..length)));
        }
        assert_named(&set, name, Some([&original[..], &[0; 40]].concat().into()));
        for other in &names[1..] {
            // In the place of another database's object, it asks for a key that is then named as missing.
            assert!(
                !with_content(&set, name, Some(content(&set, other))).is_empty(),
                "{other} passes for {name}"
            );
        }
    }
}

#[test]
fn a_missing_object_is_named() {
    let set = Set::with_backups(seeds::seed());
    for name in KINDS[..4].iter().flat_map(|kind| set.names(kind)) {
        assert_named(&set, &name, None);
    }
}

#[test]
fn a_hole_in_the_log_is_not_taken_for_its_end() {
    let mut set = Set::with_backups(seeds::seed());
    set.write(5, 20);
    set.ship().unwrap();
    let hole = set.names("/log/")[2].clone();
    assert!(with_content(&set, &hole, None)[0].contains("follows a segment that is missing"));
    set.memory.state().objects.remove(&hole);
    let error = set.restore(Target::Latest).unwrap_err().to_string();
    assert!(error.contains("use --at 24"), "{error}");
    set.assert_restores(Target::Index(24), 24);
}

#[test]
fn no_increment_is_built_on_a_lost_pack() {
    let mut set = Set::with_backups(seeds::seed());
    set.back_up(0).unwrap();
    set.memory.state().objects.retain(|name, _| !name.contains("/packs/"));
    let error = set.back_up(0).unwrap_err().to_string();
    assert!(error.contains("/packs/") && error.ends_with("is missing"), "{error}");
}

#[test]
fn a_chain_that_cannot_be_read_hinders_only_what_it_may_hold() {
    let mut set = Set::with_backups(seeds::seed());
    let old = set.chain.place().name("");
    set.new_chain(Some(&set.cmk()));
    set.back_up(0).unwrap();
    set.write(5, 20);
    set.ship().unwrap();
    let denied = Failure::lasting("AccessDenied");
    for failure in [Failure { archived: true, ..denied.clone() }, denied] {
        for part in ["", "backups/"] {
            set.memory.state().unreadable = Some((format!("{old}{part}"), failure.clone()));
            let catalog = set.catalog().unwrap();
            assert_eq!(catalog.backups().count(), 1);
            assert_eq!(
                (catalog.archived.len(), catalog.problems.is_empty()),
                (failure.archived.into(), failure.archived)
            );
            set.assert_restores(Target::Latest, set.index());
            assert!(set.restore(Target::Index(20)).unwrap_err().to_string().contains(&old));
        }
        set.memory.state().unreadable = Some((set.chain.place().name(""), failure));
        let error = set.restore(Target::Latest).unwrap_err().to_string();
        assert!(error.contains("use --at 36"), "{error}");
    }
    set.memory.state().unreadable = Some((old, Failure { transient: true, ..Failure::lasting("slow down") }));
    assert!(set.catalog().is_err(), "an outage is not a property of one chain");
}

#[test]
fn neither_an_added_head_nor_a_lost_marker_takes_a_chain_away() {
    let set = Set::with_backups(seeds::seed());
    set.memory.state().objects.remove("store.json").unwrap();
    let mut foreign = set.cmks.clone();
    foreign.accepted = vec![set.kms.create(set.cmk().region(), false).unwrap()];
    set.chain.rewrap(&foreign, &foreign.accepted[0]).unwrap();
    set.assert_restores(Target::Latest, set.index());
    set.memory.state().objects.insert(set.chain.place().head_name(2), Bytes::from_static(b"junk"));
    set.assert_restores(Target::Index(set.index()), set.index());
    assert!(set.problems()[0].contains("chain.2.json"));
}

#[test]
fn a_database_that_only_a_later_transaction_has_written_is_verified_too() {
    let mut set = Set::with_backups(1);
    let earlier = set.names("log/");
    for database_id in [1, 2] {
        set.put(0, 0, 0);
        let section = ArchivedSection { database_id, length: 0, entry: vec![7; 99].into() };
        set.log.last_mut().unwrap().sections.push(section);
    }
    set.ship().unwrap();
    let name = set.names("log/").into_iter().find(|name| !earlier.contains(name)).unwrap();
    // The last block is that of the highest database.
    let mut changed = content(&set, &name).to_vec();
    *changed.last_mut().unwrap() ^= 1;
    assert_named(&set, &name, Some(changed.into()));
}
