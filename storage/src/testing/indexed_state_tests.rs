//! Random commands on three members that apply them in different batches, restart, and receive copies: their final
//! states are equal, and every index equals one rebuilt from its documents.

use bson::{Bson, Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, ReturnDocument, UpdateDocuments, command::Action};
use coffer_testkit::seeds;
use openraft::EntryPayload;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;

use super::{
    TestNode,
    commands::{
        bytes, create_database, create_indexes, delete, drop_indexes, index, insert, stretch, update, window,
    },
    copies::send_copy,
};
use crate::{
    Cancel,
    raft_types::{Entry, wire},
    simulation::{commands::old_proposal, indexes::compare_indexes},
};

const SEEDS: u64 = 6;
const COMMANDS: usize = 250;

/// Specifications with the difficult properties of indexes: arrays, descending fields, uniqueness, sparseness and
/// filters.
fn specifications() -> Vec<Document> {
    [
        doc! {"key": {"a": 1}},
        doc! {"key": {"a": -1, "b.c": 1}},
        doc! {"key": {"b.c": 1}, "sparse": true},
        doc! {"key": {"u": 1}, "unique": true, "sparse": true},
        doc! {"key": {"a": 1, "u": -1}, "unique": true, "partialFilterExpression": {"a": {"$gt": 2}}},
        doc! {"key": {"b": 1}},
    ]
    .into_iter()
    .enumerate()
    .map(|(n, mut specification)| {
        specification.insert("name", format!("index{n}"));
        specification
    })
    .collect()
}

fn value(rng: &mut ChaCha8Rng) -> Bson {
    match rng.random_range(0..9) {
        0..4 => Bson::Int32(rng.random_range(0..5)),
        4 => Bson::Double(f64::from(rng.random_range(0..5))),
        5 => Bson::Null,
        6 => Bson::Array((0..rng.random_range(0..4)).map(|_| Bson::Int32(rng.random_range(0..5))).collect()),
        7 => "text".into(),
        _ => doc! {"c": rng.random_range(0..3)}.into(),
    }
}

fn document(rng: &mut ChaCha8Rng) -> Document {
    let mut document = doc! {"_id": rng.random_range(0..40)};
    for field in ["a", "b", "u"] {
        if rng.random_bool(0.7) {
            document.insert(field, value(rng));
        }
    }
    if rng.random_bool(0.3) {
        let elements: Vec<Bson> = (0..3).map(|_| doc! {"c": value(rng)}.into()).collect();
        document.insert("b", elements);
    }
    document
}

fn filter(rng: &mut ChaCha8Rng) -> Document {
    match rng.random_range(0..5) {
        0 => doc! {"_id": rng.random_range(0..40)},
        1 => doc! {"a": {"$gte": rng.random_range(0..5)}},
        2 => doc! {"b.c": {"$in": [value(rng), value(rng)]}},
        3 => doc! {"a": value(rng), "u": {"$lt": 3}},
        _ => doc! {},
    }
}

fn command(rng: &mut ChaCha8Rng, db: u64, node: &TestNode) -> Action {
    let specifications = specifications();
    match rng.random_range(0..20) {
        0..2 => create_indexes(db, "c", &[specifications.choose(rng).unwrap().clone()]),
        2 => drop_indexes(db, "c", vec![index(&format!("index{}", rng.random_range(0..6)), None)]),
        3..7 => match node.engine.catalogs().next_build_stretch() {
            Some(next) => Action::BuildIndex(stretch(next, rng.random_range(1..15))),
            None => create_indexes(db, "c", &[specifications.choose(rng).unwrap().clone()]),
        },
        7..12 => {
            let documents: Vec<_> = (0..rng.random_range(1..5)).map(|_| document(rng)).collect();
            insert(db, "c", &documents)
        }
        12..18 => {
            let field = *["a", "b", "u", "b.c", "x"].choose(rng).unwrap();
            let change = match rng.random_range(0..4) {
                0 => doc! {"$unset": {field: 1}},
                1 => doc! {"$inc": {field: 1}},
                _ => doc! {"$set": {field: value(rng)}},
            };
            let multi = rng.random_bool(0.4);
            let sort =
                if rng.random_bool(0.3) { bytes(&doc! {"a": 1, "b.c": -1}) } else { Default::default() };
            Action::Update(UpdateDocuments {
                multi,
                upsert: rng.random_bool(0.1),
                sort,
                return_document: ReturnDocument::After.into(),
                window: window(&[], rng.random_range(1..30)),
                ..update(db, "c", filter(rng), change)
            })
        }
        _ => {
            let mut delete = delete(db, "c", filter(rng));
            (delete.multi, delete.window) = (rng.random_bool(0.3), window(&[], rng.random_range(1..10)));
            Action::Delete(delete)
        }
    }
}

fn hashes(node: &TestNode, db: u64) -> Vec<crate::CollectionHash> {
    node.engine.integrity().state_hash(DatabaseId(db), None, &Cancel::default()).unwrap().collections
}

/// Applies the remaining entries of `log` to a member.
fn follow(node: &mut TestNode, log: &[Entry], count: usize) {
    let next = usize::try_from(node.engine.databases().applied().map_or(0, |id| id.index + 1)).unwrap();
    let entries: Vec<Entry> = log[next..].iter().take(count).cloned().collect();
    for entry in &entries {
        if node.log.last_log_id().is_none_or(|last| last.index < entry.log_id.index) {
            node.append_entry(entry.clone());
        }
    }
    node.log.sync().unwrap();
    for entry in &entries {
        node.engine.applier().apply(entry).unwrap();
    }
}

fn one_life(seed: u64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let dir = tempfile::tempdir().unwrap();
    let mut leader = TestNode::open(dir.path(), 1);
    let mut log = vec![leader.append(EntryPayload::Blank)];
    leader.engine.applier().apply(&log[0]).unwrap();
    let run = |leader: &mut TestNode, log: &mut Vec<Entry>, action: Action| {
        // Members evaluate the commands in logs of 0.1.0.
        let command = Command { format: wire::FORMAT, action: Some(action), ..Command::default() };
        let entry = leader.append(EntryPayload::Normal(old_proposal(&command)));
        log.push(entry.clone());
        leader.engine.applier().apply(&entry).unwrap().0
    };
    let db = run(&mut leader, &mut log, create_database("shop")).database_id;
    let mut restarted = TestNode::open(dir.path(), 2);
    for step in 0..COMMANDS {
        let action = command(&mut rng, db, &leader);
        run(&mut leader, &mut log, action);
        if rng.random_bool(0.2) {
            follow(&mut restarted, &log, rng.random_range(1..60));
        }
        if rng.random_bool(0.05) {
            if rng.random_bool(0.5) {
                restarted.engine.databases().checkpoint().unwrap();
            }
            restarted.commit();
            restarted.crash();
            restarted = TestNode::open(dir.path(), 2);
        }
        if step % 25 == 0 {
            compare_indexes(&leader.engine).unwrap();
        }
    }
    // The third member receives a copy and continues from there.
    let received = TestNode::open(dir.path(), 3);
    send_copy(&leader, &received);
    for _ in 0..40 {
        let action = command(&mut rng, db, &leader);
        run(&mut leader, &mut log, action);
    }
    follow(&mut restarted, &log, usize::MAX);
    let next = usize::try_from(received.engine.databases().applied().unwrap().index + 1).unwrap();
    log[next..].iter().for_each(|entry| drop(received.engine.applier().apply(entry).unwrap()));
    for node in [&leader, &restarted, &received] {
        compare_indexes(&node.engine).unwrap();
        assert_eq!(hashes(node, db), hashes(&leader, db));
    }
}

#[test]
fn members_have_the_same_indexes_and_a_rebuild_gives_no_others() {
    seeds::each(SEEDS, one_life);
}

/// A different index changes the hash of its collection, even if the documents are equal.
#[test]
fn a_missing_entry_shows_in_the_hash() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(EntryPayload::Blank);
    let db = node.run(create_database("shop")).database_id;
    node.run(create_indexes(db, "c", &[doc! {"key": {"a": 1}, "name": "a"}]));
    node.run(insert(db, "c", &[doc! {"_id": 1, "a": 1}]));
    let before = hashes(&node, db);
    let instance = node.engine.databases().instance(DatabaseId(db)).unwrap();
    let (entry, _) = instance.with_prefix(b"i").next().unwrap().unwrap();
    let mut batch = crate::instance::Changes::default();
    batch.delete(entry);
    instance.write(&batch, &node.next_id()).unwrap();
    instance.publish();
    assert_ne!(hashes(&node, db), before);
    assert!(compare_indexes(&node.engine).is_err());
}
