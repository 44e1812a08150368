//! One command for each way to reach a database.

use bson::{Document, doc};

use super::samples;

/// The samples, and commands that reach a database in another way than their sample does. All are about `shop.rows`.
pub fn ways_to_a_database() -> Vec<Document> {
    let pipeline = |stage| doc! { "aggregate": "rows", "pipeline": [stage], "cursor": {} };
    let mut all = samples();
    // These samples end before they reach their collection.
    let replaced = ["applyOps", "cloneCollectionAsCapped", "validateDBMetadata"];
    all.retain(|command| !replaced.iter().any(|name| command.contains_key(name)));
    all.extend([
        doc! { "applyOps": [{ "op": "i", "ns": "shop.rows", "o": { "_id": 2 } }] },
        doc! { "cloneCollectionAsCapped": "rows", "toCollection": "copy", "size": 4096 },
        doc! { "validateDBMetadata": 1, "db": "shop", "apiParameters": { "version": "1", "strict": true } },
        pipeline(doc! { "$out": "copy" }),
        pipeline(doc! { "$merge": "copy" }),
        pipeline(doc! { "$changeStream": {} }),
        pipeline(doc! { "$collStats": { "count": {} } }),
        doc! { "aggregate": 1, "pipeline": [{ "$changeStream": {} }], "cursor": {} },
        doc! { "aggregate": 1, "pipeline": [{ "$documents": [{}] }], "cursor": {} },
        doc! { "aggregate": 1, "pipeline": [{ "$documents": [{}] }, { "$out": { "db": "shop", "coll": "copy" } }], "cursor": {} },
        doc! { "explain": { "aggregate": 1, "pipeline": [{ "$documents": [{}] }], "cursor": {} } },
        doc! { "find": "rows", "filter": { "_id": 1 } },
        doc! { "find": "system.profile" },
        doc! { "listCollections": 1, "nameOnly": true, "authorizedCollections": true },
        doc! { "renameCollection": "shop.rows", "to": "shop_other.rows" },
    ]);
    all
}
