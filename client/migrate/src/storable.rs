//! Finds the documents that MongoDB stores and Coffer refuses, with the code that a member uses.

use bson::{Bson, Document, RawDocument, doc};
use coffer_document::ErrorCode;
use coffer_document::{
    DocumentError, IndexSpec, MAX_KEY_BYTES, MAX_STORED_NESTING, encode_key, validate_document,
};

use crate::catalog::{Namespace, Size};
use crate::definition::Definition;
use crate::documents::Key;
use crate::{Error, Server};

/// Of each collection.
const MAX_NAMED: usize = 20;

/// The documents of a collection that can't move.
#[derive(Default)]
pub struct Obstacles {
    /// Which document, and why.
    pub named: Vec<(String, String)>,
    pub further: u64,
    /// Measurements that can move, but get an `_id`.
    pub without_id: u64,
}

impl Server {
    /// Reads a whole collection.
    pub(crate) async fn obstacles_in(
        &self,
        name: &Namespace,
        definition: &Definition,
        size: Size,
    ) -> Result<Obstacles, Error> {
        let mut indexes = vec![IndexSpec::id_index_with(definition.collation().unwrap_or_default())];
        indexes.extend(definition.indexes.values().filter_map(|index| IndexSpec::parse(index).ok()));
        let find = doc! { "find": &name.collection, "batchSize": size.batch() };
        let mut batches = self.cursor(&name.database, find, size.batch()).await?;
        let mut obstacles = Obstacles::default();
        let mut number = 0_u64;
        while let Some(batch) = batches.next().await? {
            for document in batch.documents()? {
                number += 1;
                obstacles.without_id += u64::from(matches!(document.get("_id"), Ok(None)));
                match obstacle(document, &indexes) {
                    None => {}
                    Some(_) if obstacles.named.len() == MAX_NAMED => obstacles.further += 1,
                    Some(why) => {
                        let which = Key::of(document).map(|key| key.to_string());
                        obstacles
                            .named
                            .push((which.unwrap_or(format!("number {number} in natural order")), why));
                    }
                }
            }
        }
        Ok(obstacles)
    }
}

fn obstacle(document: &RawDocument, indexes: &[IndexSpec]) -> Option<String> {
    let decoded = validate_document(document.as_bytes()).and_then(|decoded| {
        decoded.get("_id").map(encode_key).transpose()?;
        Ok(decoded)
    });
    match decoded {
        Err(error) => Some(format!("it has {}", describe(&error))),
        Ok(decoded) => indexes.iter().find_map(|index| {
            let name = index.name();
            match index.entries(&decoded) {
                Err(error) => Some(format!("the index {name} can't hold it, as it has {}", describe(&error))),
                Ok(entries) => {
                    let may_collide = index.is_text()
                        && index.is_unique()
                        && index.entries(&as_searched(&decoded)).ok() != Some(entries);
                    may_collide.then(|| {
                        format!("the unique index {name} would also get its text under names with '$' or '.'")
                    })
                }
            }
        }),
    }
}

/// Without the fields that MongoDB's text indexes skip.
fn as_searched(document: &Document) -> Document {
    fn within(value: &Bson) -> Bson {
        match value {
            Bson::Document(inner) => as_searched(inner).into(),
            Bson::Array(elements) => elements.iter().map(within).collect(),
            other => other.clone(),
        }
    }
    let searched = document.iter().filter(|(name, _)| !name.starts_with('$') && !name.contains('.'));
    searched.map(|(name, value)| (name.clone(), within(value))).collect()
}

/// The error's own message can quote the document.
fn describe(error: &DocumentError) -> String {
    match ErrorCode::of(error.code) {
        Some(ErrorCode::Overflow) => format!("more than {MAX_STORED_NESTING} levels"),
        Some(ErrorCode::InvalidBSON) => {
            "a name twice, text that is not UTF-8, or other invalid BSON".to_owned()
        }
        Some(ErrorCode::KeyTooLong) => format!("a key of more than {} MiB", MAX_KEY_BYTES >> 20),
        _ => format!("a value that Coffer refuses with code {}", error.code),
    }
}

#[cfg(test)]
mod tests {
    use bson::{RawDocumentBuf, rawdoc};

    use super::*;

    #[test]
    fn text_that_only_coffer_indexes_blocks_a_unique_index() {
        for (name, unique, blocks) in
            [("a.b", true, true), ("$a", true, true), ("a", true, false), ("$a", false, false)]
        {
            let index = IndexSpec::parse(&doc! { "key": { "$**": "text" }, "unique": unique }).unwrap();
            let document =
                RawDocumentBuf::from_bytes(doc! { "in": [{ name: "word" }] }.to_vec().unwrap()).unwrap();
            assert_eq!(obstacle(&document, &[index]).is_some(), blocks, "{name}");
        }
    }

    #[test]
    fn what_a_member_would_refuse_is_found_and_not_quoted() {
        let indexes = [IndexSpec::parse(&doc! { "key": { "a": 1 }, "name": "by a" }).unwrap()];
        let nested = |levels| (1..levels).fold(rawdoc! {}, |inner, _| rawdoc! { "b": inner });
        let long = "secret".repeat(MAX_KEY_BYTES / 5);
        let mut not_utf8 = rawdoc! { "b": "secret" }.into_bytes();
        not_utf8[12] = 0xff;
        for (document, expected) in [
            (nested(MAX_STORED_NESTING), None),
            (rawdoc! { "b": long.as_str() }, None),
            (nested(MAX_STORED_NESTING + 1), Some("more than 180 levels")),
            (rawdoc! { "secret": 1, "secret": 2 }, Some("a name twice")),
            (RawDocumentBuf::from_bytes(not_utf8).unwrap(), Some("not UTF-8")),
            (rawdoc! { "_id": long.as_str() }, Some("it has a key of more than 1 MiB")),
            (rawdoc! { "a": long.as_str() }, Some("the index by a can't hold it")),
        ] {
            match (obstacle(&document, &indexes), expected) {
                (Some(why), Some(expected)) => {
                    assert!(why.contains(expected) && !why.contains("secret"), "{why}")
                }
                (why, expected) => assert_eq!(why.as_deref(), expected),
            }
        }
    }
}
