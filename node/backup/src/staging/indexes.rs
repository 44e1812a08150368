//! Decides when a restore creates each index of a collection. Pure code.
//!
//! An index that exists before the documents is filled with them, which is quicker than a build. But that works only if the index accepts
//! every document. Two kinds of indexes promise no such thing:
//!
//! - An index with `prepareUnique` refuses new duplicates, and keeps those that it had.
//! - An index whose build was not complete may have been about to fail.
//!
//! Invariant: no index makes a restore refuse a document that the collection had.

use std::collections::BTreeMap;

use bson::{Document, doc};
use bytes::Bytes;
use coffer_document::IndexSpec;
use coffer_keyring::planted;
use coffer_proto::internal::v1::{CollectionDefinition, SearchIndexDefinition};
use coffer_storage::IndexSummary;

/// What a restore does to a collection's indexes after the last document.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct LateIndexes {
    /// The names of the indexes that were created without their option `prepareUnique`, and get it now.
    pub(super) prepare_unique: Vec<String>,
    /// The specifications of indexes to build, grouped by their original builds, because a build fails as a whole. These builds go on in
    /// the background, as they did at the restored moment.
    pub(super) builds: Vec<Vec<Bytes>>,
    /// The search indexes that were being built, or whose build had failed.
    pub(super) search_indexes: Vec<SearchIndexDefinition>,
}

/// The change of an index, as in `collMod`, that sets `prepareUnique`.
pub(super) fn prepare_unique() -> Document {
    doc! { "prepareUnique": true }
}

/// Takes out of `definition` whatever must wait for the documents. `indexes` and `search_indexes` list the collection's indexes with
/// their states, the latter as `$listSearchIndexes` does.
pub(super) fn take_late(
    definition: &mut CollectionDefinition,
    indexes: &[IndexSummary],
    search_indexes: &[Document],
) -> LateIndexes {
    let mut late = LateIndexes::default();
    if planted!(RestoreIndexesFirst) {
        return late;
    }
    let mut builds = BTreeMap::<u64, Vec<Bytes>>::new();
    for stored in std::mem::take(&mut definition.indexes) {
        let specification = Document::from_reader(stored.as_ref()).unwrap_or_default();
        let name = specification.get_str("name").unwrap_or_default();
        let listed = indexes.iter().find(|index| has_name(&index.specification, name));
        if let Some(progress) = listed.and_then(|index| index.progress) {
            builds.entry(progress.build).or_default().push(stored);
        } else if !specification.get_bool("prepareUnique").unwrap_or(false) {
            definition.indexes.push(stored);
        } else if let Some(relaxed) = without_prepare_unique(&specification) {
            definition.indexes.push(relaxed);
            late.prepare_unique.push(name.to_owned());
        } else {
            // A build with `prepareUnique` accepts the duplicates that it finds.
            late.builds.push(vec![stored]);
        }
    }
    late.builds.extend(builds.into_values());
    let is_ready = |name: &str| {
        search_indexes
            .iter()
            .any(|row| has_name(row, name) && row.get_str("status").is_ok_and(|status| status == "READY"))
    };
    late.search_indexes = definition.search_indexes.extract_if(.., |index| !is_ready(&index.name)).collect();
    late
}

fn has_name(index: &Document, name: &str) -> bool {
    index.get_str("name").is_ok_and(|found| found == name)
}

/// `specification` without `prepareUnique`; `None` if that option can't be added to an existing index of this kind.
fn without_prepare_unique(specification: &Document) -> Option<Bytes> {
    let mut relaxed = specification.clone();
    relaxed.remove("prepareUnique");
    IndexSpec::parse_stored(&relaxed).ok()?.with_options(&prepare_unique()).ok()?;
    relaxed.to_vec().ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use coffer_storage::BuildProgress;

    use super::*;

    #[test]
    fn only_indexes_that_accept_all_documents_come_before_the_documents() {
        let index = |name: &str, options: Document| {
            let mut specification = doc! { "v": 2, "key": { name: 1 }, "name": name };
            specification.extend(options);
            specification
        };
        let encode = |specification: &Document| Bytes::from(specification.to_vec().unwrap());
        let unique = || doc! { "unique": true };
        let listed = [
            (index("ready", unique()), None),
            (index("prepared", prepare_unique()), None),
            (index("doomed", unique()), Some(7)),
            (index("companion", doc! {}), Some(7)),
            (index("next", doc! {}), Some(9)),
        ]
        .map(|(specification, build)| IndexSummary {
            specification,
            progress: build.map(|build| BuildProgress { build, documents: 0, of: 1 }),
        });
        let [ready, _, doomed, companion, next] = listed.each_ref().map(|index| encode(&index.specification));
        let statuses = ["READY", "BUILDING", "FAILED"];
        let search =
            statuses.map(|name| SearchIndexDefinition { name: name.to_owned(), ..Default::default() });
        let mut definition = CollectionDefinition {
            indexes: listed.iter().map(|index| encode(&index.specification)).collect(),
            search_indexes: search.to_vec(),
            ..CollectionDefinition::default()
        };

        let late = take_late(
            &mut definition,
            &listed,
            &statuses.map(|status| doc! { "name": status, "status": status }),
        );
        assert_eq!(definition.indexes, [ready, encode(&index("prepared", doc! {}))]);
        assert_eq!(definition.search_indexes, search[..1]);
        let expected = LateIndexes {
            prepare_unique: vec!["prepared".to_owned()],
            builds: vec![vec![doomed, companion], vec![next]],
            search_indexes: search[1..].to_vec(),
        };
        assert_eq!(late, expected);
    }
}
