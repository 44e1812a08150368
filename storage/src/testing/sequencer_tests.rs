//! The leader's evaluation on pending effects, and what it proposes.

mod times;
mod windows;

use std::assert_matches;

use bson::{Document, doc};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, CommandResult, DeleteDocuments, UpdateDocuments, command::Action};
use coffer_testkit::seeds;
use openraft::EntryPayload;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    TestNode,
    commands::{bytes, code, count, create_database, create_indexes, delete, find, insert, update, window},
    grouping_tests::{self, prepare, stored},
    node::proposed,
};
use crate::Feature;
use crate::{
    StorageError, contain_panic,
    engine::{Committed, FindQuery},
    raft_types::{Entry, FEATURE, Proposal, wire},
    sequencer::{Grouping, Request, Sequencer, Step, database_of},
};

/// A member with one database, which leads.
struct Leader {
    node: TestNode,
    db: u64,
    sequencer: Sequencer,
    _dir: tempfile::TempDir,
}

impl Leader {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::open(dir.path(), 1);
        node.append(EntryPayload::Blank);
        let db = node.run(create_database("shop")).database_id;
        Self { node, db, sequencer: Sequencer::new(DatabaseId(db)), _dir: dir }
    }

    fn request(&self, actions: impl IntoIterator<Item = Action>, grouping: Grouping) -> Request {
        let command = |action| Command {
            format: wire::FORMAT,
            feature: FEATURE,
            action: Some(action),
            ..Command::default()
        };
        Request::new(self.node.term, actions.into_iter().map(command).collect(), grouping)
    }

    fn step(&mut self, actions: impl IntoIterator<Item = Action>, grouping: Grouping) -> Step {
        let request = self.request(actions, grouping);
        self.node.sequence(&mut self.sequencer, &request)
    }

    /// Evaluates a command, and returns its proposal and its result.
    fn evaluate(&mut self, action: Action) -> (Proposal, CommandResult) {
        let (proposal, mut results) = proposed(self.step([action], Grouping::Alone));
        (proposal, results.pop().unwrap())
    }

    fn append(&mut self, proposal: Proposal) -> Entry {
        self.node.append(EntryPayload::Normal(proposal))
    }

    fn commit(&mut self, proposal: Proposal) -> CommandResult {
        let entry = self.append(proposal);
        self.node.engine.applier().apply(&entry).unwrap().0
    }

    fn increment(&self, filter: Document) -> Action {
        Action::Update(update(self.db, "c", filter, doc! {"$inc": {"n": 1}}))
    }

    fn documents(&self) -> Vec<Document> {
        find(&self.node, self.db, "c", doc! {}, |_| ()).unwrap()
    }
}

/// Searches through indexes and documents, in both directions, which meet pending changes.
fn search(rng: &mut ChaCha8Rng, db: u64, step: u64) -> Action {
    let collection = ["plain", "indexed", "unique"][rng.random_range(0..3)];
    let filter = doc! {"n": {"$gte": step as i64 / 8 - rng.random_range(0..4)}};
    let sort = [doc! {}, doc! {"n": 1}, doc! {"n": -1}, doc! {"$natural": -1}];
    let sort = bytes(&sort[rng.random_range(0..4)]);
    let multi = rng.random_ratio(1, 4);
    match rng.random_range(0..3) {
        0 => Action::Delete(DeleteDocuments {
            sort,
            multi,
            return_document: true,
            ..delete(db, collection, filter)
        }),
        _ => {
            let change = doc! {"$inc": {"n": rng.random_range(-1..2)}, "$push": {"steps": step as i64}};
            Action::Update(UpdateDocuments { sort, multi, ..update(db, collection, filter, change) })
        }
    }
}

#[test]
fn effects_on_pending_effects_equal_commands_that_members_evaluate() {
    seeds::each(3, |seed| {
        let dir = tempfile::tempdir().unwrap();
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let [mut old, mut new] = [1, 2].map(|id| TestNode::open(dir.path(), id));
        let [databases, _] = [&mut old, &mut new].map(|node| {
            node.append(EntryPayload::Blank);
            let databases = prepare(node);
            for (db, feature) in databases.into_iter().zip([FEATURE - (seed % 2) as u32, FEATURE]) {
                let action = Some(create_indexes(db, "plain", &[]));
                node.run_command(Command { format: wire::FORMAT, feature, action, ..Command::default() });
            }
            databases
        });
        let mut sequencers = databases.map(|id| Sequencer::new(DatabaseId(id)));
        let mut pending: Vec<(Committed, (Option<CommandResult>, CommandResult))> = Vec::new();
        let apply = |node: &TestNode, entries: Vec<(Committed, (Option<CommandResult>, CommandResult))>| {
            let applied = node.engine.applier().apply_all(entries, |(evaluated, expected), applied| {
                let result = evaluated.map_or(applied.0.clone(), |result| match result.replayed {
                    true => result,
                    false => CommandResult { applied_index: applied.0.applied_index, ..result },
                });
                assert!(result == expected, "entry {}", applied.0.applied_index);
            });
            applied.unwrap();
        };
        for step in 0..600 {
            let mut command = grouping_tests::command(&mut rng, databases, step);
            if rng.random_ratio(1, 3) {
                command.action = Some(search(&mut rng, databases[0], step));
            }
            // One part at a time, as calls send them.
            command.retry.iter_mut().for_each(|retry| retry.part = 0);
            command.chained = false;
            let expected =
                old.run_command(Command { feature: Feature::Effects.since() - 1, ..command.clone() });
            let sequencer = &mut sequencers[usize::from(database_of(&command).unwrap().0 != databases[0])];
            let request = Request::new(new.term, vec![command], Grouping::Pipelined);
            if sequencer.is_blocked(new.engine.transactions(), request.term) {
                apply(&new, std::mem::take(&mut pending));
            }
            let mut next = new.sequence(sequencer, &request);
            if matches!(next, Step::Again) {
                assert!(
                    sequencer.is_blocked(new.engine.transactions(), request.term),
                    "a retry waits for its first try"
                );
                apply(&new, std::mem::take(&mut pending));
                assert!(!sequencer.is_blocked(new.engine.transactions(), request.term));
                next = new.sequence(sequencer, &request);
            }
            let (proposal, mut results) = proposed(next);
            assert_matches!(proposal.decode().unwrap().action, Some(Action::Effects(_)));
            pending.push((
                Committed::new(&new.append(EntryPayload::Normal(proposal))),
                (results.pop(), expected),
            ));
            if rng.random_ratio(1, 8) {
                let some = rng.random_range(0..=pending.len());
                apply(&new, pending.drain(..some).collect());
            }
        }
        apply(&new, pending);
        for db in databases {
            assert!(stored(&old, db, b"") == stored(&new, db, b""));
        }
    });
}

#[test]
fn what_follows_a_refused_proposal_is_blank_and_later_writes_see_neither() {
    let mut leader = Leader::new();
    let (first, _) = leader.evaluate(insert(leader.db, "c", &[doc! {"_id": 1, "n": 0}]));
    let (refused, _) = leader.evaluate(leader.increment(doc! {"_id": 1}));
    let (orphan, result) = leader.evaluate(leader.increment(doc! {"n": 1}));
    assert_eq!(result.modified, 1);
    let first = leader.append(first);
    drop(refused);
    let orphan = leader.append(orphan);
    let (later, result) = leader.evaluate(leader.increment(doc! {"n": 0}));
    assert_eq!(result.modified, 1, "the first is still pending");
    assert!(!leader.node.engine.applier().apply(&first).unwrap().is_blank());
    assert!(leader.node.engine.applier().apply(&orphan).unwrap().is_blank());
    leader.commit(later);
    assert_eq!(leader.documents(), [doc! {"_id": 1, "n": 1}]);
}

#[test]
fn a_new_term_forgets_pending_effects_and_refuses_requests_of_the_old_one() {
    let mut leader = Leader::new();
    let _pending = leader.evaluate(insert(leader.db, "c", &[doc! {"_id": 1}]));
    let late = leader.request([leader.increment(doc! {})], Grouping::Alone);
    leader.node.term += 1;
    assert_eq!(leader.evaluate(insert(leader.db, "c", &[doc! {"_id": 1}])).1.inserted, 1);
    assert!(matches!(leader.node.sequence(&mut leader.sequencer, &late), Step::TermEnded));
}

#[test]
fn writes_wait_behind_a_change_of_the_catalog() {
    let mut leader = Leader::new();
    let (barrier, _) =
        leader.evaluate(create_indexes(leader.db, "c", &[doc! {"key": {"n": 1}, "unique": true}]));
    let twins =
        leader.request([insert(leader.db, "c", &[doc! {"_id": 1}, doc! {"_id": 2}])], Grouping::Alone);
    assert!(leader.sequencer.is_blocked(leader.node.engine.transactions(), twins.term));
    leader.commit(barrier);
    let (_, results) = proposed(leader.node.sequence(&mut leader.sequencer, &twins));
    assert_eq!((results[0].inserted, results[0].failures.len()), (1, 1));
}

#[test]
fn a_long_search_needs_one_entry_and_changes_only_what_still_matches() {
    let mut leader = Leader::new();
    let documents: Vec<_> =
        (0..100).map(|id| doc! {"_id": id, "n": 0, "wanted": id == 50 || id == 90}).collect();
    leader.node.run(insert(leader.db, "c", &documents));
    let Action::Update(action) = leader.increment(doc! {"wanted": true}) else { unreachable!() };
    let mut step =
        leader.step([Action::Update(UpdateDocuments { window: window(b"", 8), ..action })], Grouping::Alone);
    let (other, _) = leader.evaluate(Action::Delete(delete(leader.db, "c", doc! {"_id": 50})));
    let mut searches = 0;
    while let Step::Search(mut search) = step {
        while !search.advance(std::time::Duration::from_secs(1)) {}
        step = leader.node.sequence(&mut leader.sequencer, &search.into_request());
        searches += 1;
    }
    assert_eq!(searches, 2, "up to the deleted document, and on from there");
    leader.commit(other);
    leader.commit(proposed(step).0);
    assert_eq!(
        find(&leader.node, leader.db, "c", doc! {"n": 1}, |_| ()).unwrap(),
        [doc! {"_id": 90, "n": 1, "wanted": true}]
    );
}

#[test]
fn shared_commands_see_each_other_and_stop_at_an_error_or_a_long_search() {
    let mut leader = Leader::new();
    leader.node.run(insert(leader.db, "c", &(0..20).map(|id| doc! {"_id": id, "n": 0}).collect::<Vec<_>>()));
    let invalid = Action::Update(update(leader.db, "c", doc! {"_id": 0}, doc! {"$set": {"_id": 1}}));
    let long = Action::Delete(DeleteDocuments { window: window(b"", 4), ..delete(leader.db, "c", doc! {}) });
    let batch = [
        leader.increment(doc! {"_id": 0}),
        leader.increment(doc! {"n": 1}),
        invalid,
        leader.increment(doc! {"_id": 1}),
        long,
    ];
    // An entry also ends when it has taken its time.
    let mut run = |ordered| {
        let mut codes = Vec::new();
        while !(ordered && codes.contains(&66))
            && let Step::Propose(proposal, results) =
                leader.step(batch[codes.len()..].to_vec(), Grouping::Shared { ordered })
        {
            codes.extend(results.iter().map(code));
            leader.commit(proposal);
        }
        codes
    };
    assert_eq!((run(true), run(false)), (vec![0, 0, 66], vec![0, 0, 66, 0]));
    assert_eq!(
        leader.documents()[..3],
        [doc! {"_id": 0, "n": 3}, doc! {"_id": 1, "n": 1}, doc! {"_id": 2, "n": 0}]
    );
}

#[test]
fn a_small_change_of_a_large_document_is_a_small_entry() {
    let mut leader = Leader::new();
    leader.node.run(insert(
        leader.db,
        "c",
        &[doc! {"_id": 1, "n": 0, "list": vec![7; 50_000], "tail": "x".repeat(9000)}],
    ));
    let push = Action::Update(update(leader.db, "c", doc! {}, doc! {"$push": {"list": 8}, "$inc": {"n": 1}}));
    for _ in 0..2 {
        let (proposal, _) = leader.evaluate(push.clone());
        assert!(proposal.bytes().len() < 300, "{proposal}");
        leader.commit(proposal);
    }
    assert_eq!(count(&leader.node, leader.db, "c", doc! {"n": 2, "list": {"$size": 50_002}}, 0, 0), 1);
}

/// A leader, and an insert whose index entries fit no log entry.
fn large_insert() -> (Leader, Request) {
    let mut leader = Leader::new();
    let indexes: Vec<_> = ["a", "b", "c"].iter().map(|other| doc! {"key": {"s": 1, *other: 1}}).collect();
    leader.node.run(create_indexes(leader.db, "c", &indexes));
    let texts: Vec<_> = (0..14_000).map(|number| format!("{number:01000}")).collect();
    let request = leader.request([insert(leader.db, "c", &[doc! {"_id": 1, "s": texts}])], Grouping::Alone);
    (leader, request)
}

fn has_pieces(leader: &Leader) -> bool {
    let state = leader.node.engine.databases().state(DatabaseId(leader.db)).unwrap();
    state.with_prefix(crate::instance::Key::PIECES).next().is_some()
}

#[test]
fn an_effect_that_fits_no_entry_spans_several_and_shows_with_the_last() {
    let (mut leader, request) = large_insert();
    let Step::Span(proposals, results) = leader.node.sequence(&mut leader.sequencer, &request) else {
        panic!()
    };
    assert_eq!((proposals.len(), results[0].inserted), (4, 1));
    for proposal in proposals {
        assert!(leader.documents().is_empty() && proposal.bytes().len() < 17 << 20);
        assert_matches!(proposal.decode().unwrap().action, Some(Action::Effects(_)));
        leader.commit(proposal);
    }
    assert_eq!(count(&leader.node, leader.db, "c", doc! {"s": format!("{:01000}", 13_999)}, 0, 0), 1);
    assert!(!has_pieces(&leader));
}

#[test]
fn the_pieces_of_an_interrupted_write_go_with_the_next_one() {
    let (mut leader, request) = large_insert();
    let Step::Span(proposals, _) = leader.node.sequence(&mut leader.sequencer, &request) else { panic!() };
    proposals.into_iter().take(2).for_each(|piece| drop(leader.commit(piece)));
    assert!(has_pieces(&leader));
    leader.sequencer = Sequencer::new(DatabaseId(leader.db));
    let Step::Span(proposals, _) = leader.step([insert(leader.db, "c", &[doc! {"_id": 2}])], Grouping::Alone)
    else {
        panic!()
    };
    proposals.into_iter().for_each(|proposal| drop(leader.commit(proposal)));
    assert!(!has_pieces(&leader) && leader.documents() == [doc! {"_id": 2}]);
}

#[test]
fn readers_see_no_write_before_its_index() {
    let mut leader = Leader::new();
    let inserts = (0..3)
        .map(|id| leader.evaluate(insert(leader.db, "c", &[doc! {"_id": id, "s": "x".repeat(50_000)}])).0);
    let proposals: Vec<_> = inserts.collect();
    let entries: Vec<_> = proposals.into_iter().map(|proposal| leader.append(proposal)).collect();
    let engine = &leader.node.engine;
    let first = entries[0].log_id.index;
    let read = || {
        let (count, index) = engine.queries().count(FindQuery::new(DatabaseId(leader.db), "c")).unwrap();
        assert_eq!(count, index + 1 - first);
    };
    // The third is taken when the first is written.
    engine
        .applier()
        .apply_all(entries.iter().inspect(|_| read()).map(|entry| (Committed::new(entry), ())), |(), _| {
            read()
        })
        .unwrap();
}

#[test]
fn a_panic_fails_one_write() {
    let mut leader = Leader::new();
    let (first, _) = leader.evaluate(insert(leader.db, "c", &[doc! {"_id": 1, "n": 0}]));
    // Evaluation panics on an action that is not its own.
    let bug = leader.request([create_database("other")], Grouping::Alone);
    assert!(matches!(
        leader.sequencer.sequence(leader.node.engine.transactions(), &bug),
        Err(StorageError::Panicked)
    ));
    let (second, result) = leader.evaluate(leader.increment(doc! {}));
    assert_eq!(result.modified, 1);
    leader.commit(first);
    leader.commit(second);
    assert!(contain_panic(crate::panic_is_contained).unwrap() && !crate::panic_is_contained());
}
