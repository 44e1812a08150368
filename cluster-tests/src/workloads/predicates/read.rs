//! The ways in which a transaction learns that no document matches.

use bson::{Document, doc};
use coffer_client::{Database, Error};

use super::case::Index;

/// A collection with one document, from which pipelines reach others.
pub(super) const ANCHOR: &str = "anchor";

/// A kind of command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Read {
    Find,
    Count,
    Distinct,
    Group,
    Lookup,
    /// A `$lookup` by `foreignField`, for the first field of the rival's document.
    Join,
    Union,
    Update,
    Delete,
    FindAndModify,
}

impl Read {
    pub(super) const ALL: [Self; 10] = [
        Self::Find,
        Self::Count,
        Self::Distinct,
        Self::Group,
        Self::Lookup,
        Self::Join,
        Self::Union,
        Self::Update,
        Self::Delete,
        Self::FindAndModify,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Find => "find",
            Self::Count => "count",
            Self::Distinct => "distinct",
            Self::Group => "group",
            Self::Lookup => "lookup",
            Self::Join => "join",
            Self::Union => "union",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::FindAndModify => "find-and-modify",
        }
    }

    /// The number of results in `collection`, which is 0 unless it has a match such as `wanted`.
    pub(super) async fn run(
        self,
        database: &Database,
        collection: &str,
        index: &Index,
        wanted: &Document,
    ) -> Result<i64, Error> {
        let reply = database.run_command(&self.command(collection, index, wanted)).await?;
        let length = |items: &Vec<_>| items.len() as i64;
        let results = match self {
            _ if reply.contains_key("writeErrors") => return Err(Error::Invalid(reply.to_string())),
            Self::Distinct => reply.get_array("values").map(length),
            Self::Update | Self::Delete => reply.get_i32("n").map(i64::from),
            Self::FindAndModify => Ok(i64::from(reply.get_document("value").is_ok())),
            _ => reply.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch")).map(length),
        };
        results.map_err(|error| Error::BadAnswer(error.to_string()))
    }

    fn command(self, collection: &str, index: &Index, wanted: &Document) -> Document {
        let filter = &index.filter;
        let stage = index.stage.clone().unwrap_or_else(|| doc! { "$match": filter });
        let field = wanted.keys().next().map_or("_id", String::as_str);
        let change = doc! { "$set": { "seen": true } };
        let unwind = doc! { "$unwind": "$found" };
        let collated = |mut command: Document| {
            command
                .extend(index.collation.clone().map(|collation| ("collation".to_owned(), collation.into())));
            command
        };
        let aggregate = |from: &str, pipeline: &[Document]| {
            collated(doc! { "aggregate": from, "pipeline": pipeline, "cursor": {} })
        };
        match self {
            Self::Find => collated(doc! { "find": collection, "filter": filter }),
            Self::Count => aggregate(collection, &[stage, doc! { "$count": "matches" }]),
            Self::Distinct => collated(doc! { "distinct": collection, "key": field, "query": filter }),
            Self::Group => aggregate(collection, &[stage, doc! { "$group": { "_id": format!("${field}") } }]),
            Self::Lookup => aggregate(
                ANCHOR,
                &[doc! { "$lookup": { "from": collection, "pipeline": [stage], "as": "found" } }, unwind],
            ),
            Self::Join => {
                let join =
                    doc! { "from": collection, "localField": "key", "foreignField": field, "as": "found" };
                // In an array, so that an array is compared as a whole.
                let key = doc! { "$set": { "key": { "$literal": [wanted.get(field)] } } };
                aggregate(ANCHOR, &[key, doc! { "$lookup": join }, unwind])
            }
            Self::Union => {
                let union = doc! { "$unionWith": { "coll": collection, "pipeline": [stage] } };
                aggregate(ANCHOR, &[union, doc! { "$skip": 1 }])
            }
            Self::Update => {
                doc! { "update": collection, "updates": [collated(doc! { "q": filter, "u": change, "multi": true })] }
            }
            Self::Delete => {
                doc! { "delete": collection, "deletes": [collated(doc! { "q": filter, "limit": 0 })] }
            }
            Self::FindAndModify => {
                collated(doc! { "findAndModify": collection, "query": filter, "update": change })
            }
        }
    }
}
