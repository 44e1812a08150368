//! A time series with buckets is the one that a release without them stores.

use std::sync::Arc;

use bson::{DateTime, Document, doc};
use coffer_document::Direction;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    CollectionOptions, Command, CreateCollection, TimeSeries, UpdateDocuments, command::Action,
};
use coffer_testkit::seeded;
use rand::{Rng, RngExt, seq::IndexedRandom};

use super::*;
use crate::{
    engine::{
        evaluate::{Evaluator, Leading, evaluate},
        state::{Cancel, Changes, KeyScan, SharedIterator},
    },
    instance::{CollectionId, Key},
    raft_types::FEATURE,
    testing::{
        TestNode,
        commands::{
            build_all, code, create_database, create_indexes, delete, drop_indexes, find, index, insert,
            update,
        },
    },
};

/// Both have the time series `c` in the database `id`.
struct Twins {
    plain: TestNode,
    bucketed: TestNode,
    id: u64,
    /// The last time and `_id`.
    now: i64,
    _dir: tempfile::TempDir,
}

impl Twins {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [mut plain, mut bucketed] = [1, 2].map(|id| TestNode::open(dir.path(), id));
        // Release 0.1.0 has stored no buckets.
        plain.feature = 11;
        let [id, _] = [&mut plain, &mut bucketed].map(|node| node.run(create_database("d")).database_id);
        let series = TimeSeries { time_field: "at".into(), meta_field: "of".into(), ..TimeSeries::default() };
        let options = Some(CollectionOptions { time_series: Some(series), ..CollectionOptions::default() });
        let mut twins = Self { plain, bucketed, id, now: 0, _dir: dir };
        let creation = CreateCollection { database_id: id, name: "c".into(), options, ..Default::default() };
        twins.run(&Action::CreateCollection(creation));
        twins
    }

    fn run(&mut self, action: &Action) {
        let [expected, found] = [&mut self.plain, &mut self.bucketed].map(|node| node.run(action.clone()));
        assert!(code(&found) == 0 && found.resume_after.is_empty(), "{found:?}");
        assert_eq!(found, expected);
    }

    fn states(&self) -> [State; 2] {
        [&self.plain, &self.bucketed].map(|node| node.engine.databases().state(DatabaseId(self.id)).unwrap())
    }

    /// Measurements of `series` sensors. Their times lie up to `delay` back.
    fn insert(&mut self, random: &mut impl Rng, count: usize, series: i32, delay: i64) -> Action {
        let measurement = |_| {
            self.now += 1;
            let at = DateTime::from_millis((self.now - random.random_range(0..=delay)) / 3);
            let mut made = doc! {"_id": self.now, "at": at, "of": random.random_range(0..series)};
            made.insert("n", random.random_range(0..10));
            match random.random_range(0..100) {
                0 => made.insert("text", "large".repeat(300)),
                1 => made.insert("of", vec![1, 2]),
                2 => made.remove("of"),
                _ => None,
            };
            made
        };
        let measurements = Vec::from_iter((0..count).map(measurement));
        insert(self.id, "c", &measurements)
    }

    fn some_time(&self, random: &mut impl Rng) -> Document {
        let from = random.random_range(-20..=self.now / 3);
        doc! {"$gte": DateTime::from_millis(from), "$lt": DateTime::from_millis(from + random.random_range(0..60))}
    }

    fn some_write(&mut self, random: &mut impl Rng) -> Action {
        let series = *[1, 3, 80].choose(random).unwrap();
        let delay = *[0, 0, 30, 900].choose(random).unwrap();
        let of = doc! {"of": random.random_range(0..4)};
        match random.random_range(0..9) {
            0 => self.insert(random, 5, series, delay),
            1 => Action::Delete(delete(self.id, "c", of)),
            2 => Action::Delete(delete(self.id, "c", doc! {"at": self.some_time(random)})),
            3 => Action::Delete(delete(self.id, "c", doc! {"n": random.random_range(0..10)})),
            4 => {
                let renamed = update(self.id, "c", of, doc! {"$set": {"of": random.random_range(0..4)}});
                Action::Update(UpdateDocuments { multi: true, ..renamed })
            }
            _ => self.insert(random, 270, series, delay),
        }
    }
}

fn prefixes(state: &State) -> Vec<Vec<u8>> {
    let id = CollectionId(state.collection("c").unwrap().unwrap().id);
    let catalog = state.catalog().collection(id);
    catalog.indexes.iter().map(|index| Key::entries(index.id)).chain([Key::documents(id)]).collect()
}

/// The numbers of plain keys and of buckets.
fn stored(state: &State) -> (usize, usize) {
    let all = state.with_prefix(Key::DOCUMENTS).chain(state.with_prefix(Key::ENTRIES));
    let (buckets, plain): (Vec<_>, Vec<_>) = all.partition(|item| Key::is_bucket(&item.as_ref().unwrap().0));
    (plain.len(), buckets.len())
}

fn assert_alike([plain, bucketed]: &[State; 2], random: &mut impl Rng) {
    for prefix in prefixes(plain) {
        let all = |state: &State| Vec::from_iter(state.with_prefix(&prefix).map(Result::unwrap));
        let expected = all(plain);
        assert!(all(bucketed) == expected, "{prefix:?}");
        let mut probes = vec![prefix.clone()];
        probes.extend(expected.into_iter().flat_map(|(key, _)| [key.clone(), [key, vec![0]].concat()]));
        probes.push(Key::buckets(&prefix).start);
        for round in 0..40 {
            let direction = if random.random() { Direction::Forward } else { Direction::Backward };
            let start = random.random_range(0..probes.len());
            let near = &probes[start.saturating_sub(20)..probes.len().min(start + 300)];
            let range = probes[start].clone()..near.choose(random).unwrap().max(&probes[start]).clone();
            let shared = SharedIterator::new(bucketed, prefix.clone()..Key::after_prefix(&prefix), direction);
            let mut expected = plain.scan(range.clone(), direction, false);
            let mut found: KeyScan<'_> = match round % 2 {
                0 => bucketed.scan(range, direction, false),
                _ => bucketed.scan_with(shared, range),
            };
            while let Some(item) = expected.next() {
                assert!(found.next().unwrap().unwrap() == item.unwrap(), "{direction:?}");
                if random.random_ratio(1, 8) {
                    let target = near.choose(random).unwrap();
                    expected.seek(target);
                    if random.random() { found.seek(target) } else { found.move_to(target).unwrap() }
                }
            }
            assert!(found.next().is_none(), "{direction:?}");
            assert!(bucketed.get(&probes[start]).unwrap() == plain.get(&probes[start]).unwrap());
        }
    }
}

#[test]
fn keys_and_answers_are_those_without_buckets_after_any_writes() {
    let mut twins = Twins::new();
    let mut random = seeded();
    let mut most_buckets = 0;
    for step in 0..60 {
        // Writes go on while the default index is built again, and another one.
        match step {
            20 => twins.run(&drop_indexes(twins.id, "c", vec![index("of_1_at_1", None)])),
            25 => {
                let indexes = [doc! {"key": {"of": 1, "at": 1}}, doc! {"key": {"n": 1}}];
                twins.run(&create_indexes(twins.id, "c", &indexes));
            }
            30 => [&mut twins.plain, &mut twins.bucketed]
                .into_iter()
                .for_each(|node| drop(build_all(node, 500))),
            _ => {}
        }
        let write = twins.some_write(&mut random);
        twins.run(&write);
        assert_alike(&twins.states(), &mut random);
        most_buckets = most_buckets.max(stored(&twins.states()[1]).1);
        let at = twins.some_time(&mut random);
        let filters =
            [doc! {"at": &at}, doc! {"of": {"$in": [0, 2, 7]}, "at": at}, doc! {"n": 3, "of": {"$gte": 2}}];
        for (filter, order) in filters.into_iter().zip([1, -1, -1]) {
            let [expected, found] = [&twins.plain, &twins.bucketed].map(|node| {
                find(node, twins.id, "c", filter.clone(), |query| query.sort = Some(doc! {"at": order}))
            });
            assert!(found.unwrap() == expected.unwrap(), "{filter}");
        }
    }
    assert!(most_buckets > 100 && stored(&twins.states()[0]).1 == 0, "{most_buckets}");
    let report = twins.bucketed.engine.integrity().validate(DatabaseId(twins.id), "c", &Cancel::default());
    assert!(report.unwrap().unwrap().get_bool("valid").unwrap());
    twins.run(&Action::Delete(delete(twins.id, "c", doc! {"n": {"$lt": 5}})));
    twins.run(&Action::Delete(delete(twins.id, "c", doc! {})));
    assert_eq!(stored(&twins.states()[1]), (0, 0));
}

#[test]
fn a_write_sees_the_buckets_of_pending_ones() {
    let mut twins = Twins::new();
    let mut random = seeded();
    let mut states = twins.states();
    for _ in 0..25 {
        let action = Some(twins.some_write(&mut random));
        // An insert from a log of release 0.1.0 stores no buckets.
        let plain =
            if matches!(action, Some(Action::Insert(_))) { Evaluator::Members } else { Evaluator::Leader };
        for (state, evaluator) in states.iter_mut().zip([plain, Evaluator::Leader]) {
            let command = Command { feature: FEATURE, action: action.clone(), ..Command::default() };
            let effect = evaluate(state, &command, 0, evaluator, Leading::default()).unwrap();
            state.add(Arc::new(effect.changes));
        }
        assert_alike(&states, &mut random);
    }
    assert!(stored(&states[1]).1 > 0);
}

#[test]
fn measurements_in_order_fill_buckets_and_late_ones_rewrite_none() {
    let mut twins = Twins::new();
    let batch = |from: i64| {
        let made = |n: i64| doc! {"_id": n, "at": DateTime::from_millis(n % 900 / 3), "of": n % 3};
        Vec::from_iter((from..from + 300).map(made))
    };
    for from in [0, 300, 600] {
        twins.run(&insert(twins.id, "c", &batch(from)));
    }
    let buckets = |state: &State| {
        let entries = state.with_prefix(Key::ENTRIES).map(Result::unwrap);
        Vec::from_iter(entries.filter(|(key, _)| Key::is_bucket(key)))
    };
    let [_, before] = twins.states();
    let (plain, count) = stored(&before);
    assert!(plain + count < 3 * 900 / 8, "{plain} + {count}");
    twins.run(&insert(twins.id, "c", &batch(900)));
    let after = buckets(&twins.states()[1]);
    assert!(buckets(&before).iter().all(|bucket| after.contains(bucket)));
}

#[test]
fn a_corrupted_bucket_is_an_error_and_hides_no_key() {
    let mut twins = Twins::new();
    let write = twins.insert(&mut seeded(), 300, 1, 0);
    twins.run(&write);
    let [_, mut state] = twins.states();
    let mut keys = state.with_prefix(Key::DOCUMENTS).map(|item| item.unwrap().0);
    let bucket = keys.find(|key| Key::is_bucket(key)).unwrap();
    drop(keys);
    let mut changes = Changes::default();
    changes.put(bucket.clone(), "junk");
    state.add(Arc::new(changes));
    assert!(state.get(&Key::bound_of(&bucket)).is_err());
    let prefix = Key::prefix_of(&bucket);
    for direction in [Direction::Forward, Direction::Backward] {
        assert!(
            state
                .scan(prefix.to_vec()..Key::after_prefix(prefix), direction, false)
                .any(|item| item.is_err())
        );
    }
}
