//! The inserted document if none matched.

use bson::{Document, doc, oid::ObjectId};

use super::{Update, variables};
use crate::ErrorCode;
use crate::{Filter, compare::identical_documents};

const GENERATED: ObjectId = ObjectId::from_bytes([9; 12]);

#[test]
fn by_documents() {
    let id = GENERATED;
    for (filter, update, expected) in [
        (doc! {"a": 1}, doc! {"$set": {"b": 2}}, Ok(doc! {"_id": id, "a": 1, "b": 2})),
        (doc! {"_id": 5, "a": 1}, doc! {"$set": {"b": 2}}, Ok(doc! {"_id": 5, "a": 1, "b": 2})),
        (doc! {"a": 1, "_id": 5}, doc! {"$inc": {"a": 2}}, Ok(doc! {"_id": 5, "a": 3})),
        (doc! {"a": {"$gt": 1}, "b": {"$nin": [1]}}, doc! {"$set": {"c": 2}}, Ok(doc! {"_id": id, "c": 2})),
        (
            doc! {"a.b": 1, "$and": [{"a.c": {"$eq": 2}}]},
            doc! {"$set": {}},
            Ok(doc! {"_id": id, "a": {"b": 1, "c": 2}}),
        ),
        // The fields of the filter come first, in the order of their paths.
        (
            doc! {"z": 1, "y.b": 1, "y.a": 1},
            doc! {"$push": {"a": 1}},
            Ok(doc! {"_id": id, "y": {"a": 1, "b": 1}, "z": 1, "a": [1]}),
        ),
        (doc! {"a": 1}, doc! {"$set": {"_id": 7}}, Ok(doc! {"_id": 7, "a": 1})),
        (
            doc! {"a": 1},
            doc! {"$setOnInsert": {"_id": 7, "b.c": 2}},
            Ok(doc! {"_id": 7, "a": 1, "b": {"c": 2}}),
        ),
        (doc! {"a": 1}, doc! {"$setOnInsert": {"a": 2}}, Ok(doc! {"_id": id, "a": 2})),
        (doc! {"_id": 7}, doc! {"$set": {"_id": 7.0}}, Err(ErrorCode::ImmutableField.number())),
        (doc! {"_id": 7}, doc! {"_id": 7.0}, Ok(doc! {"_id": 7.0})),
        (doc! {"_id.a": 7}, doc! {"$set": {"b": 1}}, Ok(doc! {"_id": {"a": 7}, "b": 1})),
        (doc! {"a": 1}, doc! {"$unset": {"a": 1, "b": 1}}, Ok(doc! {"_id": id})),
        (doc! {"a": 1}, doc! {"$rename": {"a": "b"}}, Ok(doc! {"_id": id, "b": 1})),
        (
            doc! {"a": [1, 2], "b": 6},
            doc! {"$pull": {"a": 1}, "$mul": {"c": 3}, "$bit": {"b": {"and": 3}}, "$min": {"d": 4}},
            Ok(doc! {"_id": id, "a": [2], "b": 2, "c": 0, "d": 4}),
        ),
        (doc! {"a": [1, 2]}, doc! {"$inc": {"a.$[]": 1}}, Ok(doc! {"_id": id, "a": [2, 3]})),
        (doc! {"a": 1}, doc! {"b": 2}, Ok(doc! {"_id": id, "b": 2})),
        (doc! {"a": 1, "_id": 5}, doc! {"b": 2}, Ok(doc! {"_id": 5, "b": 2})),
        (doc! {"a": 1}, doc! {"b": 2, "_id": 6}, Ok(doc! {"_id": 6, "b": 2})),
        (doc! {"_id": 6}, doc! {"b": 2, "_id": 6}, Ok(doc! {"_id": 6, "b": 2})),
        (doc! {"_id": {"$gt": 6}}, doc! {}, Ok(doc! {"_id": id})),
        (doc! {"_id": 5}, doc! {"$set": {"_id": 6}}, Err(ErrorCode::ImmutableField.number())),
        (doc! {"_id": 5}, doc! {"_id": 6}, Err(ErrorCode::ImmutableField.number())),
        (doc! {"_id.a": 5}, doc! {"b": 6}, Err(ErrorCode::NotExactValueField.number())),
        (doc! {"a": 1, "a.b": 1}, doc! {"$set": {"c": 6}}, Err(ErrorCode::NotSingleValueField.number())),
        (doc! {"_id": [1]}, doc! {"$set": {"c": 6}}, Err(ErrorCode::InvalidIdField.number())),
        (doc! {"a": 1}, doc! {"$set": {"_id": [1]}}, Err(ErrorCode::InvalidIdField.number())),
        (doc! {"a": 1}, doc! {"$set": {"a.b": 1}}, Err(ErrorCode::PathNotViable.number())),
        (doc! {"a": "x"}, doc! {"$inc": {"a": 1}}, Err(ErrorCode::TypeMismatch.number())),
        (doc! {"a..b": 1}, doc! {"$set": {"c": 6}}, Err(ErrorCode::EmptyFieldName.number())),
        // No array was searched, so there is no matched element.
        (doc! {"a": 1}, doc! {"$set": {"a.$": 1}}, Err(ErrorCode::BadValue.number())),
        (doc! {"b": 1}, doc! {"$set": {"a.$[]": 1}}, Err(ErrorCode::BadValue.number())),
    ] {
        check(&filter, &update.to_string(), Update::parse(&update).unwrap(), &expected);
    }
}

#[test]
fn by_pipelines() {
    for (filter, stages, expected) in [
        (doc! {"a": 1}, vec![doc! {"$set": {"b": "$a"}}], Ok(doc! {"_id": GENERATED, "a": 1, "b": 1})),
        (doc! {"a": 1, "_id": 5}, vec![doc! {"$replaceWith": {"b": "$a"}}], Ok(doc! {"_id": 5, "b": 1})),
        (doc! {"a": 1}, vec![doc! {"$set": {"_id": "$a"}}], Ok(doc! {"_id": 1, "a": 1})),
        (doc! {"_id": 5}, vec![doc! {"$set": {"_id": 6}}], Err(ErrorCode::ImmutableField.number())),
        (doc! {}, vec![], Ok(doc! {"_id": GENERATED})),
    ] {
        let update = Update::parse_with(&stages, &[], &variables()).unwrap();
        check(&filter, &format!("{stages:?}"), update, &expected);
    }
}

#[test]
fn filters_that_compute() {
    for (filter, expected) in [
        (doc! {"a": 1, "$jsonSchema": {}}, Ok(())),
        (doc! {"$expr": {"$eq": ["$a", 1]}}, Err(ErrorCode::QueryFeatureNotAllowed.number())),
        (doc! {"$nor": [{"a": 1}, {"b": 1, "$expr": true}]}, Err(ErrorCode::QueryFeatureNotAllowed.number())),
    ] {
        let outcome = Filter::parse(&filter).unwrap().check_upsert().map_err(|error| error.code);
        assert_eq!(outcome, expected, "{filter}");
    }
}

fn check(filter: &Document, what: &str, update: Update, expected: &super::Outcome) {
    match (update.upsert(&Filter::parse(filter).unwrap(), GENERATED), expected) {
        (Ok(document), Ok(expected)) => {
            assert!(identical_documents(&document, expected), "{filter} and {what} made {document}");
        }
        (result, expected) => {
            let code = result.map_err(|error| error.code);
            assert_eq!(code, *expected, "{filter} and {what}");
        }
    }
}
