//! Top-level names that start with `$`.

use std::sync::Arc;

use bson::{doc, oid::ObjectId};

use crate::{Filter, Rules, Update, Variables};

#[test]
fn pipelines_and_upserts_write_them_and_operators_keep_them() {
    let filter = Filter::parse(&doc! {}).unwrap();
    let document = doc! {"_id": 1, "$a": 1};
    for (rules, allowed) in [(Rules::Feature4, Err(52)), (Rules::Feature5, Ok(()))] {
        let variables = Arc::new(Variables::default().with_rules(rules));
        let set = |name: &str| Update::parse_with(&doc! {"$set": {name: 2}}, &[], &variables).unwrap();
        let apply = |update: Update| update.apply(&document, &filter).map(drop).map_err(|error| error.code);
        assert_eq!([apply(set("b")), apply(set("$a")), apply(set("$b"))], [allowed, Err(52), Err(52)]);
        let stages = vec![doc! {"$replaceWith": {"$literal": {"$b": 1}}}];
        assert_eq!(apply(Update::parse_with(&stages, &[], &variables).unwrap()), allowed);
        let upserted = set("$b").upsert(&filter, ObjectId::from_bytes([0; 12]));
        assert_eq!(upserted.map(drop).map_err(|error| error.code), allowed);
    }
}
