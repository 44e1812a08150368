//! Transactions on one leader: what they read, what they conflict with, and what their commits leave.

mod durability;

use std::collections::BTreeMap;

use bson::{Document, doc};
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    ChangeSearchIndexes, Command, CommandResult, DeleteDocuments, DropCollection, SearchIndexChange,
    SearchIndexDefinition, UpdateDocuments, command::Action,
};
use coffer_testkit::seeds;
use futures::FutureExt;
use openraft::EntryPayload;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    TestNode,
    commands::{
        build_all, bytes, create_database, create_indexes, delete, drop_database, find, insert, update,
        with_retry,
    },
    node::proposed,
};
use crate::{
    Cancel, ReadState, StorageError,
    raft_types::{FEATURE, Proposal, wire},
    sequencer::{Commit, Grouping, Request, Sequencer, Step, database_of},
    transaction::{Isolation, MAX_BYTES, Transaction},
};

/// A leader with the databases `a` and `b`. In each, `c` has the documents 1 and 2, and a unique index of `u`.
struct Leader {
    node: TestNode,
    a: u64,
    b: u64,
    sequencers: BTreeMap<DatabaseId, Sequencer>,
    commits: u64,
    /// The log time of commits.
    time_ms: i64,
}

/// Makes a write for a database.
type Write = fn(u64) -> Action;

fn command(action: Action) -> Command {
    Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() }
}

fn set(database: u64, id: i32, fields: Document) -> Action {
    Action::Update(update(database, "c", doc! {"_id": id}, doc! {"$set": fields}))
}

fn remove(database: u64, id: i32) -> Action {
    Action::Delete(delete(database, "c", doc! {"_id": id}))
}

fn code_of(error: &StorageError) -> i32 {
    error.document_error().unwrap_or_else(|| panic!("{error}")).code
}

impl Leader {
    fn new() -> (Self, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        (Self::on(TestNode::open(dir.path(), 1)), dir)
    }

    fn on(mut node: TestNode) -> Self {
        let blank = node.append(EntryPayload::Blank);
        node.engine.applier().apply(&blank).unwrap();
        let [a, b] = ["a", "b"].map(|name| {
            let id = node.run(create_database(name)).database_id;
            node.run(create_indexes(id, "c", &[doc! {"key": {"u": 1}, "name": "u", "unique": true}]));
            node.run(insert(id, "c", &[doc! {"_id": 1, "u": 1, "n": 0}, doc! {"_id": 2, "u": 2, "n": 0}]));
            id
        });
        Self { node, a, b, sequencers: BTreeMap::new(), commits: 0, time_ms: 0 }
    }

    fn begin(&self, isolation: Isolation) -> Transaction {
        Transaction::begin(self.node.engine.transactions(), isolation, None)
    }

    /// The result, or the code of a conflict or another error that ends the transaction.
    fn write(&self, transaction: &mut Transaction, action: Action) -> Result<CommandResult, i32> {
        let written = transaction
            .write(self.node.engine.transactions(), &command(action))
            .map_err(|error| code_of(&error))?;
        written.map_err(|_| ErrorCode::WriteConflict.number())
    }

    fn read(&self, transaction: &mut Transaction, database: &str, filter: Document) -> Vec<Document> {
        self.found(transaction.read(self.node.engine.transactions(), database).unwrap(), filter)
    }

    fn found(&self, state: ReadState, filter: Document) -> Vec<Document> {
        find(&self.node, state.database().0, "c", filter, |query| query.state = Some(state)).unwrap()
    }

    fn documents(&self, database: u64) -> Vec<Document> {
        find(&self.node, database, "c", doc! {}, |_| ()).unwrap()
    }

    /// Evaluates a plain write on the pending ones.
    fn step(&mut self, request: &Request) -> Step {
        let id = database_of(&request.commands[0]).unwrap();
        self.node.sequence(self.sequencers.entry(id).or_insert_with(|| Sequencer::new(id)), request)
    }

    fn request(&self, action: Action) -> Request {
        Request::new(self.node.term, vec![command(action)], Grouping::Alone)
    }

    fn propose(&mut self, mut transaction: Transaction) -> Result<Proposal, StorageError> {
        let engine = &self.node.engine;
        let term = self.node.term;
        let databases = transaction.prepare_commit(engine.transactions())?;
        for id in &databases {
            assert!(
                !self
                    .sequencers
                    .entry(*id)
                    .or_insert_with(|| Sequencer::new(*id))
                    .is_blocked(engine.transactions(), term)
            );
        }
        self.commits += 1;
        let header = with_retry(create_database(""), 7, self.commits, 0, self.time_ms);
        let commit =
            Commit { term, transaction, command: Command { feature: FEATURE, action: None, ..header } };
        let sequencers = self.sequencers.iter_mut().filter(|(id, _)| databases.contains(id));
        Ok(proposed(
            commit
                .sequence(engine.transactions(), &mut sequencers.map(|(_, one)| one).collect::<Vec<_>>())?,
        )
        .0)
    }

    fn apply(&mut self, proposal: Proposal) {
        let entry = self.node.append(EntryPayload::Normal(proposal));
        assert!(!self.node.engine.applier().apply(&entry).unwrap().is_blank());
    }

    fn commit(&mut self, transaction: Transaction) -> Result<(), i32> {
        let proposal = self.propose(transaction).map_err(|error| code_of(&error))?;
        self.apply(proposal);
        Ok(())
    }

    fn assert_valid(&self, database: u64, collection: &str) {
        let report = self
            .node
            .engine
            .integrity()
            .validate(DatabaseId(database), collection, &Cancel::default())
            .unwrap()
            .unwrap();
        assert!(report.get_bool("valid").unwrap(), "{report}");
    }
}

#[test]
fn a_transaction_reads_one_snapshot_of_all_databases_and_appears_at_once() {
    let (mut leader, _dir) = Leader::new();
    let a = leader.a;
    let b = leader.b;
    let mut transaction = leader.begin(Isolation::Snapshot);
    leader.node.run(set(b, 2, doc! {"n": 9}));
    leader.node.run(insert(a, "c", &[doc! {"_id": 3, "u": 3}]));
    assert_eq!(
        leader.read(&mut transaction, "b", doc! {"n": 0}).len(),
        2,
        "it was first read after the write"
    );
    leader.write(&mut transaction, insert(a, "c", &[doc! {"_id": 4, "u": 4}])).unwrap();
    leader.write(&mut transaction, set(b, 1, doc! {"n": 5})).unwrap();
    assert_eq!(leader.read(&mut transaction, "a", doc! {"u": {"$gt": 2}}), [doc! {"_id": 4, "u": 4}]);
    assert_eq!(leader.documents(a).len(), 3);

    let before = leader.node.engine.databases().read_snapshot(None);
    leader.commit(transaction).unwrap();
    assert_eq!(leader.documents(a)[2..], [doc! {"_id": 3, "u": 3}, doc! {"_id": 4, "u": 4}]);
    assert_eq!(leader.documents(b), [doc! {"_id": 1, "u": 1, "n": 5}, doc! {"_id": 2, "u": 2, "n": 9}]);
    leader.assert_valid(a, "c");
    let engine = &leader.node.engine;
    assert_eq!(leader.found(before.read(engine.databases(), "a").unwrap(), doc! {}).len(), 3);
    assert_eq!(engine.sessions().last_commit(&[7; 16]).unwrap(), Some(1));
    let index = before.index();
    drop(before);
    assert_eq!(
        engine
            .databases()
            .read_snapshot(Some(index))
            .read(engine.databases(), "a")
            .err()
            .map(|error| code_of(&error)),
        Some(239)
    );
}

#[test]
fn the_first_writer_of_a_document_or_a_unique_key_wins() {
    type Writes = fn(u64) -> Vec<Action>;
    let cases: [(Writes, Write, bool); 6] = [
        (|db| vec![set(db, 1, doc! {"n": 1})], |db| remove(db, 1), true),
        (|db| vec![set(db, 1, doc! {"n": 1})], |db| set(db, 2, doc! {"n": 1}), false),
        (|db| vec![set(db, 1, doc! {"n": 0})], |db| remove(db, 1), false),
        (|db| vec![set(db, 1, doc! {"u": 5})], |db| insert(db, "c", &[doc! {"_id": 3, "u": 5}]), true),
        (|db| vec![set(db, 1, doc! {"n": 1})], |db| set(db, 1, doc! {"u": 2}), true),
        (
            |db| vec![insert(db, "c", &[doc! {"_id": 3, "u": 5}]), remove(db, 3)],
            |db| set(db, 2, doc! {"u": 5}),
            true,
        ),
    ];
    for (number, (first, second, conflicts)) in cases.into_iter().enumerate() {
        for way in ["open", "committed", "plain"] {
            let (mut leader, _dir) = Leader::new();
            let mut winner = leader.begin(Isolation::Snapshot);
            let mut loser = leader.begin(Isolation::Snapshot);
            for action in first(leader.a) {
                match way {
                    "plain" => drop(leader.node.run(action)),
                    _ => drop(leader.write(&mut winner, action).unwrap()),
                }
            }
            let _open = match way {
                "committed" if winner.has_written() => leader.commit(winner).map(|()| None).unwrap(),
                _ => Some(winner),
            };
            let refused = leader.write(&mut loser, second(leader.a)).err();
            assert_eq!(refused, conflicts.then_some(ErrorCode::WriteConflict.number()), "{number}, {way}");
        }
    }
}

#[test]
fn a_write_that_was_pending_when_the_first_transaction_began_conflicts() {
    let (mut leader, _dir) = Leader::new();
    let (pending, _) = proposed(leader.step(&leader.request(set(leader.a, 1, doc! {"n": 1}))));
    let mut transaction = leader.begin(Isolation::Snapshot);
    let increment = || Action::Update(update(leader.a, "c", doc! {"_id": 1}, doc! {"$inc": {"n": 1}}));
    let first = increment();
    let again = increment();
    assert_eq!(leader.write(&mut transaction, first), Err(ErrorCode::WriteConflict.number()));
    let later = leader.step(&leader.request(remove(leader.a, 1)));
    assert!(matches!(later, Step::Locked(_)), "it keeps the lock for its next snapshot");
    leader.apply(pending);
    transaction.restart(leader.node.engine.transactions());
    leader.write(&mut transaction, again).unwrap();
    leader.commit(transaction).unwrap();
    assert_eq!(leader.documents(leader.a)[0].get_i32("n").unwrap(), 2);
}

#[test]
fn a_plain_write_waits_and_then_comes_before_later_transactions() {
    let (mut leader, _dir) = Leader::new();
    let mut transaction = leader.begin(Isolation::Snapshot);
    leader.write(&mut transaction, set(leader.a, 1, doc! {"n": 5})).unwrap();
    let request =
        leader.request(Action::Update(update(leader.a, "c", doc! {"_id": 1}, doc! {"$inc": {"n": 1}})));
    let Step::Locked(queued) = leader.step(&request) else { panic!("it doesn't wait") };
    let mut turn = Box::pin(queued.turn());
    assert!((&mut turn).now_or_never().is_none());
    leader.commit(transaction).unwrap();
    assert_eq!(
        leader.write(&mut leader.begin(Isolation::Snapshot), remove(leader.a, 1)),
        Err(ErrorCode::WriteConflict.number())
    );
    let (proposal, _) = proposed(leader.step(&Request { turn: turn.now_or_never(), ..request }));
    leader.apply(proposal);
    assert_eq!(leader.documents(leader.a)[0].get_i32("n").unwrap(), 6);
}

#[test]
fn only_serializable_transactions_fail_when_what_they_read_has_changed() {
    let cases: [(&str, Document, Write, bool); 7] = [
        ("b", doc! {"_id": 1}, |b| set(b, 1, doc! {"n": 1}), true),
        ("b", doc! {"_id": 1}, |b| set(b, 2, doc! {"n": 1}), false),
        ("b", doc! {"_id": 3}, |b| insert(b, "c", &[doc! {"_id": 3}]), true),
        ("b", doc! {"u": {"$gt": 5}}, |b| insert(b, "c", &[doc! {"_id": 3, "u": 6}]), true),
        ("b", doc! {"u": {"$gt": 5}}, |b| insert(b, "c", &[doc! {"_id": 3, "u": 4}]), false),
        (
            "b",
            doc! {"n": 7},
            |database_id| Action::DropCollection(DropCollection { database_id, name: "c".into() }),
            true,
        ),
        ("new", doc! {}, |new| insert(new, "c", &[doc! {"_id": 1}]), true),
    ];
    for (number, (database, filter, change, is_seen)) in cases.into_iter().enumerate() {
        for isolation in [Isolation::Snapshot, Isolation::Serializable] {
            let (mut leader, _dir) = Leader::new();
            let mut transaction = leader.begin(isolation);
            leader.read(&mut transaction, database, filter.clone());
            leader.write(&mut transaction, set(leader.a, 1, doc! {"n": 1})).unwrap();
            let id = leader.node.run(create_database(database)).database_id;
            leader.node.run(change(id));
            let fails = is_seen && isolation == Isolation::Serializable;
            assert_eq!(
                leader.commit(transaction).err(),
                fails.then_some(ErrorCode::WriteConflict.number()),
                "{number} {isolation:?}"
            );
        }
    }
}

#[test]
fn a_page_that_a_trial_has_found_conflicts_over_the_documents_that_it_passed() {
    let (mut leader, _dir) = Leader::new();
    leader.node.run(insert(
        leader.b,
        "c",
        &Vec::from_iter((3..50).map(|id| doc! {"_id": id, "u": id, "n": 1})),
    ));
    leader.node.run(create_indexes(leader.b, "c", &[doc! {"key": {"n": 1}, "name": "n"}]));
    build_all(&mut leader.node, 0);
    let mut transaction = leader.begin(Isolation::Serializable);
    let state = transaction.read(leader.node.engine.transactions(), "b").unwrap();
    let page = find(&leader.node, leader.b, "c", doc! {"n": 1}, |query| {
        (query.state, query.sort, query.limit) = (Some(state), Some(doc! {"u": 1}), 1);
    });
    assert_eq!(page.unwrap(), [doc! {"_id": 3, "u": 3, "n": 1}]);
    leader.write(&mut transaction, set(leader.a, 1, doc! {"n": 1})).unwrap();
    leader.node.run(set(leader.b, 1, doc! {"n": 1}));
    assert_eq!(leader.commit(transaction), Err(ErrorCode::WriteConflict.number()));
}

#[test]
fn the_first_array_or_shape_of_an_index_allows_no_write_skew() {
    let square = |side: f64| {
        doc! {"type": "Polygon", "coordinates": [[[0.0, 0.0], [side, 0.0], [side, side], [0.0, side], [0.0, 0.0]]]}
    };
    let point = doc! {"type": "Point", "coordinates": [0.5, 0.5]};
    for (key, filter, value) in [
        (doc! {"m": 1}, doc! {"m": {"$all": ["x", "y"]}}, bson::bson!(["x", "y"])),
        (doc! {"m": 1}, doc! {"m": {"$gt": 5, "$lt": 3}}, bson::bson!([1, 9])),
        (doc! {"m": -1, "n": 1}, doc! {"m": {"$gte": 4, "$lte": 6}}, bson::bson!([1, 9])),
        (doc! {"$**": 1}, doc! {"m": {"$gte": 4, "$lte": 6}}, bson::bson!([1, 9])),
        (doc! {"m": "2dsphere"}, doc! {"m": {"$geoIntersects": {"$geometry": point}}}, square(9.0).into()),
    ] {
        let (mut leader, _dir) = Leader::new();
        leader.node.run(Action::DropCollection(DropCollection { database_id: leader.a, name: "c".into() }));
        leader.node.run(create_indexes(leader.a, "c", &[doc! {"key": &key, "name": "m"}]));
        let both = [1, 2].map(|id| {
            let mut transaction = leader.begin(Isolation::Serializable);
            assert!(leader.read(&mut transaction, "a", filter.clone()).is_empty());
            leader.write(&mut transaction, insert(leader.a, "c", &[doc! {"_id": id, "m": &value}])).unwrap();
            transaction
        });
        assert_eq!(
            both.map(|one| leader.commit(one).err()),
            [None, Some(ErrorCode::WriteConflict.number())],
            "{key} {filter}"
        );
        assert_eq!(leader.read(&mut leader.begin(Isolation::Snapshot), "a", filter).len(), 1);
    }
}

#[test]
fn a_commit_waits_for_the_drop_of_one_of_its_databases_and_then_fails_as_a_whole() {
    let (mut leader, _dir) = Leader::new();
    let a = leader.a;
    let b = leader.b;
    let mut transaction = leader.begin(Isolation::Snapshot);
    [a, b]
        .into_iter()
        .for_each(|db| drop(leader.write(&mut transaction, set(db, 1, doc! {"n": 1})).unwrap()));
    let (pending, _) = proposed(leader.step(&leader.request(drop_database("b", b))));
    let sequencer = leader.sequencers.get_mut(&DatabaseId(b)).unwrap();
    assert!(sequencer.is_blocked(leader.node.engine.transactions(), leader.node.term));
    leader.apply(pending);
    assert_eq!(leader.commit(transaction), Err(ErrorCode::WriteConflict.number()));
    assert_eq!(leader.documents(a)[0].get_i32("n").unwrap(), 0);
}

#[test]
fn a_snapshot_from_before_a_drop_is_too_old_also_after_a_restart() {
    let (mut leader, dir) = Leader::new();
    let before = leader.node.engine.databases().published_index();
    let dropped = leader.node.run(drop_database("b", leader.b)).applied_index;
    leader.node.commit();
    leader.node.crash();
    let engine = TestNode::open(dir.path(), 1).engine;
    let read = |index, name| {
        engine
            .databases()
            .read_snapshot(Some(index))
            .read(engine.databases(), name)
            .err()
            .map(|error| code_of(&error))
    };
    assert_eq!([read(before, "b"), read(before, "a"), read(dropped, "b")], [Some(239), None, None]);
}

#[test]
fn a_long_index_scan_conflicts_only_over_the_documents_within_its_limit() {
    for (changed, fails) in [(143, true), (148, false)] {
        let (mut leader, _dir) = Leader::new();
        let documents: Vec<_> = (100..200).map(|id| doc! {"_id": id, "u": id}).collect();
        leader.node.run(insert(leader.b, "c", &documents));
        let mut transaction = leader.begin(Isolation::Serializable);
        let state = transaction.read(leader.node.engine.transactions(), "b").unwrap();
        let found = find(&leader.node, leader.b, "c", doc! {"u": {"$gte": 100}}, |query| {
            (query.state, query.limit) = (Some(state), 44);
        });
        assert_eq!(found.unwrap(), documents[..44]);
        leader.write(&mut transaction, set(leader.a, 1, doc! {"n": 1})).unwrap();
        leader.node.run(set(leader.b, changed, doc! {"n": 1}));
        assert_eq!(
            leader.commit(transaction).err(),
            fails.then_some(ErrorCode::WriteConflict.number()),
            "{changed}"
        );
    }
}

#[test]
fn a_commit_follows_the_catalog_or_fails() {
    let (mut leader, _dir) = Leader::new();
    let a = leader.a;
    let b = leader.b;
    let unique = |field: &str| [doc! {"key": {field: 1}, "name": field, "unique": true, "sparse": true}];
    let [mut creates, mut too_late, mut indexed, mut duplicate, mut dropped] =
        [(); 5].map(|()| leader.begin(Isolation::Snapshot));
    leader.write(&mut creates, create_indexes(a, "new", &unique("x"))).unwrap();
    let inserted = leader
        .write(&mut creates, insert(a, "new", &[doc! {"_id": 1, "x": [1, 2]}, doc! {"_id": 2, "x": 2}]));
    assert_eq!(inserted.unwrap().failures.len(), 1);
    assert_eq!(leader.write(&mut creates, create_indexes(a, "c", &unique("y"))), Err(263));
    leader.write(&mut too_late, insert(a, "new", &[doc! {"_id": 5}])).unwrap();
    leader.write(&mut indexed, set(a, 1, doc! {"z": 1})).unwrap();
    leader.write(&mut duplicate, set(a, 2, doc! {"z": 1})).unwrap();
    leader.write(&mut dropped, set(b, 1, doc! {"z": 1})).unwrap();

    // These take the ids that the new collection has in its transaction.
    leader.node.run(insert(a, "other", &[doc! {"_id": 1}]));
    leader.node.run(create_indexes(a, "c", &unique("z")));
    leader.node.run(drop_database("b", b));
    let results = [creates, too_late, indexed, duplicate, dropped].map(|one| leader.commit(one).err());
    assert_eq!(results, [None, Some(112), None, Some(112), Some(112)]);
    build_all(&mut leader.node, 10);
    ["c", "new", "other"].into_iter().for_each(|collection| leader.assert_valid(a, collection));
    assert_eq!(leader.node.run(insert(a, "new", &[doc! {"_id": 3, "x": 1}])).failures.len(), 1);
}

#[test]
fn only_what_remains_counts_towards_the_size() {
    let (leader, _dir) = Leader::new();
    let mut transaction = leader.begin(Isolation::Snapshot);
    let part = MAX_BYTES / 3;
    let large = |id, letter: &str| doc! {"_id": id, "u": id, "text": letter.repeat(part)};
    for letter in ["a", "b", "c", "d"] {
        leader.write(&mut transaction, set(leader.a, 1, large(1, letter))).unwrap();
    }
    assert_eq!(
        leader.write(&mut transaction, insert(leader.b, "c", &[large(3, "a"), large(4, "a")])),
        Err(388)
    );
}

/// Swapped unique keys and `_id`s that are deleted and inserted again need the order of statements, which is lost.
#[test]
fn a_commit_leaves_what_its_statements_would_as_plain_writes() {
    seeds::each(8, |seed| {
        let (mut leader, _dir) = Leader::new();
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        for _ in 0..10 {
            let mut transaction = leader.begin(Isolation::Snapshot);
            for _ in 0..12 {
                let id = rng.random_range(0..5);
                let u = rng.random_range(0..6);
                let kind = rng.random_range(0..8);
                let action = |db| match kind {
                    0..3 => insert(db, "c", &[doc! {"_id": id, "u": u}]),
                    3..5 => set(db, id, doc! {"u": u}),
                    5 => Action::Update(UpdateDocuments {
                        multi: true,
                        ..update(db, "c", doc! {}, doc! {"$inc": {"u": -1}})
                    }),
                    6 => Action::Delete(DeleteDocuments {
                        multi: true,
                        ..delete(db, "c", doc! {"u": {"$lt": 0}})
                    }),
                    _ => remove(db, id),
                };
                leader.write(&mut transaction, action(leader.a)).unwrap();
                leader.node.run(action(leader.b));
            }
            if transaction.has_written() {
                leader.commit(transaction).unwrap();
            }
            assert_eq!(leader.documents(leader.a), leader.documents(leader.b));
            leader.assert_valid(leader.a, "c");
        }
    });
}

#[test]
fn a_commit_beyond_the_limit_of_search_terms_is_no_conflict() {
    let (mut leader, _dir) = Leader::new();
    let index = SearchIndexDefinition {
        name: "default".to_owned(),
        r#type: "search".to_owned(),
        definition: bytes(&doc! { "mappings": { "dynamic": true } }),
    };
    leader.node.run(Action::ChangeSearchIndexes(ChangeSearchIndexes {
        database_id: leader.a,
        collection: "c".to_owned(),
        change: SearchIndexChange::Create.into(),
        indexes: vec![index],
        ..ChangeSearchIndexes::default()
    }));
    let mut transaction = leader.begin(Isolation::Snapshot);
    for id in 10..14 {
        let text = String::from_iter((0..80_000).map(|word| format!("d{id}w{word} ")));
        let document = doc! { "_id": id, "u": id, "text": text };
        leader.write(&mut transaction, insert(leader.a, "c", &[document])).unwrap();
    }
    assert_eq!(leader.commit(transaction), Err(ErrorCode::CannotBuildIndexKeys.number()));
}
