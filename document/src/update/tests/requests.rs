//! Properties of parsed updates, and invalid ones.

use bson::{Document, doc};

use super::{Update, variables};
use crate::ErrorCode;
use crate::MAX_NESTING;

#[test]
fn what_cannot_be_parsed() {
    for (update, expected) in [
        (doc! {"$foo": {"a": 1}}, ErrorCode::FailedToParse.number()),
        (doc! {"$set": {"a": 1}, "b": 1}, ErrorCode::FailedToParse.number()),
        (doc! {"$set": 1}, ErrorCode::FailedToParse.number()),
        (doc! {"$set": [1]}, ErrorCode::FailedToParse.number()),
        (doc! {"$set": {"": 1}}, ErrorCode::EmptyFieldName.number()),
        (doc! {"$set": {"a..b": 1}}, ErrorCode::EmptyFieldName.number()),
        (doc! {"$set": {"a.": 1}}, ErrorCode::EmptyFieldName.number()),
        (doc! {"$set": {".a": 1}}, ErrorCode::EmptyFieldName.number()),
        (doc! {"$set": {"a": 1}, "$inc": {"a": 1}}, ErrorCode::ConflictingUpdateOperators.number()),
        (doc! {"$set": {"a": 1}, "$setOnInsert": {"a": 1}}, ErrorCode::ConflictingUpdateOperators.number()),
        (doc! {"$set": {"a.$": 1}, "$inc": {"a.$": 1}}, ErrorCode::ConflictingUpdateOperators.number()),
        (doc! {"$set": {"a.$[]": 1}, "$inc": {"a.$[].b": 1}}, ErrorCode::ConflictingUpdateOperators.number()),
        (doc! {"$set": {"a": 1, "a.b": 1}}, ErrorCode::ConflictingUpdateOperators.number()),
        (
            doc! {"$set": {"a.b.c": 1, "a-": 1, "a.a": 1}, "$unset": {"a.b": 1}},
            ErrorCode::ConflictingUpdateOperators.number(),
        ),
        (doc! {"$set": {"a.".repeat(MAX_NESTING) + "a": 1}}, ErrorCode::Overflow.number()),
    ] {
        let error = Update::parse(&update).map(|_| ()).unwrap_err();
        assert_eq!(error.code, expected, "{update}");
    }
    assert!(Update::parse(&doc! {"$set": {"a.b": 1, "a.c": 1, "ab": 1, "a-": 1}}).is_ok());
    for (update, at) in [
        (doc! {"$set": {"a.b": 1}, "$inc": {"a": 1}}, "'a' would create a conflict at 'a'"),
        (doc! {"$set": {"a": 1}, "$inc": {"a.b.c": 1}}, "'a.b.c' would create a conflict at 'a'"),
        (doc! {"$set": {"a.b": 1}, "$inc": {"a.b": 1}}, "'a.b' would create a conflict at 'a.b'"),
    ] {
        let error = Update::parse(&update).unwrap_err();
        assert_eq!(error.message, format!("Updating the path {at}"), "{update}");
    }
}

#[test]
fn replacements_are_for_one_document() {
    let stages: Vec<Document> = vec![doc! {"$set": {"a": 1}}];
    for (update, replaces) in [
        (Update::parse(&doc! {"a": 1}), true),
        (Update::parse(&doc! {}), true),
        (Update::parse(&doc! {"$set": {}}), false),
        (Update::parse_with(&stages, &[], &variables()), false),
    ] {
        let update = update.unwrap();
        assert_eq!(update.is_replacement(), replaces);
        let multi = update.check_multi().err().map(|error| error.code);
        assert_eq!(multi, replaces.then_some(ErrorCode::FailedToParse.number()));
    }
}

#[test]
fn paths_that_may_change() {
    let operators = doc! {
        "$set": {"a.b": 1, "l.$[].x": 1, "m.0.y": 1, "n.$": 1},
        "$rename": {"from": "to.t"},
        "$setOnInsert": {"new": 1},
    };
    for (path, expected) in [
        ("a", true),
        ("a.b", true),
        ("a.b.c", true),
        ("a.0.b", true),
        ("a.c", false),
        ("ab", false),
        ("l.x", true),
        ("l.y", false),
        ("l", true),
        ("m.y", true),
        ("m.z", false),
        ("n", true),
        ("n.q", true),
        ("from", true),
        ("to.t", true),
        ("to.u", false),
        ("new", false),
        ("_id", false),
    ] {
        assert_eq!(Update::parse(&operators).unwrap().may_change(path), expected, "{path}");
        assert!(Update::parse(&doc! {"x": 1}).unwrap().may_change(path));
    }
}
