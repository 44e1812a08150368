//! `$`, `$[]` and `$[identifier]`.

use bson::{Bson, Document, bson, doc};

use super::{Outcome, apply, check};
use crate::ErrorCode;

const BAD: Outcome = Err(ErrorCode::BadValue.number());

#[test]
fn the_matched_element() {
    for (document, filter, update, expected) in [
        (doc! {"a": [1, 5, 7]}, doc! {"a": {"$gt": 1}}, doc! {"$set": {"a.$": 0}}, Ok(doc! {"a": [1, 0, 7]})),
        (
            doc! {"a": [{"x": 1}, {"x": 2, "y": 1}]},
            doc! {"a.x": 2},
            doc! {"$inc": {"a.$.y": 1}, "$set": {"a.$.z": 1}},
            Ok(doc! {"a": [{"x": 1}, {"x": 2, "y": 2, "z": 1}]}),
        ),
        (doc! {"a": [1, 5]}, doc! {"a": 5}, doc! {"$unset": {"a.$": 1}}, Ok(doc! {"a": [1, Bson::Null]})),
        (
            doc! {"a": [{"x": 1}, {"x": 2}], "b": [1, 2]},
            doc! {"a": {"$elemMatch": {"x": 2}}},
            doc! {"$set": {"b.$": 0}},
            Ok(doc! {"a": [{"x": 1}, {"x": 2}], "b": [1, 0]}),
        ),
        // Several conditions: the rule is tested with the filters.
        (
            doc! {"a": [1, 2, 3]},
            doc! {"$and": [{"a": {"$gt": 1}}, {"a": {"$lt": 5}}]},
            doc! {"$set": {"a.$": 0}},
            Ok(doc! {"a": [1, 0, 3]}),
        ),
        (
            doc! {"a": [1, 2, 3]},
            doc! {"$or": [{"a": 3}, {"a": 2}]},
            doc! {"$set": {"a.$": 0}},
            Ok(doc! {"a": [1, 0, 3]}),
        ),
        (doc! {"a": [1], "b": 1}, doc! {"$or": [{"a": 1}, {"b": 1}]}, doc! {"$set": {"a.$": 0}}, BAD),
        (doc! {"a": [1, 5]}, doc! {"a": {"$ne": 7}}, doc! {"$set": {"a.$": 0}}, BAD),
        (doc! {"a": [1, 5]}, doc! {}, doc! {"$set": {"a.$": 0}}, BAD),
        (doc! {"a": [1, 5]}, doc! {"a": 5}, doc! {"$set": {"a.$.$": 0}}, BAD),
        (doc! {"a": [1, 5]}, doc! {"a": 5}, doc! {"$set": {"$": 0}}, BAD),
        // Whether it is the same element depends on the document.
        (doc! {"a": [1, 5]}, doc! {"a": 5}, doc! {"$set": {"a.$": 0, "a.0": 2}}, Ok(doc! {"a": [2, 0]})),
        (
            doc! {"a": [1, 5]},
            doc! {"a": 5},
            doc! {"$set": {"a.$": 0, "a.1": 2}},
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
        (
            doc! {"a": [{"x": 1}]},
            doc! {"a.x": 1},
            doc! {"$set": {"a.$.y": 0, "a.0.z": 2}},
            Ok(doc! {"a": [{"x": 1, "y": 0, "z": 2}]}),
        ),
    ] {
        check(&document, &update.to_string(), apply(&document, &update, &filter, &[]), &expected);
    }
}

#[test]
fn chosen_elements() {
    let grades = || doc! {"g": [{"n": 80, "m": 1}, {"n": 90, "m": 2}, {"n": 95, "m": 3}]};
    let nested = || doc! {"a": [{"b": [1, 2]}, {"b": [2, 3]}]};
    for (document, update, filters, expected) in [
        (doc! {"a": [1, 2]}, doc! {"$inc": {"a.$[]": 10}}, vec![], Ok(doc! {"a": [11, 12]})),
        (doc! {"a": []}, doc! {"$inc": {"a.$[]": 10}}, vec![], Ok(doc! {"a": []})),
        (doc! {"a": [[1], [2]]}, doc! {"$inc": {"a.$[].$[]": 10}}, vec![], Ok(doc! {"a": [[11], [12]]})),
        (
            doc! {"a": [{}, {"b": 1}]},
            doc! {"$set": {"a.$[].b": 0}},
            vec![],
            Ok(doc! {"a": [{"b": 0}, {"b": 0}]}),
        ),
        (
            doc! {"a": [1, 5, 7]},
            doc! {"$set": {"a.$[x]": 0}},
            vec![doc! {"x": {"$gte": 5}}],
            Ok(doc! {"a": [1, 0, 0]}),
        ),
        (
            grades(),
            doc! {"$set": {"g.$[x].m": 9}},
            vec![doc! {"x.n": {"$gte": 85}, "x.m": {"$ne": 3}}],
            Ok(doc! {"g": [{"n": 80, "m": 1}, {"n": 90, "m": 9}, {"n": 95, "m": 3}]}),
        ),
        (
            nested(),
            doc! {"$inc": {"a.$[x].b.$[y]": 10}},
            vec![doc! {"y": {"$gt": 1}}, doc! {"x.b": 3}],
            Ok(doc! {"a": [{"b": [1, 2]}, {"b": [12, 13]}]}),
        ),
        (
            doc! {"a": [1, 5]},
            doc! {"$unset": {"a.$[x]": 1}},
            vec![doc! {"x": 5}],
            Ok(doc! {"a": [1, Bson::Null]}),
        ),
        // Two operators may select the same element, if they change different fields of it.
        (
            doc! {"a": [{"n": 1}, {"n": 2}]},
            doc! {"$set": {"a.$[x].p": 1, "a.$[y].q": 2, "a.$[].r": 3}},
            vec![doc! {"x.n": 1}, doc! {"y.n": {"$gte": 1}}],
            Ok(doc! {"a": [{"n": 1, "p": 1, "q": 2, "r": 3}, {"n": 2, "q": 2, "r": 3}]}),
        ),
        (
            doc! {"a": [{"n": 1}, {"n": 2}]},
            doc! {"$set": {"a.$[x].p": 1, "a.$[y].p": 2}},
            vec![doc! {"x.n": 1}, doc! {"y.n": 2}],
            Ok(doc! {"a": [{"n": 1, "p": 1}, {"n": 2, "p": 2}]}),
        ),
        (
            doc! {"a": [{"n": 1}, {"n": 2}]},
            doc! {"$set": {"a.$[x].p": 1, "a.$[y].p": 2}},
            vec![doc! {"x.n": 1}, doc! {"y.n": 1}],
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
        (
            doc! {"a": [{"n": 1}]},
            doc! {"$set": {"a.$[x]": 1, "a.$[].p": 2}},
            vec![doc! {"x.n": 1}],
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
        (
            doc! {"a": [1]},
            doc! {"$set": {"a.$[]": 1, "a.0": 2}},
            vec![],
            Err(ErrorCode::ConflictingUpdateOperators.number()),
        ),
        (doc! {"b": 1}, doc! {"$set": {"a.$[]": 1}}, vec![], BAD),
        (doc! {"a": 1}, doc! {"$set": {"a.$[]": 1}}, vec![], BAD),
        (doc! {"a": {}}, doc! {"$unset": {"a.$[].b": 1}}, vec![], BAD),
        (doc! {"a": [1]}, doc! {"$set": {"a.$[].b": 1}}, vec![], Err(ErrorCode::PathNotViable.number())),
        (doc! {"a": [1]}, doc! {"$set": {"$[]": 1}}, vec![], BAD),
        (doc! {"a": [1]}, doc! {"$set": {"a.$[x]": 1}}, vec![], BAD),
        (doc! {"a": 1}, doc! {"$set": {"a.b.$[]": 1}}, vec![], BAD),
        (doc! {"a": 1}, doc! {"$unset": {"a.b.$[].c": 1}}, vec![], BAD),
        (doc! {"a": [1]}, doc! {"$set": {"a.$[x": 1}}, vec![], Err(ErrorCode::PathNotViable.number())),
        (
            doc! {"a": [1]},
            doc! {"$set": {"a": 1}},
            vec![doc! {"x": 1}],
            Err(ErrorCode::FailedToParse.number()),
        ),
        (doc! {"a": [1]}, doc! {"a": 1}, vec![doc! {"x": 1}], Err(ErrorCode::FailedToParse.number())),
        (
            doc! {"a": [1]},
            doc! {"$set": {"a.$[x]": 1}},
            vec![doc! {"x": 1}, doc! {"x": 2}],
            Err(ErrorCode::FailedToParse.number()),
        ),
        (
            doc! {"a": [1]},
            doc! {"$set": {"a.$[x]": 1}},
            vec![doc! {"x": 1, "y": 2}],
            Err(ErrorCode::FailedToParse.number()),
        ),
        (doc! {"a": [1]}, doc! {"$set": {"a.$[X]": 1}}, vec![doc! {"X": 1}], BAD),
    ] {
        let result = apply(&document, &update, &Document::new(), &filters);
        check(&document, &format!("{update} with {}", bson!(filters)), result, &expected);
    }
}
