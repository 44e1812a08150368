//! What is asked about the tickets. Every answer has a defined content, so that the systems' can be compared.

use bson::{Bson, DateTime, Document, bson, doc};

pub const TICKETS: &str = "tickets";
pub const ACCOUNTS: &str = "accounts";

fn find(filter: Document, options: Document) -> Document {
    let mut command = doc! { "find": TICKETS, "filter": filter };
    command.extend(options);
    command
}

fn aggregate(pipeline: Bson) -> Document {
    doc! { "aggregate": TICKETS, "pipeline": pipeline, "cursor": {} }
}

/// As the drivers' `countDocuments`.
fn count(filter: Document) -> Document {
    aggregate(bson!([{ "$match": filter }, { "$group": { "_id": 1, "n": { "$sum": 1 } } }]))
}

fn update(statements: impl IntoIterator<Item = Document>) -> Document {
    doc! { "update": TICKETS, "updates": Vec::from_iter(statements) }
}

fn index_name(key: &Document) -> String {
    key.keys().cloned().collect()
}

pub fn indexes(keys: &[Document]) -> Document {
    let index = |key: &Document| doc! { "key": key, "name": index_name(key) };
    doc! { "createIndexes": TICKETS, "indexes": keys.iter().map(index).collect::<Vec<_>>() }
}

pub fn drop_indexes(keys: &[Document]) -> Document {
    doc! { "dropIndexes": TICKETS, "index": keys.iter().map(index_name).collect::<Vec<_>>() }
}

/// Those that exist while the tickets are inserted.
pub fn first_indexes() -> Document {
    indexes(&[doc! { "account": 1 }, doc! { "state": 1, "opened": 1 }])
}

/// The keys of indexes that are built together.
pub fn builds() -> [(&'static str, Vec<Document>); 2] {
    [
        ("build an index", vec![doc! { "channel": 1 }]),
        ("build three indexes", vec![doc! { "opened": 1 }, doc! { "cost": 1 }, doc! { "sender.mail": 1 }]),
    ]
}

/// With MongoDB's default read concern.
pub fn local(mut read: Document) -> Document {
    read.insert("readConcern", doc! { "level": "local" });
    read
}

pub fn reads(all: i32) -> Vec<(&'static str, Document)> {
    let thousand: Vec<i32> = (0..1000).map(|number| number * (all / 10_000)).collect();
    let newest = || doc! { "sort": { "opened": -1 }, "limit": 10 };
    let early = || doc! { "$lt": DateTime::from_millis(500_000) };
    let by_channel = || doc! { "$group": { "_id": "$channel", "cost": { "$sum": "$cost" } } };
    let account = doc! { "from": ACCOUNTS, "localField": "account", "foreignField": "_id", "as": "of" };
    let page =
        doc! { "count": [{ "$count": "n" }], "first": [{ "$sort": { "number": -1 } }, { "$limit": 5 }] };
    vec![
        ("count all", count(doc! {})),
        ("count by an index", count(doc! { "state": "closed" })),
        ("count without an index", count(doc! { "replies.minutes": 59 })),
        (
            "10,000 neighbours",
            find(doc! { "state": "closed" }, doc! { "sort": { "opened": 1 }, "limit": 10_000 }),
        ),
        ("10,000 scattered", find(doc! { "account": { "$lt": 1000 } }, doc! {})),
        ("1,000 ids", find(doc! { "_id": { "$in": &thousand } }, doc! {})),
        (
            "1,000 keys, projected",
            find(doc! { "account": { "$in": &thousand } }, doc! { "projection": { "cost": 1 } }),
        ),
        (
            "either of two indexes",
            find(doc! { "$or": [{ "account": { "$lt": 50 } }, { "channel": "fax" }] }, doc! {}),
        ),
        ("skip a third", find(doc! {}, doc! { "sort": { "opened": 1 }, "skip": all / 3, "limit": 20 })),
        ("pattern on an index", find(doc! { "sender.mail": { "$regex": "0042@" } }, doc! {})),
        ("common and rare value", find(doc! { "state": "closed", "channel": "fax" }, doc! {})),
        ("common value, short range", find(doc! { "channel": "mail", "opened": early() }, doc! {})),
        ("newest of a common value", find(doc! { "channel": "mail" }, newest())),
        ("newest of a rare range", find(doc! { "cost": { "$lt": 500 } }, newest())),
        (
            "first ten without an index",
            find(doc! {}, doc! { "sort": { "sender.town": 1, "_id": 1 }, "limit": 10 }),
        ),
        ("distinct accounts", doc! { "distinct": TICKETS, "key": "account" }),
        ("four groups", aggregate(bson!([by_channel()]))),
        ("20,000 groups", aggregate(bson!([{ "$group": { "_id": "$sender.town", "n": { "$sum": 1 } } }]))),
        (
            "unwind and group",
            aggregate(bson!([
                { "$unwind": "$replies" },
                { "$group": { "_id": "$replies.agent", "minutes": { "$sum": "$replies.minutes" } } },
            ])),
        ),
        (
            "latest of each group",
            aggregate(bson!([
                { "$sort": { "state": -1, "opened": -1 } },
                { "$group": { "_id": "$state", "latest": { "$first": "$number" } } },
            ])),
        ),
        ("facets", aggregate(bson!([{ "$match": { "state": "waiting" } }, { "$facet": page }]))),
        (
            "join 10,000",
            aggregate(bson!([{ "$match": { "_id": { "$lt": 10_000 } } }, { "$lookup": account }])),
        ),
    ]
}

/// Each turn changes as much as the others.
pub fn writes(all: i32, turn: i32) -> Vec<(&'static str, Document)> {
    let touch =
        |filter: Document, multi: bool| doc! { "q": filter, "u": { "$inc": { "seen": 1 } }, "multi": multi };
    let [from, to] = if turn % 2 == 0 { ["escalated", "urgent"] } else { ["urgent", "escalated"] };
    let cheap = doc! { "cost": { "$lt": (turn + 1) * 20_000 } };
    vec![
        ("update a tenth", update([touch(doc! { "state": "waiting" }, true)])),
        (
            "update the searched field",
            update([doc! { "q": { "state": from }, "u": { "$set": { "state": to } }, "multi": true }]),
        ),
        ("update one without an index", update([touch(doc! { "number": all - 1 }, false)])),
        (
            "1,000 updates in a batch",
            update((0..1000).map(|id| touch(doc! { "_id": id * (all / 1000) }, false))),
        ),
        ("delete a fiftieth", doc! { "delete": TICKETS, "deletes": [{ "q": cheap, "limit": 0 }] }),
    ]
}

/// Takes the oldest closed ticket out of that state, as a worker takes a job.
pub fn next_job() -> Document {
    let change = doc! { "$set": { "state": "archived" } };
    doc! { "findAndModify": TICKETS, "query": { "state": "closed" }, "sort": { "opened": 1 }, "update": change }
}

/// Does so with about 100,000.
pub fn finish_jobs() -> Document {
    let filter = doc! { "state": "closed", "_id": { "$lt": 127_000 } };
    update([doc! { "q": filter, "u": { "$set": { "state": "archived" } }, "multi": true }])
}
