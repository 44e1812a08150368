//! Legal requests that are small, and yet cost a member much memory, time or room.

use std::f64::consts::TAU;

use bson::spec::BinarySubtype;
use bson::{Binary, Bson, Document, bson, doc};
use coffer_tls::Stream;

use super::DATABASE;
use crate::mongo_connection::{MongoConnection, refusal_code};

/// `NamespaceExists`.
const EXISTS: Option<i32> = Some(48);

/// What a client asks for, again and again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Abuse {
    /// A change stream with variables of 32 MiB, which is never read.
    UnreadStream,
    /// The same with a tailable cursor.
    UnreadTail,
    /// A cursor that is left in the middle of a computed array.
    UnreadUnwind,
    /// An update that takes seconds, with a `maxTimeMS` of 500, in a transaction.
    SlowTransaction,
    /// The same without a transaction.
    SlowUpdate,
    /// Indexes a star of 40,000 vertices.
    StarPolygon,
    /// A transaction that is never ended.
    IdleTransaction,
    /// A role of 2,000 privileges, close to the largest.
    LargeRole,
    /// 17 nested joins of a view.
    NestedLookups,
}

impl Abuse {
    /// All of them, each with its number of connections.
    pub const ALL: [(Self, u8); 9] = [
        (Self::UnreadStream, 1),
        (Self::UnreadTail, 1),
        (Self::UnreadUnwind, 1),
        (Self::SlowTransaction, 4),
        (Self::SlowUpdate, 1),
        (Self::StarPolygon, 1),
        (Self::IdleTransaction, 1),
        (Self::LargeRole, 1),
        (Self::NestedLookups, 2),
    ];

    /// Creates what the commands need, unless it is there.
    ///
    /// # Errors
    /// If the member refuses.
    pub async fn prepare(connection: &mut MongoConnection<impl Stream>) -> anyhow::Result<()> {
        let upsert = |id: i32| doc! { "q": { "_id": id }, "u": { "$set": { "n": 0 } }, "upsert": true };
        for mut command in [
            doc! { "create": "capped", "capped": true, "size": 4096 },
            doc! { "insert": "capped", "documents": [{}] },
            doc! { "update": "counters", "updates": (0..5).map(upsert).collect::<Vec<_>>() },
            doc! { "create": "first", "viewOn": "counters", "pipeline": [{ "$match": { "_id": 0 } }] },
            doc! { "createIndexes": "places", "indexes": [{ "key": { "area": "2dsphere" }, "name": "area" }] },
        ] {
            command.insert("$db", DATABASE);
            match connection.run(&command, None).await {
                Err(error) if refusal_code(&error) != EXISTS => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether its commands differ from round to round.
    pub fn varies(self) -> bool {
        matches!(self, Self::SlowTransaction | Self::IdleTransaction | Self::LargeRole)
    }

    /// The command of a connection in a round.
    pub fn command(self, connection: u8, round: u32) -> Document {
        let doubled = doc! { "$concat": ["$$value", "$$value"] };
        let text = doc! { "$reduce": { "input": { "$range": [0, 18] }, "initialValue": "x".repeat(32), "in": doubled } };
        let variables = doc! { "a": &text, "b": &text, "c": &text, "d": &text };
        let mut command = match self {
            Self::UnreadStream => {
                doc! { "aggregate": "counters", "pipeline": [{ "$changeStream": {} }], "cursor": {}, "let": variables }
            }
            Self::UnreadTail => doc! { "find": "capped", "tailable": true, "let": variables },
            Self::UnreadUnwind => {
                let stages = bson!([{ "$limit": 1 }, { "$set": { "n": { "$range": [0, 300_000] } } }, { "$unwind": "$n" }]);
                doc! { "aggregate": "counters", "pipeline": stages, "cursor": { "batchSize": 1 } }
            }
            Self::SlowTransaction => in_new_transaction(slow_update(connection + 1)),
            Self::SlowUpdate => slow_update(0),
            Self::StarPolygon => doc! { "insert": "places", "documents": [{ "area": star() }] },
            Self::IdleTransaction => in_new_transaction(doc! { "find": "counters", "filter": { "_id": 0 } }),
            Self::LargeRole => {
                let privilege = |n: i32| doc! { "resource": { "db": DATABASE, "collection": format!("{n:x}") }, "actions": ["find"] };
                let privileges: Vec<_> = (0..2_000).map(privilege).collect();
                doc! { "createRole": format!("large-{}", round % 80), "privileges": privileges, "roles": [] }
            }
            Self::NestedLookups => {
                let join =
                    |inner, _| vec![doc! { "$lookup": { "from": "first", "pipeline": inner, "as": "in" } }];
                doc! { "aggregate": "first", "pipeline": (0..17).fold(Vec::<Document>::new(), join), "cursor": {} }
            }
        };
        command.insert("$db", DATABASE);
        command
    }
}

/// `command` as the first of a transaction in a new session.
pub fn in_new_transaction(mut command: Document) -> Document {
    let id = Binary { subtype: BinarySubtype::Uuid, bytes: rand::random::<[u8; 16]>().to_vec() };
    command.extend(
        doc! { "lsid": { "id": id }, "txnNumber": 1_i64, "startTransaction": true, "autocommit": false },
    );
    command
}

fn slow_update(id: u8) -> Document {
    let sum = |count: i32, value: Bson| bson!({ "$reduce": { "input": { "$range": [0, count] }, "initialValue": 0, "in": { "$add": ["$$value", value] } } });
    let slow = sum(2_000, sum(2_000, bson!({ "$mod": ["$$this", { "$add": ["$_id", 2] }] })));
    let update = doc! { "q": { "_id": i32::from(id) }, "u": [{ "$set": { "n": slow } }] };
    doc! { "update": "counters", "updates": [update], "maxTimeMS": 500 }
}

fn star() -> Document {
    const VERTICES: i32 = 40_000;
    let vertex = |index: i32| {
        let angle = f64::from(index % VERTICES) * TAU / f64::from(VERTICES);
        let radius = if index % 2 == 0 { 10.0 } else { 0.1 };
        bson!([radius * angle.cos(), radius * angle.sin()])
    };
    doc! { "type": "Polygon", "coordinates": [(0..=VERTICES).map(vertex).collect::<Vec<_>>()] }
}
