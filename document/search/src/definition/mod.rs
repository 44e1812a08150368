//! Which fields an index has, and how.

mod stored_source;
mod text;
mod vectors;

use std::collections::BTreeMap;

use bson::{Bson, Document};
use coffer_document::DocumentError;

use self::stored_source::StoredSource;
use crate::{
    Format,
    analysis::Analyzer,
    error::invalid_query,
    grams::GramsField,
    keys::{ROOT, Scope},
    options::as_number,
    value::ValueType,
    vector::{Similarity, Sizes},
};

/// Which stage an index serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKind {
    /// `$search` and `$searchMeta`.
    Text,
    /// `$vectorSearch`.
    Vectors,
}

impl IndexKind {
    /// Its `type` in commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Text => "search",
            Self::Vectors => "vectorSearch",
        }
    }

    /// The kind with this `type`.
    ///
    /// # Errors
    /// `BadValue`.
    pub fn parse(name: &str) -> Result<Self, DocumentError> {
        let found = [Self::Text, Self::Vectors].into_iter().find(|kind| kind.name() == name);
        found.ok_or_else(|| {
            DocumentError::bad_value("the type of a search index must be search or vectorSearch")
        })
    }
}

/// A parsed definition.
pub struct Definition {
    kind: IndexKind,
    pub(crate) format: Format,
    /// The rules for the top level of a document.
    pub(crate) root: Mapping,
    /// The rules for every field below a dynamic mapping that doesn't name it.
    pub(crate) dynamic: Mapping,
    pub(crate) vectors: Vec<VectorField>,
    /// The fields of the scopes from 1 on.
    pub(crate) embedded: Vec<EmbeddedField>,
    pub(crate) synonyms: Vec<SynonymSource>,
    stored_source: Option<StoredSource>,
    analyzer_bytes: usize,
    /// Whether a custom analyzer has a filter that the third format has changed.
    differs_in_third_format: bool,
}

/// How the values at one path are indexed.
#[derive(Default)]
pub(crate) struct Mapping {
    /// Whether fields that are not among the `children` are indexed too.
    pub is_dynamic: bool,
    pub children: BTreeMap<String, Mapping>,
    /// The types whose whole values are indexed.
    pub values: Vec<ValueType>,
    /// Whether whole strings are indexed in lower case.
    pub lowers_strings: bool,
    /// One for each analyzer of its strings.
    pub words: Vec<WordsField>,
    pub grams: Option<GramsField>,
    /// Its place in [`Definition::vectors`].
    pub vector: Option<u8>,
    /// Whether the column has the strings as they are, for facets.
    pub has_facet_strings: bool,
    pub places: Option<Places>,
    /// The scope of the documents at the path, if each is indexed by itself.
    pub embedded: Option<Scope>,
}

/// Which GeoJSON a field of the type `geo` indexes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Places {
    Points,
    All,
}

/// A field of the type `embeddedDocuments`.
#[derive(Default)]
pub(crate) struct EmbeddedField {
    pub path: String,
    /// The scope that has the field.
    pub parent: Scope,
    pub mapping: Mapping,
}

/// One element of `synonyms`.
pub(crate) struct SynonymSource {
    pub name: String,
    pub analyzer: Analyzer,
    pub collection: String,
}

/// A field of the type `string`.
pub(crate) struct WordsField {
    /// Its name in `multi`; empty for the main analyzer.
    pub variant: String,
    pub analyzer: Analyzer,
    pub search_analyzer: Analyzer,
    /// Longer strings are left out.
    pub max_characters: Option<usize>,
}

pub(crate) struct VectorField {
    pub path: String,
    pub dimensions: usize,
    pub similarity: Similarity,
    /// `None` if the index has the first format, which has no partitions.
    pub partition_sizes: Option<Sizes>,
}

impl Definition {
    /// Parses the definition of an index that has or gets `format`. The first format refuses what release 0.3.0 doesn't know.
    ///
    /// # Errors
    /// `BadValue`, which names what is wrong or not supported.
    pub fn parse(kind: IndexKind, format: Format, definition: &Document) -> Result<Self, DocumentError> {
        let mut parsed = Self {
            kind,
            format,
            root: Mapping::default(),
            dynamic: Mapping::default(),
            vectors: Vec::new(),
            embedded: Vec::new(),
            synonyms: Vec::new(),
            stored_source: None,
            analyzer_bytes: 0,
            differs_in_third_format: false,
        };
        let result = match kind {
            IndexKind::Text => text::parse(&mut parsed, definition),
            IndexKind::Vectors => vectors::parse(&mut parsed, definition),
        };
        for field in parsed.vectors.iter_mut().filter(|_| format > Format::First) {
            field.partition_sizes = Some(Sizes::USUAL);
        }
        result.map(|()| parsed).map_err(|error| DocumentError::bad_value(error.message))
    }

    /// Whether two definitions differ at most in the order of fields and in the types of numbers, as drivers and JSON files change them.
    pub fn are_same(first: &Document, second: &Document) -> bool {
        first.len() == second.len()
            && first
                .iter()
                .all(|(name, value)| second.get(name).is_some_and(|other| are_same_values(value, other)))
    }

    /// Which stage it serves.
    pub fn kind(&self) -> IndexKind {
        self.kind
    }

    /// An estimate of the memory of its custom analyzers.
    pub fn analyzer_bytes(&self) -> usize {
        self.analyzer_bytes
    }

    /// Whether a stage of this kind can search the index. A text index can have vector fields too.
    pub fn serves(&self, stage: IndexKind) -> bool {
        self.kind == stage || stage == IndexKind::Vectors && !self.vectors.is_empty()
    }

    /// Whether an index with `format` would have other entries.
    pub fn is_outdated_by(&self, format: Format) -> bool {
        self.format < format && (self.format == Format::First || self.differs_in_third_format)
    }

    /// The fields of an encoded document that `storedSource` selects.
    ///
    /// # Errors
    /// The definition has no `storedSource`.
    pub fn stored_source(&self, document: &[u8]) -> Result<Vec<u8>, DocumentError> {
        let missing = || {
            invalid_query(
                "returnStoredSource needs an index with storedSource: add that with updateSearchIndex",
            )
        };
        self.stored_source.as_ref().ok_or_else(missing)?.select(document)
    }

    /// Whether the index has each document's values by its number, for sorts, facets and scores.
    pub(crate) fn has_columns(&self) -> bool {
        self.kind == IndexKind::Text && self.format > Format::First
    }

    /// The field of a scope other than the root.
    pub(crate) fn embedded_field(&self, scope: Scope) -> &EmbeddedField {
        &self.embedded[usize::from(scope) - 1]
    }

    /// The rules for the field `name` within `parent`, if it is indexed.
    pub(crate) fn child<'a>(&'a self, parent: &'a Mapping, name: &str) -> Option<&'a Mapping> {
        parent.children.get(name).or_else(|| parent.is_dynamic.then_some(&self.dynamic))
    }

    /// The rules for the documents of a scope, and the start of the paths within them.
    pub(crate) fn top_of(&self, scope: Scope) -> (&Mapping, &str) {
        if scope == ROOT {
            return (&self.root, "");
        }
        let field = self.embedded_field(scope);
        (&field.mapping, &field.path)
    }

    /// The rules for a dotted path from the top of the collection's documents, if it is indexed in `scope`.
    pub(crate) fn mapping(&self, scope: Scope, path: &str) -> Option<&Mapping> {
        let (top, start) = self.top_of(scope);
        let rest = if scope == ROOT { path } else { path.strip_prefix(start)?.strip_prefix('.')? };
        rest.split('.').try_fold(top, |parent, name| self.child(parent, name))
    }
}

fn are_same_values(first: &Bson, second: &Bson) -> bool {
    match (first, second) {
        (Bson::Document(first), Bson::Document(second)) => Definition::are_same(first, second),
        (Bson::Array(first), Bson::Array(second)) => {
            first.len() == second.len()
                && first.iter().zip(second).all(|(own, other)| are_same_values(own, other))
        }
        _ => first == second || as_number(first).is_some_and(|number| as_number(second) == Some(number)),
    }
}

impl Mapping {
    /// The mappings below it that have a name, with their dotted paths. `path` is its own.
    pub fn descendants(&self, path: &str) -> Vec<(String, &Self)> {
        let mut all = Vec::new();
        for (name, child) in &self.children {
            let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            all.extend(child.descendants(&path));
            all.push((path, child));
        }
        all
    }

    /// The rules at a dotted path below it, which are added if they are missing.
    fn entry(&mut self, path: &str) -> &mut Self {
        path.split('.').fold(self, |parent, name| parent.children.entry(name.to_owned()).or_default())
    }
}
