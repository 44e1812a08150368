//! Validators: created, changed, bypassed, and applied by every kind of write.

use bson::{Document, doc};
use bytes::Bytes;
use coffer_proto::internal::v1::{
    CollectionOptions, CommandResult, CreateCollection, InsertDocuments, ModifyCollection, UpdateDocuments,
    ValidationAction, ValidationLevel, command::Action,
};

use super::{
    TestNode,
    commands::{bytes, code, count, create_database, insert, update, with_retry},
};

fn node() -> (tempfile::TempDir, TestNode, u64) {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let database = node.run(create_database("shop")).database_id;
    (dir, node, database)
}

fn create(database_id: u64, validator: Document) -> Action {
    let options = CollectionOptions { validator: bytes(&validator), ..CollectionOptions::default() };
    Action::CreateCollection(CreateCollection {
        database_id,
        name: "c".to_owned(),
        options: Some(options),
        ..Default::default()
    })
}

fn modify(database_id: u64, change: ModifyCollection) -> Action {
    Action::ModifyCollection(ModifyCollection { database_id, name: "c".to_owned(), ..change })
}

/// The code of the first rejected document, or of the command.
fn refusal(node: &mut TestNode, action: Action) -> i32 {
    let result = node.run(action);
    let failure = result.failures.first().and_then(|failure| failure.error.as_ref());
    failure.map_or(code(&result), |error| error.code)
}

#[test]
fn every_write_is_checked_unless_it_is_told_not_to() {
    let (dir, mut node, db) = node();
    assert_eq!(refusal(&mut node, create(db, doc! {"$no": 1})), 2);
    assert_eq!(refusal(&mut node, create(db, doc! {"n": {"$gte": 0}})), 0);
    assert_eq!(refusal(&mut node, create(db, doc! {})), 48);
    let set = |n: i32| update(db, "c", doc! {"_id": 1}, doc! {"$set": {"n": n}});
    let upsert =
        UpdateDocuments { upsert: true, ..update(db, "c", doc! {"_id": 9}, doc! {"$set": {"n": -1}}) };
    assert_eq!(refusal(&mut node, insert(db, "c", &[doc! {"_id": 1, "n": 1}])), 0);
    for (action, expected) in [
        (insert(db, "c", &[doc! {"_id": 2, "n": -1}]), 121),
        (Action::Update(set(-1)), 121),
        (Action::Update(upsert.clone()), 121),
        (Action::Update(set(2)), 0),
    ] {
        assert_eq!(refusal(&mut node, action), expected);
    }
    assert_eq!(count(&node, db, "c", doc! {}, 0, 0), 1);
    // It survives a crash.
    node.commit();
    node.crash();
    let mut node = TestNode::open(dir.path(), 1);
    assert_eq!(refusal(&mut node, Action::Update(set(-1))), 121);
    assert_eq!(refusal(&mut node, Action::Update(UpdateDocuments { bypass_validation: true, ..set(-1) })), 0);
    assert_eq!(refusal(&mut node, Action::Update(UpdateDocuments { bypass_validation: true, ..upsert })), 0);
    let bypassing = InsertDocuments {
        database_id: db,
        collection: "c".to_owned(),
        documents: vec![bytes(&doc! {"_id": 3, "n": "x"})],
        ordered: true,
        bypass_validation: true,
        ids_ms: 0,
        ids_number: 0,
    };
    assert_eq!(refusal(&mut node, Action::Insert(bypassing)), 0);
}

#[test]
fn a_validator_is_changed_and_taken_away() {
    let (_dir, mut node, db) = node();
    node.run(insert(db, "c", &[doc! {"_id": 1, "n": -1}, doc! {"_id": 2, "n": 2}]));
    let validator = Some(bytes(&doc! {"n": {"$gte": 0}}));
    node.run(modify(db, ModifyCollection { validator, ..ModifyCollection::default() }));
    let touch = |id: i32| Action::Update(update(db, "c", doc! {"_id": id}, doc! {"$inc": {"touched": 1}}));
    assert_eq!((refusal(&mut node, touch(1)), refusal(&mut node, touch(2))), (121, 0));
    let validation_level = Some(ValidationLevel::Moderate.into());
    node.run(modify(db, ModifyCollection { validation_level, ..ModifyCollection::default() }));
    assert_eq!(refusal(&mut node, touch(1)), 0, "it did not match before");
    assert_eq!(refusal(&mut node, insert(db, "c", &[doc! {"_id": 3}])), 121);
    let validation_action = Some(ValidationAction::Warn.into());
    node.run(modify(db, ModifyCollection { validation_action, ..ModifyCollection::default() }));
    let warned = node.run(insert(db, "c", &[doc! {"_id": 3}, doc! {"_id": 4, "n": 1}]));
    assert_eq!((warned.inserted, warned.warned), (2, 1));
    let validator = Some(bytes(&doc! {}));
    node.run(modify(db, ModifyCollection { validator, ..ModifyCollection::default() }));
    assert_eq!(node.run(insert(db, "c", &[doc! {"_id": 5}])).warned, 0);
}

#[test]
fn reasons_are_told_once_and_not_kept() {
    let (_dir, mut node, db) = node();
    assert_eq!(refusal(&mut node, create(db, doc! {"n": {"$gte": 0}})), 0);
    let documents = [doc! {"_id": 1, "n": -1}, doc! {"_id": 2, "n": 1}, doc! {"_id": 3}];
    let inserted = InsertDocuments { ordered: false, ..insert_documents(db, &documents) };
    let update =
        UpdateDocuments { upsert: true, ..update(db, "c", doc! {"_id": 9}, doc! {"$set": {"n": -1}}) };
    let reasons = doc! {"operatorName": "$gte", "path": "n", "reason": "comparison failed"};
    for (sequence, action, ids) in
        [(1, Action::Insert(inserted), vec![1, 3]), (2, Action::Update(update), vec![9])]
    {
        let command = with_retry(action, 7, sequence, 0, 0);
        let first = node.run_command(command.clone());
        let expected: Vec<Document> = ids
            .iter()
            .map(|id| doc! {"errInfo": {"failingDocumentId": id, "details": reasons.clone()}})
            .collect();
        assert_eq!(details(&first), expected.iter().map(bytes).collect::<Vec<_>>());
        let again = node.run_command(command);
        assert!(again.replayed && details(&again).iter().all(|details| details.is_empty()));
        assert_eq!(details(&again).len(), ids.len());
    }
}

fn insert_documents(database_id: u64, documents: &[Document]) -> InsertDocuments {
    match insert(database_id, "c", documents) {
        Action::Insert(action) => action,
        other => panic!("{other:?}"),
    }
}

/// The details of each error.
fn details(result: &CommandResult) -> Vec<Bytes> {
    let failures = result.failures.iter().filter_map(|failure| failure.error.as_ref());
    result.error.iter().chain(failures).map(|error| error.details.clone()).collect()
}

#[test]
fn explanations_have_a_limit_and_change_nothing() {
    let (_dir, mut node, db) = node();
    // Each document takes a large number of steps; constants would be computed once.
    let sum = doc! {"$reduce": {
        "input": {"$range": [0, {"$add": ["$_id", 200_000]}]}, "initialValue": 0, "in": {"$add": ["$$value", 1]},
    }};
    assert_eq!(refusal(&mut node, create(db, doc! {"$expr": {"$lt": [sum, 0]}})), 0);
    let documents: Vec<Document> = (0..8).map(|id| doc! {"_id": id}).collect();
    let result =
        node.run(Action::Insert(InsertDocuments { ordered: false, ..insert_documents(db, &documents) }));
    let all_details = details(&result);
    assert_eq!((all_details.len(), result.inserted), (8, 0));
    assert!(all_details.iter().any(|details| details.is_empty()), "the last have no reasons any more");
}
