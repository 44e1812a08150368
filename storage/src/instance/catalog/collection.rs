//! The parsed records of one collection.

use std::sync::Arc;

use bson::{Document, doc};
use coffer_document::{Collation, DocumentError, IndexSpec, View, decode_argument, decode_document};
use coffer_proto::internal::v1::{CollectionOptions, CollectionOptionsRecord, IndexBuild};
use coffer_search::Format;

use super::{Index, SearchIndex, Validator};
use crate::{
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::wire,
};

/// The unlisted index of a time series.
pub const TIME_INDEX: &str = "$time";

/// Options and indexes of a collection.
#[derive(Default)]
pub struct CollectionCatalog {
    /// As they were given.
    pub options: CollectionOptions,
    /// Its default collation. Taken from the index of `_id` or of the time, so that both always have the same version.
    pub collation: Collation,
    /// Its definition, if it is a view.
    pub view: Option<View>,
    /// Its validator.
    pub validator: Option<Validator>,
    /// Its indexes in the order of their creation. That of `_id` is among them only with a default collation.
    pub indexes: Vec<Arc<Index>>,
    /// The versions of its search indexes, in the order of their creation. Plans and lists of indexes don't know them.
    pub search_indexes: Vec<Arc<SearchIndex>>,
}

impl CollectionCatalog {
    /// Parses the records of its indexes of both kinds, with their keys, and of its options; `None` if there are none. `before` is the
    /// previous entry.
    ///
    /// # Errors
    /// A record is corrupted, or of a later version.
    pub(super) fn parse<B: AsRef<[u8]>>(
        instance: &DatabaseInstance,
        index_records: impl Iterator<Item = Result<(B, B), StorageError>>,
        options: Option<Vec<u8>>,
        before: Option<&Self>,
    ) -> Result<Option<Self>, StorageError> {
        let mut indexes = Vec::new();
        let mut search_indexes = Vec::new();
        for item in index_records {
            let (key, value) = item?;
            if key.as_ref().starts_with(Key::SEARCH_INDEXES) {
                let index = SearchIndex::decode(key.as_ref(), value.as_ref());
                search_indexes.push(Arc::new(index.map_err(|error| instance.record(error))?));
                continue;
            }
            let mut index =
                Index::decode(key.as_ref(), value.as_ref()).map_err(|error| instance.record(error))?;
            let known = before.and_then(|before| before.indexes.iter().find(|known| known.id == index.id));
            if let Some(known) =
                known.filter(|known| known.record.specification == index.record.specification)
            {
                index.usage = known.usage.clone();
            }
            indexes.push(Arc::new(index));
        }
        let Some(bytes) = options else {
            let has_any = !indexes.is_empty() || !search_indexes.is_empty();
            return Ok(has_any.then(|| Self { indexes, search_indexes, ..Self::default() }));
        };
        let what = "collection options";
        let record: CollectionOptionsRecord =
            wire::decode(what, &bytes, |r: &CollectionOptionsRecord| r.format)
                .map_err(|error| instance.record(error))?;
        let options = record.options.unwrap_or_default();
        let view =
            parse_view(&options).map_err(|error| instance.record(wire::WireError::refused(what, &error)))?;
        let primary = indexes.iter().find(|index| is_primary(index, &options) && index.is_ready());
        let collation = primary
            .map(|index| index.spec.collation())
            .or(view.as_ref().map(|view| &view.collation))
            .cloned()
            .unwrap_or_default();
        let validator = Validator::parse(&options, &collation)
            .map_err(|error| instance.record(wire::WireError::refused(what, &error)))?;
        Ok(Some(Self { options, collation, view, validator, indexes, search_indexes }))
    }

    /// The index of `_id` as lists show it; a time series has none.
    pub fn id_index(&self) -> Option<Document> {
        let mut shown = IndexSpec::id_index_with(self.collation.clone()).to_document();
        if let Some(name) = &self.options.clustered_index {
            shown.extend(doc! { "name": name, "unique": true });
            shown.extend(
                self.options
                    .expire_after_seconds
                    .map(|seconds| ("expireAfterSeconds".to_owned(), seconds.into())),
            );
            shown.insert("clustered", true);
        }
        self.options.time_series.is_none().then_some(shown)
    }

    /// The number of indexes in replies, where MongoDB counts no clustered one.
    pub fn counted_indexes(&self) -> usize {
        self.secondary_indexes().count()
            + usize::from(self.options.time_series.is_none() && self.options.clustered_index.is_none())
    }

    /// The ready indexes by which documents expire.
    pub fn ttl_indexes(&self) -> impl Iterator<Item = IndexSpec> {
        let own = self.options.expire_after_seconds.map(|seconds| {
            let primary = self.indexes.iter().find(|index| is_primary(index, &self.options));
            primary.map_or_else(IndexSpec::id_index, |index| index.spec.clone()).expiring_after(seconds)
        });
        self.ready_specs().filter(|spec| spec.expire_after_seconds().is_some()).cloned().chain(own)
    }

    /// The specifications of the complete indexes.
    pub fn ready_specs(&self) -> impl Iterator<Item = &IndexSpec> {
        self.indexes.iter().filter(|index| index.is_ready()).map(|index| &index.spec)
    }

    /// The indexes that users have created.
    pub fn secondary_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        self.indexes.iter().filter(|index| !is_primary(index, &self.options) && index.replaces().is_none())
    }

    /// The versions of the search index with this name: one, or the one that serves and then its replacement.
    pub fn search_versions(&self, name: &str) -> impl Iterator<Item = &Arc<SearchIndex>> {
        self.search_indexes.iter().filter(move |index| index.given.name == name)
    }

    /// The latest version of each search index.
    pub fn latest_search_indexes(&self) -> impl Iterator<Item = &SearchIndex> {
        let is_latest =
            |index: &&SearchIndex| self.search_versions(&index.given.name).all(|other| other.id <= index.id);
        self.search_indexes.iter().map(|index| &**index).filter(is_latest)
    }

    /// A search index that should be built again in `format`. Each is tried once: a version that has failed stays the latest.
    pub fn outdated_search_index(&self, format: Format) -> Option<&SearchIndex> {
        self.latest_search_indexes().find(|index| index.is_ready() && index.definition.is_outdated_by(format))
    }

    /// Whether the build that is continued next replaces an index for a new release. No client has asked for such a build.
    pub fn is_rebuilding(&self) -> bool {
        if let Some(build) = self.oldest_build() {
            return build.replaces != 0;
        }
        // A rebuild of a search index keeps the number of its version.
        self.search_indexes.iter().find(|index| index.is_building()).is_some_and(|new| {
            self.search_versions(&new.given.name)
                .any(|old| old.id != new.id && old.record.version == new.record.version)
        })
    }

    /// The prefixes of the entries of its indexes of both kinds.
    pub fn entry_prefixes(&self) -> impl Iterator<Item = Vec<u8>> {
        let search = self.search_indexes.iter().map(|index| Key::search_entries(index.id));
        self.indexes.iter().map(|index| Key::entries(index.id)).chain(search)
    }

    /// Whether an index of either kind is being built.
    pub fn is_building(&self) -> bool {
        self.oldest_build().is_some() || self.search_indexes.iter().any(|index| index.is_building())
    }

    /// The oldest unfinished build of an ordinary index.
    pub fn oldest_build(&self) -> Option<&IndexBuild> {
        self.indexes.iter().filter_map(|index| index.record.build.as_ref()).min_by_key(|build| build.id)
    }
}

fn is_primary(index: &Index, options: &CollectionOptions) -> bool {
    index.spec.is_id_index() || (options.time_series.is_some() && index.spec.name() == TIME_INDEX)
}

/// The view that `options` define, if any.
///
/// # Errors
/// None for stored options.
pub fn parse_view(options: &CollectionOptions) -> Result<Option<View>, DocumentError> {
    let Some(view) = &options.view else { return Ok(None) };
    let stages =
        decode_argument(&view.pipeline)?.values().filter_map(|stage| stage.as_document().cloned()).collect();
    let collation = if options.collation.is_empty() {
        Collation::default()
    } else {
        Collation::parse(&decode_document(&options.collation)?)?
    };
    Ok(Some(View { source: view.source.clone(), stages, collation }))
}
