//! Writes that need several windows, while others move the index entries of their documents.

use std::time::Duration;

use bson::{Bson, Document, doc};
use coffer_proto::internal::v1::{
    CommandResult, DeleteDocuments, ScanWindow, UpdateDocuments, command::Action,
};
use coffer_testkit::seeds;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::Leader;
use crate::{
    meter::Meter,
    sequencer::{Continuation, Grouping, Request, Step},
    testing::{
        commands::{build_all, create_indexes, delete, index, insert, update, window},
        node::proposed,
    },
};

/// The documents of a window in these tests.
const WINDOW: u32 = 20;

impl Leader {
    /// With `documents` in `c`, and an index of each of `fields`.
    fn with_indexes(fields: &[&str], documents: impl Iterator<Item = Document>) -> Self {
        let mut leader = Self::new();
        let specs: Vec<_> = fields.iter().map(|field| doc! {"key": {*field: 1}, "name": *field}).collect();
        leader.node.run(create_indexes(leader.db, "c", &specs));
        leader.node.run(insert(leader.db, "c", &documents.collect::<Vec<_>>()));
        build_all(&mut leader.node, 0);
        leader
    }

    fn set(&mut self, id: i32, fields: Document) {
        let (proposal, _) =
            self.evaluate(Action::Update(update(self.db, "c", doc! {"_id": id}, doc! {"$set": fields})));
        self.commit(proposal);
    }

    /// Runs a statement as a client's call does. `between` runs after each search and each entry, and says whether the
    /// leader has changed.
    fn run_windows(
        &mut self,
        mut action: Action,
        mut between: impl FnMut(&mut Self) -> bool,
    ) -> CommandResult {
        let mut total = CommandResult::default();
        let mut continuation = Continuation::default();
        loop {
            let mut request = Request {
                continuation: continuation.clone(),
                ..self.request([action.clone()], Grouping::Alone)
            };
            let (proposal, mut results) = loop {
                match self.node.sequence(&mut self.sequencer, &request) {
                    Step::Search(mut search) => {
                        while !search.advance(Duration::from_secs(1)) {}
                        request = search.into_request();
                        between(self);
                    }
                    step => break proposed(step),
                }
            };
            self.commit(proposal);
            let result = results.remove(0);
            assert_eq!(result.error, None);
            total.matched += result.matched + result.deleted;
            total.inserted += result.inserted;
            if result.resume_after.is_empty() {
                return total;
            }
            match &mut action {
                Action::Update(UpdateDocuments { window: Some(window), .. })
                | Action::Delete(DeleteDocuments { window: Some(window), .. }) => {
                    window.after = result.resume_after
                }
                _ => unreachable!("it has a window"),
            }
            if between(self) {
                continuation = Continuation::default();
            }
        }
    }
}

fn pay(db: u64, filter: Document) -> UpdateDocuments {
    let change = doc! {"$inc": {"paid": 1}};
    UpdateDocuments { multi: true, window: window(b"", WINDOW), ..update(db, "c", filter, change) }
}

#[test]
fn a_document_that_matches_throughout_is_changed_exactly_once() {
    seeds::each(12, |seed| {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let count = [30, 150, 700][seed as usize % 3];
        let has_arrays = seed % 2 == 0;
        // Always within the filter.
        let keys = |rng: &mut ChaCha8Rng| {
            let length = rng.random_range(1..4);
            let mut key = || Bson::from(rng.random_range(0..10));
            let value = if has_arrays { Bson::Array((0..length).map(|_| key()).collect()) } else { key() };
            doc! {"a": value, "b": key()}
        };
        let filters = [
            doc! {"a": {"$gte": 0}},
            doc! {"a": {"$in": Vec::from_iter(0..10)}},
            doc! {"$or": [{"a": {"$gte": 0}}, {"b": {"$gte": 5}}]},
        ];
        let others = [0, 4 * count][seed as usize / 6 % 2];
        let documents: Vec<_> = (0..count + others)
            .map(|id| {
                let mut document = doc! {"_id": id, "paid": 0};
                document.extend(if id < count {
                    keys(&mut rng)
                } else {
                    doc! {"a": -1}
                });
                document
            })
            .collect();
        let mut leader = Leader::with_indexes(&["a", "b"], documents.into_iter());
        let hint = rng.random_bool(0.5).then(|| index("a", None));
        let mut disturb = |leader: &mut Leader| {
            (0..3).for_each(|_| leader.set(rng.random_range(0..count), keys(&mut rng)));
            rng.random_ratio(1, 5)
        };
        for (round, filter) in (1..).zip(&filters) {
            let action = UpdateDocuments { hint: hint.clone(), ..pay(leader.db, filter.clone()) };
            let total = leader.run_windows(Action::Update(action), &mut disturb);
            let wrong = leader
                .documents()
                .into_iter()
                .take(count as usize)
                .find(|one| one.get_i32("paid").unwrap() != round);
            assert_eq!((wrong, total.matched), (None, count as u64), "{filter}");
        }
        let filter = filters[seed as usize / 2 % 3].clone();
        let remove = DeleteDocuments { window: window(b"", WINDOW), ..delete(leader.db, "c", filter) };
        leader.run_windows(Action::Delete(remove), &mut disturb);
        assert_eq!(leader.documents().len(), others as usize);
    });
}

#[test]
fn few_documents_that_fill_a_window_are_changed_exactly_once() {
    let documents = (0..10).map(|id| doc! {"_id": id, "a": id, "paid": 0, "pad": "x".repeat(1000)});
    let mut leader = Leader::with_indexes(&["a"], documents);
    let window = Some(ScanWindow { max_bytes: 5000, ..ScanWindow::default() });
    let action =
        UpdateDocuments { window, hint: Some(index("a", None)), ..pay(leader.db, doc! {"a": {"$gte": 0}}) };
    leader.run_windows(Action::Update(action), |leader| {
        leader.set(0, doc! {"a": 99});
        leader.set(9, doc! {"a": 0});
        false
    });
    assert!(leader.documents().iter().all(|document| document.get_i32("paid").unwrap() == 1));
}

#[test]
fn the_windows_of_a_statement_share_one_reading_of_the_index() {
    let documents = (0..1500).map(|id| doc! {"_id": id, "a": id % 10, "paid": 0});
    let mut leader = Leader::with_indexes(&["a"], documents);
    let meter = Meter::start();
    let action = Action::Update(pay(leader.db, doc! {"a": 3}));
    assert_eq!(meter.clone().during(|| leader.run_windows(action, |_| false)).matched, 150);
    let read = meter.read();
    assert!(read.keys == 150 && read.documents < 2 * 150, "{} keys, {} documents", read.keys, read.documents);
}

#[test]
fn a_write_of_one_document_finds_it_although_its_entry_moves_back() {
    let documents = (0..100).map(|id| doc! {"_id": id, "a": id, "wanted": id == 90, "paid": 0});
    let mut leader = Leader::with_indexes(&["a"], documents);
    let one = |leader: &Leader, wanted: Bson| {
        let filter = doc! {"a": {"$gte": 0}, "wanted": wanted};
        let hint = Some(index("a", None));
        Action::Update(UpdateDocuments { multi: false, hint, ..pay(leader.db, filter) })
    };
    let mut searches = 0;
    let mut move_back = |leader: &mut Leader| {
        leader.set(90, doc! {"a": 1});
        searches += 1;
        false
    };
    assert_eq!(leader.run_windows(one(&leader, true.into()), &mut move_back).matched, 1);
    assert_eq!(leader.run_windows(one(&leader, "none".into()), &mut move_back).matched, 0);
    assert_eq!(searches, 3, "one search is enough to show that there is no match");
}

#[test]
fn a_search_that_has_relied_on_a_refused_proposal_is_refused_too() {
    let mut leader = Leader::with_indexes(&["a"], (0..100).map(|id| doc! {"_id": id, "wanted": id == 30}));
    let (refused, _) = leader.evaluate(Action::Delete(delete(leader.db, "c", doc! {"_id": 30})));
    let action = Action::Update(pay(leader.db, doc! {"wanted": true}));
    let Step::Search(mut search) = leader.step([action], Grouping::Alone) else { panic!("it has a match") };
    while !search.advance(Duration::from_secs(1)) {}
    drop(refused);
    assert!(matches!(leader.node.sequence(&mut leader.sequencer, &search.into_request()), Step::TermEnded));
}
