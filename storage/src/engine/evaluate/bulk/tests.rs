//! Documents that are written together have the results and effects that they have one by one.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bson::{DateTime, Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    CollectionOptions, Command, CreateCollection, DocumentFailure, InsertDocuments, TimeSeries,
    command::Action,
};
use coffer_testkit::seeded;
use rand::RngExt;

use super::*;
use crate::{
    engine::{
        evaluate::{Evaluator, Leading, evaluate},
        state::State,
    },
    instance::{CollectionId, IndexId},
    raft_types::FEATURE,
    testing::{
        TestNode,
        commands::{build_all, code, create_database, create_indexes, insert, stretch},
    },
};

const COLLECTIONS: [&str; 4] = ["plain", "unique", "clustered", "series"];
const BATCH: i64 = 300;

fn prepare(node: &mut TestNode) -> u64 {
    let database_id = node.run(create_database("d")).database_id;
    let series = TimeSeries { time_field: "at".into(), meta_field: "of".into(), ..TimeSeries::default() };
    for name in COLLECTIONS {
        let options = Some(CollectionOptions {
            clustered_index: (name == "clustered").then(|| "_id_".into()),
            time_series: (name == "series").then(|| series.clone()),
            ..CollectionOptions::default()
        });
        node.run(Action::CreateCollection(CreateCollection {
            database_id,
            name: name.into(),
            options,
            ..Default::default()
        }));
    }
    node.run(create_indexes(database_id, "unique", &indexes()));
    build_all(node, 100);
    database_id
}

fn indexes() -> [Document; 2] {
    [doc! {"key": {"n": 1}, "unique": true}, doc! {"key": {"of.a": -1, "n": 1}}]
}

/// Its keys lie between those of other rounds.
fn batch(round: i64) -> Vec<Document> {
    let document = |place: i64| {
        let id = place * 7 % BATCH * 100 + round;
        doc! {"_id": id, "at": DateTime::from_millis(round), "of": {"a": place % 3, "b": 1}, "n": id as f64 / 2.0}
    };
    (0..BATCH).map(document).collect()
}

fn state(node: &TestNode, database: u64) -> State {
    node.engine.databases().state(DatabaseId(database)).unwrap()
}

#[test]
fn an_insert_equals_its_documents_one_by_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut random = seeded();
    let [mut alone, mut together] = [1, 2].map(|id| TestNode::open(dir.path(), id));
    let [db, _] = [&mut alone, &mut together].map(prepare);
    // Some documents of each round get these fields. Beside them: the collections that can't take the round whole.
    let oddities: [(Document, &[&str]); 10] = [
        (doc! {}, &[]),
        (doc! {"_id": 1}, &["plain", "unique", "clustered"]),
        (doc! {"_id": 700}, &["plain", "unique", "clustered"]),
        (doc! {"n": 1.5}, &["unique"]),
        (doc! {"n": 350}, &["unique"]),
        (doc! {"n": [-1, -2]}, &[]),
        (doc! {"n": [-3], "of": {"a": [1]}}, &["unique"]),
        (doc! {"of": {"b": 1, "a": 2}}, &[]),
        (doc! {"n": "long".repeat(5000)}, &[]),
        (doc! {"at": "noon"}, &["series"]),
    ];
    for (round, (oddity, refusing)) in (0..).zip(oddities) {
        let mut documents = batch(round);
        for _ in 0..if refusing.is_empty() { 1 } else { 40 } {
            documents[random.random_range(1..BATCH as usize)].extend(oddity.clone());
        }
        for name in COLLECTIONS {
            let Action::Insert(action) = insert(db, name, &documents) else { unreachable!() };
            let before = state(&together, db);
            let record = before.collection(name).unwrap().unwrap();
            let catalog = before.catalog().collection(CollectionId(record.id));
            let bulk = for_insert(
                &Evaluation::new(&before, &Command::default()),
                &record,
                &catalog,
                &action.documents,
            )
            .unwrap();
            assert_eq!(bulk.documents < documents.len(), refusing.contains(&name), "{round} {name}");

            let result = together.run(Action::Insert(InsertDocuments { ordered: false, ..action }));
            let one_by_one = (0..).zip(documents.chunks(1)).filter_map(|(index, one)| {
                Some(DocumentFailure { index, ..alone.run(insert(db, name, one)).failures.pop()? })
            });
            assert!(result.failures == one_by_one.collect::<Vec<_>>(), "{round} {name}");
            assert_eq!(result.inserted as usize + result.failures.len(), documents.len());
        }
    }
    // One by one, so that buckets show their keys.
    let documents = (0..20).map(|id| Key::documents(CollectionId(id))).collect();
    let entries = (0..20).map(|id| Key::entries(IndexId(id))).collect();
    let others = [Key::SEQUENCES, Key::COLLECTIONS, Key::OPTIONS, Key::INDEXES];
    for prefix in others.into_iter().map(|kind| vec![kind.to_vec()]).chain([documents, entries]) {
        let [expected, found] = [&alone, &together].map(|node| {
            let state = state(node, db);
            Vec::from_iter(prefix.iter().flat_map(|prefix| state.with_prefix(prefix)).map(Result::unwrap))
        });
        assert!(!expected.is_empty() && found == expected, "{prefix:?}");
    }
}

#[test]
fn the_steps_of_a_build_equal_those_of_members() {
    for (last, expected) in [(doc! {"n": [-1, -2]}, 0), (doc! {"n": 0}, 11000), (doc! {"n": 0.5}, 11000)] {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::open(dir.path(), 1);
        let db = prepare(&mut node);
        let mut documents = [batch(0), batch(1)].concat();
        documents.last_mut().unwrap().extend(last);
        node.run(insert(db, "plain", &documents));
        node.run(create_indexes(db, "plain", &indexes()));
        // These have their entries before the build reaches them.
        node.run(insert(db, "plain", &batch(2)));
        let mut ended_with = None;
        while let Some(step) = node.engine.catalogs().next_build_stretch() {
            let action = Action::BuildIndex(stretch(step, BATCH as u32));
            let command = Command { feature: FEATURE, action: Some(action.clone()), ..Command::default() };
            let [leader, members] = [Evaluator::Leader, Evaluator::Members]
                .map(|who| evaluate(&state(&node, db), &command, 0, who, Leading::default()).unwrap());
            assert!(leader.result == members.result && leader.changes.keys().eq(members.changes.keys()));
            ended_with = Some(code(&node.run(action)));
        }
        assert_eq!(ended_with, Some(expected));
    }
}

#[test]
fn nothing_counts_behind_a_part_that_stops_early() {
    for count in [0, 1, MIN_DOCUMENTS, 2 * MIN_DOCUMENTS + 1, 20 * MIN_DOCUMENTS - 1] {
        for stop in [0, count / 3, count / 2, count * 3 / 4, count] {
            let all = in_parts(count, 0, |places, _| Part {
                documents: places.take_while(|place| *place != stop).count(),
                ..Part::default()
            });
            assert_eq!(all.documents, stop, "of {count}");
        }
    }
}

#[test]
fn threads_get_no_more_documents_than_fit() {
    let computed = AtomicUsize::new(0);
    let all = in_parts(10_000, 100_000, |places, room| {
        let documents = places.len().min(room / 100);
        computed.fetch_add(documents, Relaxed);
        Part { documents, room: room - documents * 100, ..Part::default() }
    });
    assert!((800..=1000).contains(&all.documents));
    assert!(computed.into_inner() <= all.documents + SAMPLE);
}
