//! `$text` and `$near`: conditions that get their meaning from an index, and give their matches a score or a distance.

use std::sync::Arc;

use bson::Document;

use super::{Filter, condition::Condition};
use crate::{
    DocumentError, IndexSpec, Metadata, Variables,
    geo::{Near, Surface},
    text::{TextQuery, TextSearch},
};

/// A filter has at most one.
#[derive(Clone)]
pub(super) enum Search {
    /// Before the index is known.
    Query(Arc<TextQuery>),
    Text {
        search: Arc<TextSearch>,
        /// Whether only documents with one of the terms are tested.
        has_term: bool,
    },
    Near(Arc<Near>),
}

impl Search {
    pub(super) fn matches(&self, document: &Document) -> Result<bool, DocumentError> {
        match self {
            Self::Query(_) => Err(self.misplaced()),
            Self::Text { search, has_term } => search.matches(document, *has_term),
            Self::Near(near) => Ok(near.nearest(document).is_some()),
        }
    }

    pub(super) fn operator(&self) -> &'static str {
        if let Self::Near(_) = self { "$near" } else { "$text" }
    }

    /// The error where no collection is searched.
    pub(super) fn misplaced(&self) -> DocumentError {
        match self {
            Self::Near(_) => DocumentError::location(
                5626500,
                "$near and $nearSphere are not allowed in this context: use $geoWithin, or the stage $geoNear",
            ),
            _ => DocumentError::bad_value("$text is not allowed in this context"),
        }
    }
}

impl Condition {
    fn search(&self) -> Option<&Search> {
        match self {
            Self::Search(search) => Some(search),
            Self::And(parts) | Self::Or(parts) => parts.iter().find_map(Self::search),
            Self::Not(part) => part.search(),
            _ => None,
        }
    }

    /// Refuses searches that no index could answer.
    pub(super) fn check_searches(&self) -> Result<(), DocumentError> {
        let why = match (self, self.search()) {
            (Self::Not(_), Some(_)) => "$text and $near can't be negated",
            (Self::Or(parts), Some(Search::Near(_))) if parts.len() > 1 => "$near can't stand in an $or",
            (Self::And(parts) | Self::Or(parts), Some(_)) => {
                match parts.iter().filter_map(Self::search).count() {
                    1 => return parts.iter().try_for_each(Self::check_searches),
                    _ => "a filter can have only one $text or $near",
                }
            }
            _ => return Ok(()),
        };
        Err(DocumentError::bad_value(why))
    }

    /// With another search, or without one.
    fn with_search(&self, search: Option<&Search>) -> Self {
        let replaced = |parts: &[Self]| parts.iter().map(|part| part.with_search(search)).collect();
        match self {
            Self::Search(_) => search.cloned().map_or(Self::And(Vec::new()), Self::Search),
            Self::And(parts) => Self::And(replaced(parts)),
            Self::Or(parts) => Self::Or(replaced(parts)),
            other => other.clone(),
        }
    }
}

impl Filter {
    pub(crate) fn of_near(near: Near, variables: &Arc<Variables>) -> Self {
        Self::new(Condition::Search(Search::Near(Arc::new(near))), variables.clone())
    }

    /// Gives its `$text` or `$near` the meaning that it has in a collection with these ready indexes.
    ///
    /// # Errors
    /// `IndexNotFound` or `NoQueryExecutionPlans` without a suitable index; `BadValue` for too many terms.
    pub fn for_indexes<'i>(
        &self,
        indexes: impl Iterator<Item = &'i IndexSpec>,
    ) -> Result<Self, DocumentError> {
        let search = match self.root.search() {
            None | Some(Search::Text { .. }) => return Ok(self.clone()),
            Some(Search::Near(near)) => Search::Near(Arc::new(on_index(near, indexes)?)),
            Some(Search::Query(query)) => {
                let fields = indexes.filter_map(IndexSpec::text).next().ok_or_else(no_text_index)?;
                Search::Text { search: Arc::new(query.for_index(fields)?), has_term: false }
            }
        };
        Ok(Self::new(self.root.with_search(Some(&search)), self.variables.clone()))
    }

    /// Checks it for a collection that doesn't exist, or a view.
    ///
    /// # Errors
    /// `IndexNotFound` for `$text`, and `NamespaceNotFound` for a `$geoNear` that needs an index to know its field.
    pub fn check_without_collection(&self) -> Result<(), DocumentError> {
        match self.root.search() {
            Some(Search::Query(_)) => Err(no_text_index()),
            Some(Search::Near(near)) if near.path.is_none() => {
                Err(DocumentError::namespace_not_found("$geoNear needs a collection with a geospatial index"))
            }
            _ => Ok(()),
        }
    }

    /// Itself, if it can test documents outside of a collection.
    pub(crate) fn without_search(self) -> Result<Self, DocumentError> {
        self.root.search().map(Search::misplaced).map_or(Ok(self), Err)
    }

    /// What is left to test of the documents that the index of its search has found.
    pub(crate) fn after_search(&self) -> Self {
        let rest = self.text().filter(|search| !search.is_decided_by_terms());
        let rest = rest.map(|search| Search::Text { search: search.clone(), has_term: true });
        Self::new(self.root.with_search(rest.as_ref()), self.variables.clone())
    }

    /// Whether it has a `$text`.
    pub fn has_text(&self) -> bool {
        matches!(self.root.search(), Some(Search::Query(_) | Search::Text { .. }))
    }

    pub(crate) fn text(&self) -> Option<&Arc<TextSearch>> {
        if let Search::Text { search, .. } = self.root.search()? { Some(search) } else { None }
    }

    pub(crate) fn near(&self) -> Option<&Arc<Near>> {
        if let Search::Near(near) = self.root.search()? { Some(near) } else { None }
    }

    /// Whether it has a `$text` or a `$near`.
    pub fn searches(&self) -> bool {
        self.root.search().is_some()
    }

    /// Whether it has a `$near`, whose matches come nearest first.
    pub fn orders_by_distance(&self) -> bool {
        self.near().is_some()
    }

    /// Checks that its matches have the `wanted` metadata.
    ///
    /// # Errors
    /// 40218.
    pub fn check_metadata(&self, wanted: Metadata) -> Result<(), DocumentError> {
        wanted.check_within(self.available_metadata())
    }

    /// The kinds of metadata that its matches can have.
    pub(crate) fn available_metadata(&self) -> Metadata {
        Metadata::INDEX_KEY
            | match self.root.search() {
                None => Metadata::default(),
                Some(Search::Near(_)) => Metadata::DISTANCE | Metadata::POINT,
                Some(_) => Metadata::TEXT_SCORE | Metadata::SCORE,
            }
    }

    /// The metadata of a match: its score, or its distance.
    pub(crate) fn metadata(&self, document: &Document, wanted: Metadata) -> Document {
        let mut metadata = Document::new();
        if let Some(search) = self.text().filter(|search| search.matches(document, false) == Ok(true)) {
            metadata = (Metadata::TEXT_SCORE | Metadata::SCORE).with_score(search.score(document));
        }
        if let Some((distance, location)) = self.near().and_then(|near| near.nearest(document)) {
            metadata.insert(Metadata::DISTANCE.name(), distance);
            if wanted.has_any(Metadata::POINT) {
                metadata.insert(Metadata::POINT.name(), location);
            }
        }
        metadata
    }

    /// The metadata of a document that a write has `found`; `None` if it has no search.
    pub fn metadata_of(&self, found: &Document) -> Option<Document> {
        self.searches().then(|| self.metadata(found, Metadata::POINT))
    }
}

fn no_text_index() -> DocumentError {
    DocumentError::index_not_found("text index required for $text query: create one on this collection")
}

/// `near` with the field and the surface of its index.
fn on_index<'i>(near: &Near, indexes: impl Iterator<Item = &'i IndexSpec>) -> Result<Near, DocumentError> {
    let fields: Vec<_> = indexes.filter(|index| !index.is_hidden()).flat_map(IndexSpec::geo_fields).collect();
    let has_plane = fields.iter().any(|(_, surface)| *surface != Surface::Sphere);
    let mut defaults = fields.iter().filter(|(_, surface)| has_plane == (*surface != Surface::Sphere));
    let path = match (&near.path, defaults.next(), defaults.next()) {
        (Some(path), ..) | (None, Some(&(path, _)), None) => path,
        (None, None, _) => {
            return Err(DocumentError::index_not_found("$geoNear requires a 2d or 2dsphere index"));
        }
        _ => {
            return Err(DocumentError::index_not_found(
                "there are several geospatial indexes: give $geoNear a key",
            ));
        }
    };
    let mut suitable = fields.iter().filter(|(own, surface)| *own == path && near.suits(*surface));
    let mut near = near.clone();
    (near.path, near.surface) =
        (Some(path.clone()), suitable.next().ok_or_else(crate::plan::no_near_index)?.1);
    Ok(near)
}
