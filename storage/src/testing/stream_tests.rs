//! Change streams on one member: which events they have, where they resume, and when they must refuse to.

mod capped;
mod clock;
mod scopes;
mod shared;

use std::sync::Arc;

use bson::{Document, Timestamp, doc};
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::{
    Command, DropCollection, ModifyCollection, RenameCollection, command::Action,
};
use futures::FutureExt;
use openraft::EntryPayload;

use super::{
    TestNode,
    commands::{
        build_all, create_database, create_indexes, delete, drop_database, insert, put_system, update,
    },
};
use crate::Feature;
use crate::{
    Cancel, ClusterTime, StorageError, SystemKind,
    raft_types::{FEATURE, wire},
    streams::{
        ChangeStream, FullDocument, Image, Namespaces, RETENTION_PARAMETER, Retention, Shape, Start,
        StreamRequest, Tail, Wanted, Watched,
    },
};

/// A member with the databases `a` and `b`.
struct Member {
    node: TestNode,
    a: u64,
    b: u64,
    /// What its streams may show.
    visible: Namespaces,
    dir: tempfile::TempDir,
}

fn collection() -> Watched {
    Watched::Collection("a".to_owned(), "c".to_owned())
}

pub(super) fn request(watched: Watched, start: Start) -> StreamRequest {
    let shape = Shape { after: FullDocument::Image(Image::Off), before: Image::Off, is_expanded: false };
    let pipeline = Vec::new();
    let variables = Arc::default();
    StreamRequest { watched, start, shape, pipeline, variables, splits: false, cluster: [7; 16] }
}

fn code_of(error: &StorageError) -> i32 {
    error.document_error().unwrap_or_else(|| panic!("{error}")).code
}

/// The type of each event, with the `_id` of its document.
fn summarize(events: &[Document]) -> String {
    let one = |event: &Document| {
        let id = event.get_document("documentKey").map(|key| format!(" {}", key.get("_id").unwrap()));
        format!("{}{}", event.get_str("operationType").unwrap(), id.unwrap_or_default())
    };
    events.iter().map(one).collect::<Vec<_>>().join(", ")
}

fn token(event: &Document) -> Document {
    event.get_document("_id").unwrap().clone()
}

fn from_the_start() -> Start {
    Start::At(ClusterTime(0).timestamp())
}

impl Member {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::open(dir.path(), 1);
        let blank = node.append(EntryPayload::Blank);
        node.engine.applier().apply(&blank).unwrap();
        let [a, b] = ["a", "b"].map(|name| node.run(create_database(name)).database_id);
        Self { node, a, b, visible: Namespaces::all(), dir }
    }

    fn after_crash(mut self) -> Self {
        self.node.commit();
        self.node.crash();
        Self { node: TestNode::open(self.dir.path(), 1), ..self }
    }

    fn insert(&mut self, database: u64, collection: &str, ids: impl IntoIterator<Item = i32>) -> u64 {
        let documents: Vec<_> = ids.into_iter().map(|id| doc! {"_id": id}).collect();
        self.node.run(insert(database, collection, &documents)).applied_index
    }

    fn run_with(&mut self, action: Action, change: impl FnOnce(&mut Command)) {
        let mut command =
            Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() };
        change(&mut command);
        assert_eq!(self.node.run_command(command).error, None);
    }

    fn open(&self, request: StreamRequest) -> Result<ChangeStream, i32> {
        ChangeStream::open(self.node.engine.streams(), request, &self.visible)
            .map_err(|error| code_of(&error))
    }

    fn watch(&self, watched: Watched, start: Start) -> ChangeStream {
        self.open(request(watched, start)).unwrap()
    }

    fn batch(&self, tail: &mut dyn Tail, documents: usize) -> Result<Vec<Document>, i32> {
        if !tail.watcher().is_due(self.node.engine.streams()) {
            return Ok(Vec::new());
        }
        let wanted = Wanted {
            documents,
            bytes: 1 << 20,
            visible: &self.visible,
            through: self.node.engine.databases().published_index(),
            cancel: &Cancel::default(),
        };
        let batch = tail.next_batch(self.node.engine.streams(), &wanted).map_err(|error| code_of(&error))?;
        Ok(batch.iter().map(|bytes| Document::from_reader(&bytes[..]).unwrap()).collect())
    }

    /// All that there is for now.
    fn read(&self, tail: &mut dyn Tail) -> Result<Vec<Document>, i32> {
        let mut all = Vec::new();
        while !tail.is_done() && tail.watcher().is_due(self.node.engine.streams()) {
            all.extend(self.batch(tail, 3)?);
        }
        Ok(all)
    }

    fn events(&self, watched: Watched, start: Start) -> Result<Vec<Document>, i32> {
        self.read(&mut self.open(request(watched, start))?)
    }

    fn retain(&mut self, retention: Retention) {
        let mut record = put_system(SystemKind::Parameter, RETENTION_PARAMETER, 0, &retention.to_record());
        record.unconditional = true;
        self.node.run(Action::PutSystemRecord(record));
    }

    fn trim(&mut self, now_ms: i64) -> usize {
        let trims = self.node.due_trims(now_ms);
        trims.into_iter().map(|trim| self.node.run(Action::TrimEvents(trim))).count()
    }
}

#[test]
fn a_stream_resumes_after_every_event_also_after_a_crash() {
    let mut member = Member::new();
    let Member { a, b, .. } = member;
    member.insert(a, "c", [1, 2]);
    // More than one record.
    let large: Vec<_> = (3..6).map(|id| doc! {"_id": id, "pad": "x".repeat(50_000)}).collect();
    member.node.run(insert(b, "c", &large));
    member.node.run(Action::Update(update(a, "c", doc! {"_id": 1}, doc! {"$set": {"n": 1}})));
    member.node.run(Action::Update(update(a, "c", doc! {"_id": 1}, doc! {"$set": {"n": 1}})));
    member.node.run(Action::Update(update(b, "c", doc! {"_id": 3}, doc! {"n": 2})));
    member.node.run(insert(a, "c", &[doc! {"_id": 2}]));
    member.node.run(Action::Delete(delete(a, "c", doc! {"_id": 2})));
    let all = member.events(Watched::Set, from_the_start()).unwrap();
    assert_eq!(
        summarize(&all),
        "insert 1, insert 2, insert 3, insert 4, insert 5, update 1, replace 3, delete 2"
    );
    assert_eq!(all[2].get_document("fullDocument").unwrap(), &large[0]);

    let member = member.after_crash();
    for (seen, event) in (1..).zip(&all) {
        assert_eq!(member.events(Watched::Set, Start::ResumeAfter(token(event))).unwrap(), all[seen..]);
    }
    assert_eq!(
        summarize(&member.events(collection(), from_the_start()).unwrap()),
        "insert 1, insert 2, update 1, delete 2"
    );
    let foreign = StreamRequest { cluster: [8; 16], ..request(Watched::Set, Start::After(token(&all[0]))) };
    assert_eq!(member.open(foreign).err(), Some(ErrorCode::ChangeStreamHistoryLost.number()));
}

#[test]
fn writes_to_other_collections_wake_nobody_and_still_move_the_token() {
    let mut member = Member::new();
    let mut stream = member.watch(collection(), Start::Now);
    let engine = member.node.engine.clone();
    let before = stream.resume_token();
    member.insert(member.a, "other", [1]);
    member.insert(member.b, "c", [1]);
    assert!(
        stream.watcher().due(engine.streams()).now_or_never().is_none()
            && !stream.watcher().is_due(engine.streams())
    );
    assert_ne!(stream.resume_token(), before);
    member.insert(member.a, "c", [2]);
    assert!(stream.watcher().due(engine.streams()).now_or_never().is_some());
    assert_eq!(summarize(&member.read(&mut stream).unwrap()), "insert 2");
}

#[test]
fn a_write_without_events_is_a_gap_for_those_before_it() {
    let mut member = Member::new();
    let a = member.a;
    member.node.feature = Feature::Streams.since() - 1;
    member.insert(a, "c", [1]);
    assert_eq!(
        member.events(collection(), from_the_start()),
        Err(ErrorCode::ChangeStreamHistoryLost.number())
    );
    let mut stream = member.watch(collection(), Start::Now);
    member.node.feature = FEATURE;
    member.insert(a, "c", [2]);
    // A leader of 0.1.0 used the lowest version while a new member had not reported its own.
    member.node.feature = 4;
    member.insert(a, "c", [3]);
    assert_eq!(summarize(&member.read(&mut stream).unwrap()), "insert 2, insert 3");
    assert_eq!(
        member.events(collection(), from_the_start()),
        Err(ErrorCode::ChangeStreamHistoryLost.number())
    );

    member.run_with(insert(a, "c", &[doc! {"_id": 4}]), |command| command.skips_events = true);
    let mut later = member.watch(collection(), Start::Now);
    member.insert(a, "c", [5]);
    assert_eq!(member.read(&mut stream), Err(ErrorCode::ChangeStreamHistoryLost.number()));
    assert_eq!(summarize(&member.read(&mut later).unwrap()), "insert 5");
}

#[test]
fn events_are_trimmed_by_age_and_by_size_also_in_a_closed_database() {
    const HOUR: i64 = 3_600_000;
    let mut member = Member::new();
    // Far from the cluster times.
    let a = member.a;
    let start = 1_700_000_000_000;
    for hour in 0..10 {
        let document = doc! {"_id": hour, "pad": "x".repeat(20_000)};
        member.run_with(insert(a, "c", &[document]), |command| command.now_ms = start + hour * HOUR);
    }
    let at = |hour: i64| Start::At(Timestamp { time: ((start + hour * HOUR) / 1000) as u32, increment: 0 });
    assert_eq!(summarize(&member.events(collection(), at(8)).unwrap()), "insert 8, insert 9");
    assert_eq!(member.trim(start + 24 * HOUR), 0);
    assert!(member.node.engine.databases().close_idle(coffer_keyring::DatabaseId(a)).unwrap());
    assert_eq!(member.trim(start + 26 * HOUR + 1), 1);
    assert_eq!(member.events(collection(), at(2)), Err(ErrorCode::ChangeStreamHistoryLost.number()));
    assert_eq!(
        member.events(collection(), from_the_start()),
        Err(ErrorCode::ChangeStreamHistoryLost.number())
    );
    assert_eq!(member.events(collection(), at(3)).unwrap().len(), 7);

    member.retain(Retention { bytes: 60_000, ..Retention::default() });
    assert_eq!([member.trim(start), member.trim(start)], [1, 0]);
    assert_eq!(member.events(collection(), at(7)), Err(ErrorCode::ChangeStreamHistoryLost.number()));
    assert_eq!(member.events(collection(), at(8)).unwrap().len(), 2);
}

#[test]
fn an_event_that_a_wrong_clock_has_dated_keeps_no_other_beyond_its_time() {
    const DAY: i64 = 86_400_000;
    let mut member = Member::new();
    let a = member.a;
    let start = 1_700_000_000_000;
    for (id, days) in [(1, 365), (2, 0), (3, 2)] {
        member.run_with(insert(a, "c", &[doc! {"_id": id}]), |command| command.now_ms = start + days * DAY);
    }
    let tokens: Vec<_> = member.events(collection(), from_the_start()).unwrap().iter().map(token).collect();
    assert_eq!(member.trim(start + 2 * DAY), 1);
    assert_eq!(
        member.events(collection(), Start::ResumeAfter(tokens[0].clone())),
        Err(ErrorCode::ChangeStreamHistoryLost.number())
    );
    let last = Start::At(ClusterTime(member.node.engine.databases().published_index() - 1).timestamp());
    assert_eq!(summarize(&member.events(collection(), last).unwrap()), "insert 3");
}

#[test]
fn the_drop_of_a_database_reaches_only_those_who_have_read_everything() {
    let mut member = Member::new();
    let a = member.a;
    let database = || Watched::Database("a".to_owned());
    let mut slow = member.watch(database(), Start::Now);
    member.insert(a, "c", [1]);
    let mut quiet = member.watch(collection(), Start::Now);
    let mut missing = member.watch(Watched::Collection("a".to_owned(), "missing".to_owned()), Start::Now);
    member.insert(a, "d", [2]);
    let last = token(member.events(database(), from_the_start()).unwrap().last().unwrap());
    let [mut own, mut set] = [database(), Watched::Set].map(|watched| member.watch(watched, Start::Now));
    member.node.run(drop_database("a", a));
    let again = member.node.run(create_database("a")).database_id;
    member.insert(again, "c", [3]);

    assert_eq!(member.read(&mut slow), Err(ErrorCode::ChangeStreamHistoryLost.number()));
    assert_eq!(summarize(&member.read(&mut quiet).unwrap()), "drop, invalidate");
    assert!(member.read(&mut missing).unwrap().is_empty() && !missing.is_done());
    assert_eq!(summarize(&member.read(&mut set).unwrap()), "drop, drop, dropDatabase, insert 3");
    let ended = member.read(&mut own).unwrap();
    assert_eq!(summarize(&ended), "drop, drop, dropDatabase, invalidate");
    assert_eq!(member.events(database(), Start::ResumeAfter(last)).unwrap(), ended[2..]);
    assert_eq!(member.events(database(), Start::ResumeAfter(token(&ended[2]))).unwrap(), ended[3..]);
    assert_eq!(member.events(database(), Start::ResumeAfter(token(&ended[3]))), Err(260));
    assert_eq!(summarize(&member.events(database(), Start::After(token(&ended[3]))).unwrap()), "insert 3");
}

#[test]
fn changes_of_the_catalog_are_expanded_events_and_a_rename_ends_the_streams_of_both_names() {
    let mut member = Member::new();
    let database_id = member.a;
    let name = || "c".to_owned();
    member.insert(database_id, "c", [1]);
    member.node.run(create_indexes(database_id, "c", &[doc! {"key": {"n": 1}, "name": "n"}]));
    build_all(&mut member.node, 10);
    let images =
        ModifyCollection { database_id, name: name(), keeps_images: Some(true), ..Default::default() };
    member.node.run(Action::ModifyCollection(images));
    member.node.run(Action::Update(update(database_id, "c", doc! {"_id": 1}, doc! {"$inc": {"n": 1}})));
    let rename = RenameCollection { database_id, name: name(), to: "d".to_owned(), ..Default::default() };
    member.node.run(Action::RenameCollection(rename));
    member.node.run(Action::DropCollection(DropCollection { database_id, name: "d".to_owned() }));

    let shape =
        Shape { after: FullDocument::Image(Image::Required), before: Image::Required, is_expanded: true };
    let mut stream = member.open(StreamRequest { shape, ..request(collection(), from_the_start()) }).unwrap();
    let events = member.read(&mut stream).unwrap();
    assert_eq!(summarize(&events), "create, insert 1, createIndexes, modify, update 1, rename, invalidate");
    let images =
        ["fullDocumentBeforeChange", "fullDocument"].map(|name| events[4].get_document(name).unwrap());
    assert_eq!(images, [&doc! {"_id": 1}, &doc! {"_id": 1, "n": 1}]);
    let target = Watched::Collection("a".to_owned(), "d".to_owned());
    assert_eq!(summarize(&member.events(target, from_the_start()).unwrap()), "rename, invalidate");
}

#[test]
fn a_large_event_comes_in_fragments_that_can_be_resumed_or_not_at_all() {
    let mut member = Member::new();
    let database_id = member.a;
    let text = |letter: &str| letter.repeat(9 << 20);
    member.node.run(insert(database_id, "c", &[doc! {"_id": 1, "text": text("x")}]));
    let images = ModifyCollection {
        database_id,
        name: "c".to_owned(),
        keeps_images: Some(true),
        ..Default::default()
    };
    let since =
        Start::At(ClusterTime(member.node.run(Action::ModifyCollection(images)).applied_index).timestamp());
    member.node.run(Action::Update(update(
        database_id,
        "c",
        doc! {"_id": 1},
        doc! {"$set": {"text": text("y")}},
    )));
    let shape = Shape { after: FullDocument::UpdateLookup, before: Image::Required, is_expanded: false };
    let read = |start, splits| {
        member.read(&mut member.open(StreamRequest { shape, splits, ..request(collection(), start) })?)
    };
    assert_eq!(read(since.clone(), false).err(), Some(10334));
    let fragments = read(since, true).unwrap();
    let numbers: Vec<_> =
        fragments.iter().map(|one| one.get_document("splitEvent").unwrap().clone()).collect();
    assert_eq!(numbers, [1, 2, 3].map(|fragment| doc! {"fragment": fragment, "of": 3}));
    assert!(read(Start::ResumeAfter(token(&fragments[0])), true).unwrap() == fragments[1..]);
}

#[test]
fn an_event_that_is_rejected_by_other_fields_needs_no_image() {
    let mut member = Member::new();
    member.insert(member.a, "c", [1]);
    member.node.run(Action::Delete(delete(member.a, "c", doc! {"_id": 1})));
    for (filter, expected) in [
        (doc! {"operationType": "insert"}, Ok(1)),
        (doc! {"ns.coll": "d", "fullDocumentBeforeChange.n": 1}, Ok(0)),
        (doc! {"$or": [{"ns.coll": "d"}, {"fullDocumentBeforeChange.n": 1}]}, Err(47)),
    ] {
        let mut request = request(Watched::Set, from_the_start());
        (request.shape.before, request.pipeline) = (Image::Required, vec![doc! {"$match": &filter}]);
        assert_eq!(
            member.read(&mut member.open(request).unwrap()).map(|events| events.len()),
            expected,
            "{filter}"
        );
    }
}
