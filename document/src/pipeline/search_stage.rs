//! The stages that read a search index. The host checks their specifications, and produces their rows.

use bson::{Bson, Document};

use crate::{DocumentError, Metadata, compare::type_name};

/// `$search`, `$searchMeta`, `$vectorSearch` or `$listSearchIndexes`, as it was written.
#[derive(Clone)]
pub struct SearchStage {
    /// With its dollar sign.
    pub name: String,
    /// Its argument.
    pub specification: Document,
}

impl SearchStage {
    /// Whether a stage with this name is one.
    pub fn is_named(name: &str) -> bool {
        matches!(name, "$search" | "$searchMeta" | "$vectorSearch" | "$listSearchIndexes")
    }

    pub(super) fn parse(name: &str, argument: &Bson) -> Result<Self, DocumentError> {
        let specification = argument.as_document().ok_or_else(|| {
            DocumentError::failed_to_parse(format!(
                "{name} takes an object, but found {}",
                type_name(argument)
            ))
        })?;
        Ok(Self { name: name.to_owned(), specification: crate::memory::copy_document(specification)? })
    }

    /// The kinds of metadata that hold the score of its rows.
    pub fn scores(&self) -> Metadata {
        match self.name.as_str() {
            "$search" => Metadata::SEARCH_SCORE | Metadata::SCORE,
            "$vectorSearch" => Metadata::VECTOR_SCORE | Metadata::SCORE,
            _ => Metadata::default(),
        }
    }
}
