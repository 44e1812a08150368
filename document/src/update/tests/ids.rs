//! Updates of `_id`: it keeps its value and, except in a replacement, its type.

use std::sync::Arc;

use bson::{Bson, Document, bson, doc, oid::ObjectId};

use super::{Outcome, Update, apply, check};
use crate::ErrorCode;
use crate::{Filter, Rules, Variables};

const CHANGED: Outcome = Err(ErrorCode::ImmutableField.number());

#[test]
fn operators() {
    let plain = || doc! {"_id": 1, "a": 1, "b": 2};
    let parts = || doc! {"_id": {"x": 1, "y": 2}, "a": 1};
    let list = || doc! {"_id": {"t": [1, 2]}};
    for (document, update, expected) in [
        (plain(), doc! {"$set": {"_id": 1}}, Ok(plain())),
        (plain(), doc! {"$set": {"_id": 1, "a": 3}}, Ok(doc! {"_id": 1, "a": 3, "b": 2})),
        (plain(), doc! {"$set": {"_id": 2}}, CHANGED),
        (plain(), doc! {"$set": {"_id": 2, "a": 3}}, CHANGED),
        (plain(), doc! {"$set": {"_id": 1i64}}, CHANGED),
        (plain(), doc! {"$set": {"_id": 1.0}}, CHANGED),
        (plain(), doc! {"$set": {"_id": "1"}}, CHANGED),
        (plain(), doc! {"$set": {"_id.x": 1}}, Err(ErrorCode::PathNotViable.number())),
        (plain(), doc! {"$unset": {"_id": ""}}, CHANGED),
        (plain(), doc! {"$unset": {"_id.x": ""}}, Ok(plain())),
        (plain(), doc! {"$setOnInsert": {"_id": 2}}, Ok(plain())),
        (plain(), doc! {"$inc": {"_id": 0}}, Ok(plain())),
        (plain(), doc! {"$inc": {"_id": 1}}, CHANGED),
        (plain(), doc! {"$inc": {"_id": 0i64}}, CHANGED),
        (plain(), doc! {"$mul": {"_id": 1}}, Ok(plain())),
        (plain(), doc! {"$mul": {"_id": 2}}, CHANGED),
        (plain(), doc! {"$min": {"_id": 1}}, Ok(plain())),
        (plain(), doc! {"$min": {"_id": 0}}, CHANGED),
        (plain(), doc! {"$max": {"_id": 0}}, Ok(plain())),
        (plain(), doc! {"$max": {"_id": 5}}, CHANGED),
        (plain(), doc! {"$bit": {"_id": {"or": 0}}}, Ok(plain())),
        (plain(), doc! {"$bit": {"_id": {"or": 2}}}, CHANGED),
        (plain(), doc! {"$currentDate": {"_id": true}}, CHANGED),
        (plain(), doc! {"$push": {"_id": 1}}, Err(ErrorCode::BadValue.number())),
        (plain(), doc! {"$rename": {"_id": "c"}}, CHANGED),
        (plain(), doc! {"$rename": {"b": "_id"}}, CHANGED),
        // An error even if the value would not change: the field can't be removed.
        (plain(), doc! {"$rename": {"a": "_id"}}, CHANGED),
        (plain(), doc! {"$rename": {"none": "_id"}}, Ok(plain())),
        (plain(), doc! {"$rename": {"a": "_id.x"}}, Err(ErrorCode::PathNotViable.number())),
        (parts(), doc! {"$rename": {"a": "_id.x"}}, CHANGED),
        (parts(), doc! {"$rename": {"a": "_id.z"}}, CHANGED),
        (parts(), doc! {"$rename": {"_id.x": "c"}}, CHANGED),
        (parts(), doc! {"$rename": {"_id.x": "_id.y"}}, CHANGED),
        (parts(), doc! {"$rename": {"_id.none": "c"}}, Ok(parts())),
        (parts(), doc! {"$set": {"_id.x": 1}}, Ok(parts())),
        (parts(), doc! {"$set": {"_id.x": 2}}, CHANGED),
        (parts(), doc! {"$set": {"_id.z": 1}}, CHANGED),
        (parts(), doc! {"$set": {"_id": {"x": 1, "y": 2}}}, Ok(parts())),
        (parts(), doc! {"$set": {"_id": {"y": 2, "x": 1}}}, CHANGED),
        (parts(), doc! {"$unset": {"_id.x": ""}}, CHANGED),
        (parts(), doc! {"$inc": {"_id.x": 0i64}}, CHANGED),
        (list(), doc! {"$push": {"_id.t": 3}}, CHANGED),
        (list(), doc! {"$push": {"_id.t": {"$each": []}}}, Ok(list())),
        (list(), doc! {"$addToSet": {"_id.t": 1}}, Ok(list())),
        (list(), doc! {"$addToSet": {"_id.t": 3}}, CHANGED),
        (list(), doc! {"$pop": {"_id.t": 1}}, CHANGED),
        (list(), doc! {"$pull": {"_id.t": 3}}, Ok(list())),
        (list(), doc! {"$pull": {"_id.t": 1}}, CHANGED),
        (list(), doc! {"$pullAll": {"_id.t": [1, 2]}}, CHANGED),
        (list(), doc! {"$set": {"_id.t.0": 1}}, Ok(list())),
        (list(), doc! {"$set": {"_id.t.$[]": 1}}, CHANGED),
        // In nested documents it is a regular field.
        (doc! {"_id": 1, "c": {"_id": 2}}, doc! {"$set": {"c._id": 3}}, Ok(doc! {"_id": 1, "c": {"_id": 3}})),
        (
            doc! {"_id": 1, "a": 1, "c": {}},
            doc! {"$rename": {"a": "c._id"}},
            Ok(doc! {"_id": 1, "c": {"_id": 1}}),
        ),
    ] {
        check(&document, &update.to_string(), apply(&document, &update, &Document::new(), &[]), &expected);
    }
}

/// A log entry written by an older leader has the same effect as on members of its version.
#[test]
fn old_entries_let_a_field_go_into_an_equal_id() {
    let variables = Arc::new(Variables::default().with_rules(Rules::Feature4));
    let update = Update::parse_with(&doc! {"$rename": {"a": "_id"}}, &[], &variables).unwrap();
    let document = doc! {"_id": 1, "a": 1};
    let result = update.apply(&document, &Filter::parse(&doc! {}).unwrap());
    check(&document, "an old $rename", result, &Ok(doc! {"_id": 1}));
}

#[test]
fn replacements_and_pipelines() {
    let document = doc! {"_id": 1, "a": 2};
    let none = Filter::parse(&doc! {}).unwrap();
    for (update, expected) in [
        (bson!({"b": 1}), Ok(doc! {"_id": 1, "b": 1})),
        (bson!({"b": 1, "_id": 1}), Ok(doc! {"_id": 1, "b": 1})),
        (bson!({"b": 1, "_id": 2}), CHANGED),
        (bson!({"b": 1, "_id": null}), CHANGED),
        // It only needs an equal value, of any type.
        (bson!({"b": 1, "_id": 1.0}), Ok(doc! {"_id": 1.0, "b": 1})),
        (bson!([{"$set": {"_id": 1}}]), Ok(document.clone())),
        (bson!([{"$set": {"_id": 2}}]), CHANGED),
        (bson!([{"$set": {"_id": "$a"}}]), CHANGED),
        (bson!([{"$set": {"_id": {}}}]), CHANGED),
        (bson!([{"$set": {"_id.x": 1}}]), CHANGED),
        (bson!([{"$unset": "_id"}]), Ok(document.clone())),
        (bson!([{"$project": {"_id": 0}}]), Ok(document.clone())),
        (bson!([{"$replaceWith": {"b": 1}}]), Ok(doc! {"_id": 1, "b": 1})),
        (bson!([{"$replaceWith": {"_id": 1, "b": 1}}]), Ok(doc! {"_id": 1, "b": 1})),
        (bson!([{"$replaceWith": {"_id": 2, "b": 1}}]), CHANGED),
    ] {
        let parsed = match &update {
            Bson::Document(replacement) => Update::parse(replacement),
            stages => {
                let stages =
                    stages.as_array().unwrap().iter().map(|stage| stage.as_document().unwrap().clone());
                Update::parse_with(&stages.collect::<Vec<_>>(), &[], &Arc::default())
            }
        };
        check(
            &document,
            &update.to_string(),
            parsed.and_then(|update| update.apply(&document, &none)),
            &expected,
        );
    }
}

#[test]
fn upserts() {
    let made = ObjectId::from_bytes([7; 12]);
    for (filter, update, expected) in [
        (doc! {"_id": 1}, doc! {"$set": {"_id": 1, "a": 1}}, Ok(doc! {"_id": 1, "a": 1})),
        (doc! {"_id": 1}, doc! {"$set": {"_id": 2}}, CHANGED),
        (doc! {"_id": 1}, doc! {"$setOnInsert": {"_id": 2}}, CHANGED),
        (doc! {"_id": null}, doc! {"$setOnInsert": {"_id": null, "a": 1}}, Ok(doc! {"_id": null, "a": 1})),
        (doc! {"_id.a": 1}, doc! {"$setOnInsert": {"_id.b": 2}}, CHANGED),
        (doc! {"_id.a": 1}, doc! {"$setOnInsert": {"_id": "x"}}, CHANGED),
        (doc! {"_id": 1}, doc! {"$unset": {"_id": 1}}, CHANGED),
        (doc! {"_id": 1, "a": 1}, doc! {"$rename": {"a": "_id"}}, CHANGED),
        (doc! {"_id": 1}, doc! {"$rename": {"a": "_id"}}, Ok(doc! {"_id": 1})),
        (doc! {"a": 1}, doc! {"$setOnInsert": {"_id": 2}}, Ok(doc! {"_id": 2, "a": 1})),
        (doc! {"a": 1}, doc! {"$set": {"b": 2}}, Ok(doc! {"_id": made, "a": 1, "b": 2})),
        (doc! {"_id": 1}, doc! {"_id": 2}, CHANGED),
    ] {
        let inserted = Update::parse(&update)
            .and_then(|update| update.upsert(&Filter::parse(&filter)?, made))
            .map_err(|error| error.code);
        assert_eq!(inserted, expected, "{update} of {filter}");
    }
}
