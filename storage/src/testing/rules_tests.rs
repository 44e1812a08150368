//! Entries of older versions have the same effect as on members of those versions.

use bson::{Document, bson, doc};
use coffer_proto::internal::v1::{
    CollectionOptions, Command, CommandResult, CreateCollection, UpdateDocuments, command::Action,
};

use super::{
    TestNode,
    commands::{bytes, code, create_database, find, insert, update},
};
use crate::raft_types::{FEATURE, wire};

fn run(node: &mut TestNode, feature: u32, action: Action) -> CommandResult {
    node.run_command(Command { format: wire::FORMAT, feature, action: Some(action), ..Command::default() })
}

#[test]
fn an_entry_is_evaluated_by_the_rules_of_its_feature_version() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let db = node.run(create_database("shop")).database_id;
    // One is computed for each document, the other when the update is parsed.
    let place = |text: &str| bson!({"$indexOfCP": [text, "bc", 2, 5]});
    let stage = doc! {"$set": {"read": place("$text"), "constant": place("abcabc")}};
    for (feature, expected) in [(3, -1), (4, -1), (5, 4), (FEATURE, 4)] {
        node.run(insert(db, "c", &[doc! {"_id": 1, "text": "abcabc"}]));
        let update = UpdateDocuments {
            is_pipeline: true,
            ..update(db, "c", doc! {"_id": 1}, doc! {"0": stage.clone()})
        };
        assert_eq!(run(&mut node, feature, Action::Update(update)).modified, 1);
        let found: Vec<Document> = find(&node, db, "c", doc! {}, |_| {}).unwrap();
        assert_eq!(
            found,
            [doc! {"_id": 1, "text": "abcabc", "read": expected, "constant": expected}],
            "by feature version {feature}"
        );
        node.run(Action::Delete(super::commands::delete(db, "c", doc! {})));
    }
}

#[test]
fn so_are_the_constants_of_a_validator() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let db = node.run(create_database("shop")).database_id;
    let validator = doc! {"$expr": {"$eq": [{"$indexOfCP": ["abcabc", "bc", 2, 5]}, 4]}};
    let options = CollectionOptions { validator: bytes(&validator), ..CollectionOptions::default() };
    let create = CreateCollection {
        database_id: db,
        name: "c".to_owned(),
        options: Some(options),
        ..Default::default()
    };
    assert_eq!(code(&node.run(Action::CreateCollection(create))), 0);
    for (feature, inserted) in [(1, 0), (4, 0), (5, 1)] {
        let result = run(&mut node, feature, insert(db, "c", &[doc! {"_id": feature}]));
        assert_eq!(result.inserted, inserted, "by feature version {feature}");
    }
}

#[test]
fn version_6_refuses_a_pull_that_starts_with_not() {
    let dir = tempfile::tempdir().unwrap();
    let mut node = TestNode::open(dir.path(), 1);
    node.append(openraft::EntryPayload::Blank);
    let db = node.run(create_database("shop")).database_id;
    node.run(insert(db, "c", &[doc! {"_id": 1, "a": [1, 5]}]));
    for (feature, expected) in [(5, 0), (6, 2)] {
        let pull = update(db, "c", doc! {}, doc! {"$pull": {"a": {"$not": {"$gt": 4}}}});
        assert_eq!(code(&run(&mut node, feature, Action::Update(pull))), expected, "by version {feature}");
    }
}
