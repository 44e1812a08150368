//! Projections, and the pipeline stages that change the fields of a document.
//!
//! Invariants:
//! - Existing fields keep the document's order, whatever the order of the projection; new ones follow in the order of
//!   the projection.
//! - The values computed for one document are limited by [`crate::MAX_COMPUTED_BYTES`].
//!
//! | file | content |
//! | --- | --- |
//! | `parse` | the syntax of projections, of a find and of `$project` |
//! | `shape`, `tree` | a parsed projection and its application |
//! | `encoded` | the same on stored bytes |
//! | `computed`, `evaluation` | computed fields, each evaluated once per document |
//! | `slice`, `positional` | operators that only a find supports |
//! | `project_stage`, `add_fields`, `replace_root` | the stages |

mod add_fields;
mod computed;
mod encoded;
mod evaluation;
mod parse;
mod positional;
mod project_stage;
mod replace_root;
mod shape;
mod slice;
mod tree;

use std::{cell::Cell, fmt, sync::Arc};

use bson::Document;

pub use add_fields::AddFields;
pub use project_stage::ProjectStage;
pub use replace_root::ReplaceRoot;

use crate::{DocumentError, Filter, Variables, geo::Near};
use parse::Language;
use shape::Shape;

/// The projection of a find: fields included (`{a: 1, "b.c": 1}`), excluded (`{a: 0}`) or computed (`{a: "$b"}`), parts
/// of arrays by `$slice`, `$elemMatch` and `a.$`. Only `_id` can be excluded in an inclusion, or included in an
/// exclusion.
///
/// ```
/// use bson::doc;
/// use coffer_document::Projection;
/// let projection = Projection::parse(&doc! {"_id": 0, "a.b": 1})?;
/// let document = doc! {"_id": 1, "a": [{"b": 1, "c": 2}, {"b": 3}], "d": 4};
/// assert_eq!(projection.apply(&document)?, doc! {"a": [{"b": 1}, {"b": 3}]});
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct Projection {
    shape: Shape,
    variables: Arc<Variables>,
}

impl Projection {
    /// Parses a projection. The empty one returns everything.
    ///
    /// # Errors
    ///
    /// 31254 and 31253 for inclusion and exclusion mixed, 31252 and 31310 for a computed field in an exclusion; 31249
    /// and 31250 if one path lies within another; 15998, 16410, 40352, 40353 and 51270 for invalid paths and
    /// sub-projections; 31255, 31256, 31271, 31276, 31394 and 31395 for an `a.$` that is not the only one, not at the
    /// end or not included; 28667, 28724, 31274 and 31275 for arguments of `$slice` and `$elemMatch`; those
    /// of [`crate::Expression::parse`] and [`Filter::parse`]; `Overflow` for a path with more names than
    /// documents may be nested.
    pub fn parse(projection: &Document) -> Result<Self, DocumentError> {
        Self::parse_with(projection, &Arc::default())
    }

    /// As [`Projection::parse`], with variables for its expressions.
    ///
    /// # Errors
    ///
    /// As [`Projection::parse`].
    pub fn parse_with(projection: &Document, variables: &Arc<Variables>) -> Result<Self, DocumentError> {
        Ok(Self { shape: parse::parse(projection, Language::Find(variables))?, variables: variables.clone() })
    }

    /// Checks the filter of a command whose projection contains `a.$`: it must not contain `$expr` or `$jsonSchema`,
    /// which select no element.
    ///
    /// # Errors
    ///
    /// `QueryFeatureNotAllowed`, and those of [`Filter::parse`].
    pub fn check_positional(projection: &Document, filter: &Document) -> Result<(), DocumentError> {
        if projection.keys().any(|path| path.ends_with(".$")) {
            // They select no element either, but may stand beside the condition that does.
            let is_near = |value: &bson::Bson| {
                value
                    .as_document()
                    .is_some_and(|operators| operators.keys().any(|name| Near::is_operator(name)))
            };
            let filter = filter
                .clone()
                .into_iter()
                .filter(|(name, value)| name != "$text" && !is_near(value))
                .collect();
            Filter::parse_for_elements(&filter, &Variables::default(), &Cell::new(0))?;
        }
        Ok(())
    }

    /// Applies the projection to `document`. Paths traverse arrays: each document in one is projected; if an
    /// inclusion's path continues, values without fields are omitted.
    ///
    /// # Errors
    ///
    /// Those of its expressions; 10334 if they compute more than [`crate::MAX_COMPUTED_BYTES`]; 51246 if it contains an
    /// `a.$`, which needs [`Projection::apply_matched`].
    pub fn apply(&self, document: &Document) -> Result<Document, DocumentError> {
        if self.shape.positional.is_some() {
            return Err(positional::no_match());
        }
        self.shape.apply(document, &self.variables)
    }

    /// As [`Projection::apply`], for a document that `filter` found: `a.$` returns the element that matched.
    ///
    /// # Errors
    ///
    /// As [`Projection::apply`]; 51246 if `a` is an array and the filter matched no element, 51247 if it has none at
    /// that index.
    pub fn apply_matched(&self, document: &Document, filter: &Filter) -> Result<Document, DocumentError> {
        self.apply_updated(document, document, filter, None)
    }

    /// As [`Projection::apply_matched`], for the updated version of the document `found`: `a.$` returns the new value
    /// of the element that matched there, whether or not the filter still matches. `$meta` reads the `metadata`.
    ///
    /// # Errors
    ///
    /// As [`Projection::apply_matched`].
    pub fn apply_updated(
        &self,
        document: &Document,
        found: &Document,
        filter: &Filter,
        metadata: Option<Document>,
    ) -> Result<Document, DocumentError> {
        let with_metadata =
            metadata.map(|metadata| Variables::clone(&self.variables).with_metadata(metadata));
        let variables = with_metadata.as_ref().unwrap_or(&self.variables);
        let Some(path) = &self.shape.positional else { return self.shape.apply(document, variables) };
        let searched = if self.variables.rules().projects_position_after_update() { document } else { found };
        let position = filter.array_position(searched)?;
        let mut cut = crate::memory::copy_document(document)?;
        positional::cut(&mut cut, path, position)?;
        self.shape.apply(&cut, variables)
    }

    /// The paths of the returned fields, if nothing else of a document is needed: an index with these fields, and
    /// without arrays in them, can then cover the query. None if it excludes fields, computes them or slices arrays.
    pub fn fields(&self) -> Option<Vec<String>> {
        if self.shape.positional.is_some() { None } else { self.shape.fields() }
    }
}

impl fmt::Debug for Projection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Projection").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
