//! Which fields an index has, and how.

mod text;
mod vectors;

use std::collections::BTreeMap;

use bson::{Bson, Document};
use coffer_document::DocumentError;

use crate::{analyzer::Analyzer, options::as_number, value::ValueType, vector::Similarity};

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
    /// The rules for the top level of a document.
    pub(crate) root: Mapping,
    /// The rules for every field below a dynamic mapping that doesn't name it.
    pub(crate) dynamic: Mapping,
    pub(crate) vectors: Vec<VectorField>,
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

/// A field of the type `autocomplete`.
pub(crate) struct GramsField {
    pub analyzer: Analyzer,
    pub part: WordPart,
    pub min_length: usize,
    pub max_length: usize,
    pub folds_diacritics: bool,
}

/// Which parts of a word `autocomplete` finds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WordPart {
    Start,
    End,
    Any,
}

pub(crate) struct VectorField {
    pub path: String,
    pub dimensions: usize,
    pub similarity: Similarity,
}

impl Definition {
    /// Parses a definition.
    ///
    /// # Errors
    /// `BadValue`, which names what is wrong or not supported.
    pub fn parse(kind: IndexKind, definition: &Document) -> Result<Self, DocumentError> {
        let parsed = match kind {
            IndexKind::Text => text::parse(definition),
            IndexKind::Vectors => vectors::parse(definition),
        };
        parsed.map_err(|error| DocumentError::bad_value(error.message))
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

    /// About how many bytes of blocks are written again when a document of `document_bytes` changes or goes.
    pub fn rewritten_bytes(&self, document_bytes: usize) -> usize {
        match self.kind {
            IndexKind::Text => 16 * document_bytes,
            IndexKind::Vectors => self.vectors.iter().map(|field| 40 * field.dimensions).sum(),
        }
    }

    /// The rules for the field `name` within `parent`, if it is indexed.
    pub(crate) fn child<'a>(&'a self, parent: &'a Mapping, name: &str) -> Option<&'a Mapping> {
        parent.children.get(name).or_else(|| parent.is_dynamic.then_some(&self.dynamic))
    }

    /// The rules for a dotted path, if it is indexed.
    pub(crate) fn mapping(&self, path: &str) -> Option<&Mapping> {
        path.split('.').try_fold(&self.root, |parent, name| self.child(parent, name))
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
    /// The mappings below it that have a name, with their dotted paths.
    pub fn descendants(&self) -> Vec<(String, &Self)> {
        let mut all = Vec::new();
        for (name, child) in &self.children {
            all.push((name.clone(), child));
            all.extend(
                child.descendants().into_iter().map(|(path, mapping)| (format!("{name}.{path}"), mapping)),
            );
        }
        all
    }

    /// The rules at a dotted path below it, which are added if they are missing.
    fn entry(&mut self, path: &str) -> &mut Self {
        path.split('.').fold(self, |parent, name| parent.children.entry(name.to_owned()).or_default())
    }
}
