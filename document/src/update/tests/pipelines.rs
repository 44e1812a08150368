//! Updates by stages.

use std::sync::Arc;

use bson::{Document, doc};

use super::{Update, check, variables};
use crate::ErrorCode;
use crate::{Filter, MAX_PIPELINE_STAGES, Rules};

#[test]
fn stages() {
    let document = doc! {"_id": 1, "a": 2, "b": {"c": 3}};
    let many: Vec<Document> = vec![doc! {"$unset": "x"}; MAX_PIPELINE_STAGES + 1];
    for (stages, expected) in [
        (vec![], Ok(document.clone())),
        (vec![doc! {"$set": {"a": 2}}], Ok(document.clone())),
        (
            vec![
                doc! {"$set": {"d": "$a"}},
                doc! {"$addFields": {"e": "$d", "now": "$$NOW"}},
                doc! {"$unset": "b"},
            ],
            Ok(doc! {"_id": 1, "a": 2, "d": 2, "e": 2, "now": variables().now()}),
        ),
        (vec![doc! {"$set": {"a": {"$add": ["$a", "$b.c"]}}}], Ok(doc! {"_id": 1, "a": 5, "b": {"c": 3}})),
        (
            vec![doc! {"$set": {"b": {}, "d": {"e": {}}}}],
            Ok(doc! {"_id": 1, "a": 2, "b": {}, "d": {"e": {}}}),
        ),
        (vec![doc! {"$addFields": {}}], Ok(document.clone())),
        (vec![doc! {"$set": {"a": {"$divide": ["$a", 0]}}}], Err(ErrorCode::BadValue.number())),
        // The _id stays, whatever the stages remove.
        (vec![doc! {"$project": {"_id": 0, "a": 1}}], Ok(doc! {"_id": 1, "a": 2})),
        (vec![doc! {"$replaceWith": "$b"}], Ok(doc! {"_id": 1, "c": 3})),
        (vec![doc! {"$replaceRoot": {"newRoot": {"x": "$a", "_id": 1}}}], Ok(doc! {"_id": 1, "x": 2})),
        (vec![doc! {"$set": {"_id": 2}}], Err(ErrorCode::ImmutableField.number())),
        (vec![doc! {"$replaceWith": "$a"}], Err(40228)),
        (vec![doc! {"$match": {"a": 1}}], Err(ErrorCode::InvalidOptions.number())),
        (vec![doc! {"$foo": 1}], Err(40324)),
        (vec![doc! {}], Err(40323)),
        (vec![doc! {"$set": {"a": 1}, "$unset": "b"}], Err(40323)),
        (vec![doc! {"$set": 1}], Err(40272)),
        (vec![doc! {"$project": 1}], Err(15969)),
        (many, Err(ErrorCode::FailedToParse.number())),
    ] {
        let result = Update::parse_with(&stages, &[], &variables())
            .and_then(|update| update.apply(&document, &Filter::parse(&doc! {})?));
        check(&document, &format!("{:?}", stages.first()), result, &expected);
    }
    let filters = [doc! {"x": 1}];
    let error = Update::parse_with(&vec![doc! {"$set": {"a": 1}}], &filters, &variables()).unwrap_err();
    assert_eq!(error.code, ErrorCode::FailedToParse);
}

/// A log entry written by an older leader is rejected as on members of its version.
#[test]
fn old_entries_have_no_empty_documents() {
    let variables = Arc::new(variables().as_ref().clone().with_rules(Rules::Feature4));
    for (stage, code) in [(doc! {"$set": {"a": {}}}, 40180), (doc! {"$set": {}}, 40177)] {
        let error = Update::parse_with(&vec![stage], &[], &variables).unwrap_err();
        assert_eq!(error.code, code);
    }
}
