//! What the two transactions of a round read and write. Rounds go through all combinations in a fixed order.

use std::sync::LazyLock;

use bson::{Document, doc};
use coffer_client::{Database, Error};
use serde::Deserialize;

use super::super::scratch::Scratch;
use super::read::Read;
use crate::history::Value;

static INDEXES: LazyLock<Vec<Index>> =
    LazyLock::new(|| serde_json::from_str(include_str!("indexes.json")).expect("indexes.json is valid"));

/// Empty or not, times crossed or not.
const VARIANTS: usize = 4;

/// A kind of index, with a query that uses it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Index {
    name: String,
    /// For `createIndexes`. Without it and `options`, an empty collection doesn't exist.
    index: Option<Document>,
    /// For `create`.
    options: Option<Document>,
    /// Of the index and the query.
    pub(super) collation: Option<Document>,
    pub(super) filter: Document,
    /// The query in a pipeline, if `$match` can't have it.
    pub(super) stage: Option<Document>,
    /// What the two transactions insert; one document stands for both.
    matches: Vec<Document>,
    /// A document that doesn't match.
    other: Document,
}

/// The combination of a round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case {
    pub(super) round: i64,
    pub(super) index: &'static Index,
    pub(super) read: Read,
    is_empty: bool,
    /// Whether each transaction reads a collection that only the other writes.
    is_crossed: bool,
}

impl Case {
    /// The rounds after which all combinations have occurred.
    pub(super) fn count() -> usize {
        INDEXES.len() * Read::ALL.len() * VARIANTS
    }

    /// Every part changes from round to round, so that a short run has each.
    pub(super) fn of(round: i64) -> Self {
        let lap = round as usize / INDEXES.len();
        let index = round as usize % INDEXES.len();
        let read = (lap + index) % Read::ALL.len();
        let variant = (lap / Read::ALL.len() + lap % Read::ALL.len() + index) % VARIANTS;
        Self {
            round,
            index: &INDEXES[index],
            read: Read::ALL[read],
            is_empty: variant < 2,
            is_crossed: variant % 2 == 1,
        }
    }

    /// Its value in a history.
    pub(super) fn value(self) -> Value {
        let contents = if self.is_empty { "empty" } else { "populated" };
        let layout = if self.is_crossed { "crossed" } else { "shared" };
        let words = [self.index.name.as_str(), self.read.name(), contents, layout].map(Value::keyword);
        Value::list([Value::Int(self.round)].into_iter().chain(words))
    }

    /// The collection that the transaction `side` reads, and its rival writes.
    pub(super) fn collection(self, side: usize) -> String {
        Scratch::name(self.round, if self.is_crossed { side } else { 0 })
    }

    /// All its collections.
    pub(super) fn collections(self) -> Vec<String> {
        (0..=usize::from(self.is_crossed)).map(|side| self.collection(side)).collect()
    }

    /// The document that the transaction `side` inserts.
    pub(super) fn document(self, side: usize) -> &'static Document {
        &self.index.matches[side % self.index.matches.len()]
    }

    /// Creates its collections.
    pub(super) async fn create(self, database: &Database) -> Result<(), Error> {
        for name in self.collections() {
            if let Some(options) = &self.index.options {
                let mut create = doc! { "create": &name };
                create.extend(options.clone());
                database.run_command(&create).await?;
            }
            if let Some(mut index) = self.index.index.clone() {
                index.insert("name", &self.index.name);
                index.extend(
                    self.index.collation.clone().map(|collation| ("collation".to_owned(), collation.into())),
                );
                database.run_command(&doc! { "createIndexes": &name, "indexes": [index] }).await?;
            }
            if !self.is_empty {
                database.collection(name).insert_one(self.index.other.clone()).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn rounds_go_through_all_combinations() {
        let combination = |round| Case::of(round as i64).value().as_list().unwrap()[1..].to_vec();
        assert_eq!((0..Case::count()).map(combination).collect::<BTreeSet<_>>().len(), Case::count());
    }
}
