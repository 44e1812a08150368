//! The specification of an index.

use std::{fmt, sync::Arc};

use bson::{Document, doc};

use super::{
    field::{FieldKind, IndexField},
    kind::{self, IndexKind},
    parse,
    partial::PartialFilter,
};
use crate::{Collation, DocumentError, Filter, Rules, geo::Surface, path::FieldPath, text::TextFields};

/// An index as `createIndexes` takes it in its `indexes` and `listIndexes` returns it.
///
/// ```
/// use bson::doc;
/// use coffer_document::IndexSpec;
/// let spec = IndexSpec::parse(&doc! {"key": {"a": 1, "b.c": -1}, "unique": true})?;
/// assert_eq!(spec.name(), "a_1_b.c_-1");
/// let entries = spec.entries(&doc! {"_id": 1, "a": [5, 6, 5], "b": {"c": "x"}})?;
/// assert_eq!(entries.keys.len(), 2);
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct IndexSpec {
    pub(super) name: String,
    /// The fields as specified, for lists of indexes.
    pub(super) key_pattern: Document,
    pub(super) fields: Vec<IndexField>,
    pub(super) kind: IndexKind,
    /// The options of its kind.
    pub(super) options: Document,
    /// Whether writes may add no duplicates, while older ones remain.
    pub(super) prepare_unique: bool,
    pub(super) holds_documents: bool,
    pub(super) key_version: u32,
    /// Only shown: libraries compare it with what they have asked for.
    pub(super) background: Option<bool>,
    pub(super) unique: bool,
    pub(super) sparse: bool,
    pub(super) hidden: bool,
    pub(super) partial: Option<PartialFilter>,
    pub(super) expire_after_seconds: Option<i32>,
    pub(super) collation: Collation,
    /// Whether its document contains the collation. It contains `simple` only where another one would be inherited.
    pub(super) shows_collation: bool,
}

impl IndexSpec {
    /// Parses a specification: `key`, and the options `name`, `unique`, `sparse`, `partialFilterExpression`,
    /// `expireAfterSeconds`, `hidden`, `v` (1 or 2, without a difference) `collation`, and those of its kind. The default
    /// `name` is derived from the fields. `background`, `dropDups` and `ns`, sent by older clients, have no effect; the first
    /// is kept.
    ///
    /// # Errors
    ///
    /// `FailedToParse` without a key, `TypeMismatch` for an option of a wrong type, `InvalidIndexSpecificationOption`
    /// for an unknown one, `CannotCreateIndex` for invalid keys and combinations, 13103 for more than
    /// [`crate::MAX_INDEX_FIELDS`] fields, 31303 and 16764 for invalid hashed fields, and those of
    /// [`crate::Filter::parse`] for the partial filter.
    pub fn parse(spec: &Document) -> Result<Self, DocumentError> {
        Self::parse_in(spec, Collation::SIMPLE)
    }

    /// As [`IndexSpec::parse`], for a collection with a `default` collation, which an index without its own inherits.
    ///
    /// # Errors
    ///
    /// As [`IndexSpec::parse`].
    pub fn parse_in(spec: &Document, default: &Collation) -> Result<Self, DocumentError> {
        Self::parse_by(spec, default, Rules::default())
    }

    /// As [`IndexSpec::parse_in`], for a command of the log.
    ///
    /// # Errors
    ///
    /// As [`IndexSpec::parse`].
    pub fn parse_by(spec: &Document, default: &Collation, rules: Rules) -> Result<Self, DocumentError> {
        let spec = parse::parse(spec, default, rules)?;
        if spec.needs_searches() && rules.lacks_searches() {
            return Err(DocumentError::cannot_create_index(
                "a member runs an older release without this kind of index: upgrade all members",
            ));
        }
        let background = spec.background.filter(|_| !rules.drops_background_option());
        Ok(Self { shows_collation: !spec.collation.is_simple() || !default.is_simple(), background, ..spec })
    }

    /// A specification without unknown options, for `ignoreUnknownIndexOptions`.
    pub fn without_unknown_options(spec: Document) -> Document {
        spec.into_iter()
            .filter(|(option, _)| parse::OPTIONS.iter().chain(&kind::OPTIONS).any(|known| known == option))
            .collect()
    }

    /// The same index with keys of this version of the collation data.
    ///
    /// # Errors
    ///
    /// As [`Collation::with_version`].
    pub fn with_collation_version(mut self, version: u32) -> Result<Self, DocumentError> {
        if self.collation.version().is_some_and(|own| own != version) {
            self.collation = self.collation.with_version(version)?;
            if let Some(partial) = &mut self.partial {
                *partial = PartialFilter::parse(&partial.document, &self.collation, Rules::default())?;
            }
        }
        Ok(self)
    }

    /// The same with keys of this [version](super::INDEX_KEY_VERSION).
    #[must_use]
    pub fn with_key_version(self, key_version: u32) -> Self {
        Self { key_version, ..self }
    }

    /// The first version that has its keys; 0 if they have none.
    pub fn key_version(&self) -> u32 {
        self.key_version_within(self.key_version)
    }

    /// The same if it were built anew with `version`.
    pub fn key_version_within(&self, version: u32) -> u32 {
        match self.kind {
            IndexKind::Plain => 0,
            IndexKind::Geo(crate::geo::Surface::Sphere) => version,
            _ => 1,
        }
    }

    /// How its keys and its partial filter compare strings.
    pub fn collation(&self) -> &Collation {
        &self.collation
    }

    /// Parses a stored specification, created by [`IndexSpec::to_document`].
    ///
    /// # Errors
    ///
    /// As [`IndexSpec::parse`], except for the size.
    pub fn parse_stored(spec: &Document) -> Result<Self, DocumentError> {
        parse::read(spec, Collation::SIMPLE, Rules::default())
    }

    /// The specification in the format of `listIndexes`, which [`IndexSpec::parse_stored`] can parse.
    pub fn to_document(&self) -> Document {
        let mut shown = doc! {"v": 2, "key": self.key_pattern.clone(), "name": self.name.clone()};
        if let Some(background) = self.background {
            shown.insert("background", background);
        }
        for (option, set) in [
            ("unique", self.unique),
            ("sparse", self.sparse),
            ("hidden", self.hidden),
            ("prepareUnique", self.prepare_unique),
        ] {
            // The index of `_id` is unique without the option.
            if set && !self.is_id_index() {
                shown.insert(option, true);
            }
        }
        if let Some(partial) = &self.partial {
            shown.insert("partialFilterExpression", partial.document.clone());
        }
        if let Some(seconds) = self.expire_after_seconds {
            shown.insert("expireAfterSeconds", seconds);
        }
        shown.extend(self.options.clone());
        if self.shows_collation {
            shown.insert("collation", self.collation.to_document());
        }
        shown
    }

    /// Its name, unique in the collection.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its fields as specified, such as `{a: 1, b: "hashed"}`.
    pub fn key_pattern(&self) -> &Document {
        &self.key_pattern
    }

    /// Whether keys must be unique.
    pub fn is_unique(&self) -> bool {
        self.unique
    }

    /// Whether documents without any of the fields are excluded.
    pub fn is_sparse(&self) -> bool {
        self.sparse
    }

    /// Whether it contains only documents that match a filter.
    pub fn is_partial(&self) -> bool {
        self.partial.is_some()
    }

    /// Whether the planner ignores it.
    pub fn is_hidden(&self) -> bool {
        self.hidden
    }

    /// The TTL in seconds; None if documents don't expire.
    pub fn expire_after_seconds(&self) -> Option<i32> {
        self.expire_after_seconds
    }

    /// Whether a write may not give a document the key of another: `unique` or `prepareUnique`.
    pub fn refuses_duplicates(&self) -> bool {
        self.unique || self.prepare_unique
    }

    /// Checks that a time series can have it.
    ///
    /// # Errors
    /// `InvalidOptions`.
    pub fn check_for_time_series(&self) -> Result<(), DocumentError> {
        if self.refuses_duplicates()
            || self.is_text()
            || (self.expire_after_seconds().is_some() && !self.is_partial())
        {
            return Err(DocumentError::invalid_options(
                "a time series can have no unique or text index, and a TTL index only with a partial filter",
            ));
        }
        Ok(())
    }

    /// Whether members before feature version 10 couldn't read it.
    pub fn needs_searches(&self) -> bool {
        !self.is_plain() || !self.options.is_empty() || self.prepare_unique
    }

    /// Whether its keys are values of fields, or their hashes.
    pub fn is_plain(&self) -> bool {
        matches!(self.kind, IndexKind::Plain)
    }

    /// Whether it is a text index.
    pub fn is_text(&self) -> bool {
        self.text().is_some()
    }

    /// The same index with a copy of each document in its entry, if it `holds`: a range is then read without lookups.
    #[must_use]
    pub fn holding_documents(self, holds: bool) -> Self {
        Self { holds_documents: holds, ..self }
    }

    /// See [`IndexSpec::holding_documents`].
    pub fn holds_documents(&self) -> bool {
        self.holds_documents
    }

    /// The paths on which its keys depend; `None` for any.
    pub fn paths(&self) -> Option<Vec<&str>> {
        let own = self.fields.iter().filter(|field| !field.is_derived() || field.kind == FieldKind::Cell);
        let mut paths: Vec<&str> = own.map(|field| field.path.text()).collect();
        match &self.kind {
            IndexKind::Text(text, suffix) => {
                paths.extend(text.names()?.chain(suffix.iter().map(|field| field.path.text())))
            }
            IndexKind::Wildcard(wildcard) => paths.extend(wildcard.paths()?),
            IndexKind::Plain | IndexKind::Geo(_) => {}
        }
        Some(paths)
    }

    pub(crate) fn kind(&self) -> &IndexKind {
        &self.kind
    }

    /// Whether its entries can cover a query.
    pub(crate) fn shows_values(&self) -> bool {
        self.is_plain() && !self.holds_documents
    }

    pub(crate) fn text(&self) -> Option<&Arc<TextFields>> {
        if let IndexKind::Text(text, _) = &self.kind { Some(text) } else { None }
    }

    pub(crate) fn geo_fields(&self) -> impl Iterator<Item = (&FieldPath, Surface)> {
        self.fields.iter().filter_map(|field| match self.kind {
            IndexKind::Geo(surface) if field.kind == FieldKind::Cell => Some((&field.path, surface)),
            _ => None,
        })
    }

    /// The number of fields before the first derived one.
    pub(crate) fn derived_position(&self) -> usize {
        self.fields.iter().take_while(|field| !field.is_derived()).count()
    }

    pub(crate) fn fields(&self) -> &[IndexField] {
        &self.fields
    }

    /// The documents in a partial index.
    pub fn partial(&self) -> Option<&Filter> {
        self.partial.as_ref().map(|partial| &partial.filter)
    }
}

impl fmt::Debug for IndexSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Field names are confidential.
        f.debug_struct("IndexSpec").field("fields", &self.fields.len()).finish_non_exhaustive()
    }
}
