//! The paths of a wildcard index, and the values of a document at them.
//!
//! A document or a nested array is entered as an empty one. So every path that exists has an entry, which is all that
//! `$exists` needs. The index's multikey bits are a Bloom filter of the paths that have had an array.

use std::sync::LazyLock;

use bson::{Bson, Document};

use super::parse::parse_path;
use crate::{
    DocumentError, Projection,
    number::Number,
    path::{FieldPath, lies_within},
    truth::is_true,
};

static DOCUMENT: LazyLock<Bson> = LazyLock::new(|| Document::new().into());
static ARRAY: Bson = Bson::Array(Vec::new());

/// It covers what lies within one of `included`, or anything if there is none, and within none of `excluded`.
pub(crate) struct Wildcard {
    included: Vec<String>,
    excluded: Vec<String>,
}

type Emit<'e> = dyn FnMut(&str, &Bson) -> Result<(), DocumentError> + 'e;

impl Wildcard {
    /// For the field `name` of a key pattern that also has `others`.
    pub(super) fn parse<'k>(
        name: &str,
        projection: Option<&Bson>,
        mut others: impl Iterator<Item = &'k String>,
    ) -> Result<Self, DocumentError> {
        let mut wildcard = Self { included: Vec::new(), excluded: Vec::new() };
        match (name.rsplit_once('.'), projection) {
            (Some((parent, _)), None) => wildcard.included.push(parse_path(parent)?.text().to_owned()),
            (None, None) if others.next().is_some() => {
                return Err(DocumentError::cannot_create_index(
                    "a compound index on '$**' needs a wildcardProjection without its other fields",
                ));
            }
            (None, None) => wildcard.excluded.push("_id".to_owned()),
            (None, Some(Bson::Document(projection))) if !projection.is_empty() => {
                Projection::parse(projection)?;
                wildcard.add("", projection)?;
                if wildcard.included.is_empty() {
                    wildcard.excluded.push("_id".to_owned());
                } else if wildcard.included == ["_id"] && !wildcard.excluded.is_empty() {
                    wildcard.included.clear();
                }
            }
            (_, Some(Bson::Document(_))) => {
                return Err(DocumentError::failed_to_parse(
                    "a wildcardProjection must name fields, and needs the key '$**'",
                ));
            }
            _ => {
                return Err(DocumentError::type_mismatch("The field 'wildcardProjection' must be an object"));
            }
        }
        match others.find(|other| wildcard.enters(other)) {
            Some(other) => Err(DocumentError::location(
                7246204,
                format!("the field '{other}' overlaps with the wildcard"),
            )),
            None => Ok(wildcard),
        }
    }

    fn add(&mut self, prefix: &str, projection: &Document) -> Result<(), DocumentError> {
        for (name, value) in projection {
            let path = parse_path(&format!("{prefix}{name}"))?.text().to_owned();
            match value {
                Bson::Document(inner) => self.add(&format!("{path}."), inner)?,
                _ if value.as_bool().is_none() && Number::of(value).is_none() => {
                    return Err(DocumentError::location(
                        51271,
                        "a wildcardProjection can only include or exclude fields",
                    ));
                }
                _ => if is_true(value) { &mut self.included } else { &mut self.excluded }.push(path),
            }
        }
        Ok(())
    }

    /// The paths on which its entries depend; `None` for any.
    pub(super) fn paths(&self) -> Option<impl Iterator<Item = &str>> {
        (!self.included.is_empty()).then(|| self.included.iter().map(String::as_str))
    }

    /// Whether the values at `path` have entries.
    pub(crate) fn covers(&self, path: &str) -> bool {
        let within = |paths: &[String]| paths.iter().any(|whole| lies_within(path, whole));
        (self.included.is_empty() || within(&self.included)) && !within(&self.excluded)
    }

    /// Whether something at or within `path` has entries.
    fn enters(&self, path: &str) -> bool {
        self.covers(path) || self.included.iter().any(|inner| lies_within(inner, path))
    }

    /// Whether an index with these `multikey` bits may have met an array along `path`.
    pub(crate) fn may_have_array(multikey: u64, path: &FieldPath) -> bool {
        let path = path.text();
        path.match_indices('.')
            .map(|(dot, _)| &path[..dot])
            .chain([path])
            .any(|start| multikey & bit(start) != 0)
    }

    /// Calls `emit` with each path and value below `path`, which is empty or ends with a dot. Returns the multikey bits.
    pub(super) fn visit(
        &self,
        document: &Document,
        path: &mut String,
        emit: &mut Emit<'_>,
    ) -> Result<u64, DocumentError> {
        let length = path.len();
        let mut multikey = 0;
        // No filter can reach a name with a dot.
        for (name, value) in document.iter().filter(|(name, _)| !name.contains('.')) {
            path.truncate(length);
            path.push_str(name);
            if !self.enters(path) {
                continue;
            }
            let is_covered = self.covers(path);
            let values = match value {
                Bson::Array(elements) => {
                    multikey |= bit(path);
                    if elements.is_empty() { &[Bson::Undefined] } else { &elements[..] }
                }
                single => std::slice::from_ref(single),
            };
            for value in values {
                if is_covered {
                    emit(
                        path,
                        match value {
                            Bson::Document(_) => &DOCUMENT,
                            Bson::Array(_) => &ARRAY,
                            leaf => leaf,
                        },
                    )?;
                }
                if let Bson::Document(inner) = value {
                    path.push('.');
                    multikey |= self.visit(inner, path, emit)?;
                    path.truncate(length + name.len());
                }
            }
        }
        Ok(multikey)
    }
}

fn bit(path: &str) -> u64 {
    1 << (crc32fast::hash(path.as_bytes()) % 64)
}
