//! The search indexes of a collection, in one form for all servers. Their changes have no events, so each poll reads them again.
//!
//! | file | content |
//! | --- | --- |
//! | `check` | what becomes of each |
//! | `copy` | gives the target those of the source, and waits for their builds |
//!
//! Invariant: search indexes are compared and changed only if both sides have listed theirs. So a source without search leaves
//! alone the indexes that an operator has prepared in the target.

mod check;
mod copy;

use std::collections::{BTreeMap, BTreeSet};

use bson::{Bson, Document, doc};
use coffer_document::{ErrorCode, compare};
use coffer_search::IndexKind;

pub(crate) use self::check::check;
use crate::catalog::Namespace;
use crate::definition::whole;
use crate::{Error, Server};

/// How servers without search refuse `$listSearchIndexes`. MongoDB 7.0 has a code of its own, and older servers don't know the stage.
const NO_SEARCH: [i32; 5] = [
    ErrorCode::SearchNotEnabled.number(),
    ErrorCode::CommandNotFound.number(),
    ErrorCode::CommandNotSupported.number(),
    6_047_401,
    40_324,
];

/// What is known about the search indexes of a collection.
#[derive(Clone, Default, PartialEq)]
pub enum SearchIndexes {
    /// The server has no search, or was not asked.
    #[default]
    Unlisted,
    /// The login may not list them.
    Hidden,
    /// By name.
    Listed(BTreeMap<String, SearchIndex>),
}

#[derive(Clone, PartialEq)]
pub struct SearchIndex {
    /// Its `type`.
    kind: String,
    definition: Document,
    /// Whether its server may list options that it was not given, as Atlas does.
    has_defaults: bool,
    state: BuildState,
}

#[derive(Clone, PartialEq)]
enum BuildState {
    Building,
    Ready,
    Failed(String),
}

impl SearchIndex {
    /// With its name; `None` if it is being deleted.
    fn of_listing(row: &Document, is_coffer: bool) -> Option<(String, Self)> {
        let state = match row.get_str("status").unwrap_or_default() {
            "DELETING" | "DOES_NOT_EXIST" => return None,
            "FAILED" => BuildState::Failed(row.get_str("message").unwrap_or("no reason is given").to_owned()),
            "READY" | "STALE" => BuildState::Ready,
            _ => BuildState::Building,
        };
        let definition = row.get_document("latestDefinition").cloned().unwrap_or_default();
        // Not every version of Atlas lists the type.
        let implied = if definition.contains_key("mappings") { IndexKind::Text } else { IndexKind::Vectors };
        let kind = row.get_str("type").unwrap_or(implied.name()).to_owned();
        Some((
            row.get_str("name").ok()?.to_owned(),
            Self { kind, definition, has_defaults: !is_coffer, state },
        ))
    }

    /// Whether this index of the target is defined as `wanted` is in the source.
    fn is_defined_as(&self, wanted: &Self) -> bool {
        self.kind == wanted.kind && same_options(&wanted.definition, &self.definition, self.has_defaults)
    }

    fn has_failed(&self) -> bool {
        matches!(self.state, BuildState::Failed(_))
    }
}

impl SearchIndexes {
    fn listed(&self) -> Option<&BTreeMap<String, SearchIndex>> {
        match self {
            Self::Listed(indexes) => Some(indexes),
            Self::Unlisted | Self::Hidden => None,
        }
    }

    /// What a `target` has otherwise, in words.
    pub fn differences(&self, target: &Self) -> Vec<String> {
        let Some((wanted, present)) = self.listed().zip(target.listed()) else { return Vec::new() };
        let difference = |name: &String| {
            let what = match (wanted.get(name), present.get(name)) {
                (None, _) => "is only in the target".to_owned(),
                (_, None) => "is missing in the target".to_owned(),
                (Some(wanted), Some(present)) if !present.is_defined_as(wanted) => {
                    "has another definition in the target".to_owned()
                }
                (Some(wanted), Some(present)) => match (&wanted.state, &present.state) {
                    (BuildState::Ready, BuildState::Building) => {
                        "is still being built in the target".to_owned()
                    }
                    (BuildState::Ready, BuildState::Failed(why)) => {
                        format!("has failed in the target: {why}")
                    }
                    _ => return None,
                },
            };
            Some(format!("the search index {name} {what}"))
        };
        BTreeSet::from_iter(wanted.keys().chain(present.keys())).into_iter().filter_map(difference).collect()
    }
}

/// The order of options and the types of numbers don't count. `allows_more`: `present` may have further options, but no
/// further fields.
fn same_options(wanted: &Document, present: &Document, allows_more: bool) -> bool {
    let has = |(name, value): (&String, &Bson)| match (value, present.get(name)) {
        (Bson::Document(fields), Some(Bson::Document(others)))
            if name == "fields" && fields.len() != others.len() =>
        {
            false
        }
        (value, other) => other.is_some_and(|other| same_value(value, other, allows_more)),
    };
    (allows_more || wanted.len() == present.len()) && wanted.iter().all(has)
}

fn same_value(wanted: &Bson, present: &Bson, allows_more: bool) -> bool {
    match (wanted, present) {
        (Bson::Document(wanted), Bson::Document(present)) => same_options(wanted, present, allows_more),
        (Bson::Array(wanted), Bson::Array(present)) => {
            wanted.len() == present.len()
                && wanted
                    .iter()
                    .zip(present)
                    .all(|(wanted, present)| same_value(wanted, present, allows_more))
        }
        _ => compare(wanted, present).is_eq(),
    }
}

impl Server {
    pub(crate) async fn search_indexes(&self, name: &Namespace) -> Result<SearchIndexes, Error> {
        Ok(self.search_indexes_with_progress(name).await?.0)
    }

    /// Also returns how many documents the builds have processed together, which only Coffer reports.
    async fn search_indexes_with_progress(&self, name: &Namespace) -> Result<(SearchIndexes, i64), Error> {
        if self.lacks_search.get() {
            return Ok((SearchIndexes::Unlisted, 0));
        }
        let command =
            doc! { "aggregate": &name.collection, "pipeline": [{ "$listSearchIndexes": {} }], "cursor": {} };
        let rows = match self.list(&name.database, command).await {
            Err(Error::Command { code, .. }) if NO_SEARCH.contains(&code) => {
                self.lacks_search.set(true);
                return Ok((SearchIndexes::Unlisted, 0));
            }
            Err(error) if error.has_code(&[ErrorCode::Unauthorized]) => {
                return Ok((SearchIndexes::Hidden, 0));
            }
            Err(error) if error.has_code(&[ErrorCode::NamespaceNotFound]) => Vec::new(),
            rows => rows?,
        };
        let indexes = rows.iter().filter_map(|row| SearchIndex::of_listing(row, self.is_coffer)).collect();
        let processed = rows
            .iter()
            .filter(|row| row.get_str("status").is_ok_and(|status| status == "BUILDING"))
            .filter_map(|row| whole(row.get_document("statistics").ok()?.get("processed")?));
        Ok((SearchIndexes::Listed(indexes), processed.sum()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(status: &str, definition: Document, is_coffer: bool) -> SearchIndexes {
        let row =
            doc! { "name": "s", "status": status, "message": "no room", "latestDefinition": definition };
        SearchIndexes::Listed(SearchIndex::of_listing(&row, is_coffer).into_iter().collect())
    }

    #[test]
    fn only_mongodb_may_add_options_and_nobody_may_add_fields() {
        let source = listed(
            "READY",
            doc! { "mappings": { "fields": { "a": { "type": "autocomplete", "minGrams": 2 } } } },
            true,
        );
        let is_equal = |fields: Document| {
            [true, false].map(|is_coffer| {
                let target = listed("READY", doc! { "mappings": { "fields": fields.clone() } }, is_coffer);
                source.differences(&target).is_empty()
            })
        };
        assert_eq!(is_equal(doc! { "a": { "minGrams": 2.0, "type": "autocomplete" } }), [true, true]);
        assert_eq!(
            is_equal(doc! { "a": { "type": "autocomplete", "minGrams": 2, "maxGrams": 15 } }),
            [false, true]
        );
        assert_eq!(is_equal(doc! { "a": { "type": "autocomplete", "minGrams": 3 } }), [false, false]);
        assert_eq!(
            is_equal(doc! { "a": { "type": "autocomplete", "minGrams": 2 }, "b": {} }),
            [false, false]
        );
    }

    #[test]
    fn an_index_that_serves_in_the_source_must_serve_in_the_target() {
        let with = |status| listed(status, doc! { "mappings": {} }, true);
        let differences = |source, target| with(source).differences(&with(target)).join("");
        assert_eq!(differences("READY", "BUILDING"), "the search index s is still being built in the target");
        assert_eq!(differences("READY", "FAILED"), "the search index s has failed in the target: no room");
        assert_eq!(differences("READY", "DELETING"), "the search index s is missing in the target");
        assert_eq!(differences("DELETING", "READY"), "the search index s is only in the target");
        assert_eq!(differences("FAILED", "FAILED"), "");
        assert!(SearchIndexes::Unlisted.differences(&with("READY")).is_empty());
    }
}
