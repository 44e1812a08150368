//! Applies updates to documents.
//!
//! Invariants:
//! - The result, including the order of added fields, depends only on the update, the document and the filter that
//!   found it: operators are applied in the order of their paths, not of the request (as MongoDB does since 5.0).
//! - An update is atomic: an error leaves the document unchanged.
//! - `_id` never changes its value, and stays first.
//! - The result could have been inserted: limits, names and `_id` are checked again.
//! - The work on one document is bounded, however many array elements an update applies to ([`budget::Budget`]).
//!
//! | file | content |
//! | --- | --- |
//! | `parse`, `update_path`, `arguments` | from BSON to operators |
//! | `operators`, `node` | all operators of an update, as a tree of their paths |
//! | `walk` | applies that tree to a document |
//! | `change`, `modifier` and the files of single operators | the operations at the end of a path |
//! | `array_filters` | the elements selected by `$[identifier]` |
//! | `pipeline` | updates with aggregation stages |
//! | `delta`, `diff`, `description` | what changed, for change events |
//! | `excerpt` | the fields of a stored document that are decoded |
//! | `upsert` | the document to insert if none matched |

mod add_to_set;
mod arguments;
mod arithmetic;
mod array_filters;
mod bits;
mod budget;
mod change;
mod current_path;
mod delta;
mod description;
mod diff;
mod element_sort;
mod excerpt;
mod modifier;
mod node;
mod operators;
mod parse;
mod pipeline;
mod pull;
mod push;
mod rename;
mod update_path;
mod update_spec;
mod upsert;
mod walk;

use std::{cell::Cell, fmt, sync::Arc};

use bson::{Bson, Document, oid::ObjectId};

pub use excerpt::Excerpt;
pub use update_spec::UpdateSpec;

use crate::ErrorCode;
use crate::{
    DocumentError, Filter, Rules, Variables,
    compare::{compare, identical, identical_documents},
    decode::check_storable,
    insert::with_id_first,
    path::Component,
    work,
};
use array_filters::ArrayFilters;
use operators::Operators;
use pipeline::UpdatePipeline;

/// A parsed update: a replacement document, MongoDB's operators on dotted paths, or the stages of a pipeline.
///
/// ```
/// use bson::doc;
/// use coffer_document::{Filter, Update, Updated};
/// let update = Update::parse(&doc! {"$inc": {"count": 1}, "$push": {"seen": "now"}})?;
/// let found = update.apply(&doc! {"_id": 1, "count": 2}, &Filter::parse(&doc! {"_id": 1})?)?;
/// let Updated::Changed(document) = found else { panic!("unchanged") };
/// assert_eq!(document, doc! {"_id": 1, "count": 3, "seen": ["now"]});
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct Update {
    kind: Kind,
    rules: Rules,
}

#[derive(Clone)]
enum Kind {
    Replacement(Document),
    Operators(Operators),
    Pipeline(UpdatePipeline),
}

/// The result of [`Update::apply`].
#[derive(Clone, PartialEq)]
pub enum Updated {
    /// The document is bitwise unchanged; nothing needs to be written.
    Unchanged,
    /// The new document.
    Changed(Document),
}

impl Update {
    /// Parses an update without array filters and variables: operators if the first name starts with `$`, otherwise a
    /// replacement.
    ///
    /// # Errors
    ///
    /// As [`Update::parse_with`].
    pub fn parse(update: &Document) -> Result<Self, DocumentError> {
        Self::parse_with(update, &[], &Arc::default())
    }

    /// Parses an update: a document like [`Update::parse`], or a list of stages. `array_filters` select the elements
    /// for `$[identifier]` in its paths; `variables` contain the time of `$currentDate` and the variables of
    /// expressions.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for unknown operators, most invalid arguments, and unused array filters;
    /// `ConflictingUpdateOperators` if a path is updated twice or lies within another; `EmptyFieldName` for paths with
    /// an empty name; `DollarPrefixedFieldName` for a replacement with names that start with `$`; `TypeMismatch` for an
    /// `$inc` or `$mul` by a value that is not a number; `BadValue` for positional operators in the wrong position and
    /// for other invalid arguments; `InvalidOptions` for stages that an update doesn't support; those of filters and
    /// expressions; `Overflow` for values nested too deep.
    pub fn parse_with<'a>(
        update: impl Into<UpdateSpec<'a>>,
        array_filters: &[Document],
        variables: &Arc<Variables>,
    ) -> Result<Self, DocumentError> {
        let patterns = Cell::new(0);
        let filters = ArrayFilters::parse(array_filters, variables, &patterns)?;
        let kind = match update.into() {
            UpdateSpec::Pipeline(stages) => {
                if !array_filters.is_empty() {
                    return Err(DocumentError::failed_to_parse(
                        "arrayFilters may not be specified for pipeline-style updates",
                    ));
                }
                Kind::Pipeline(UpdatePipeline::parse(stages, variables)?)
            }
            UpdateSpec::Document(update) => {
                crate::decode::measure(update)?;
                if update.keys().next().is_some_and(|name| name.starts_with('$')) {
                    Kind::Operators(parse::operators(update, filters, variables, &patterns)?)
                } else {
                    filters.check_used()?;
                    Kind::Replacement(parse::replacement(update)?)
                }
            }
        };
        Ok(Self { kind, rules: variables.rules() })
    }

    /// Whether it replaces whole documents.
    pub fn is_replacement(&self) -> bool {
        matches!(self.kind, Kind::Replacement(_))
    }

    /// Checks that the update can be applied to several documents.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for a replacement.
    pub fn check_multi(&self) -> Result<(), DocumentError> {
        if self.is_replacement() {
            return Err(DocumentError::failed_to_parse(
                "multi update is not supported for replacement-style update; use operators such as $set",
            ));
        }
        Ok(())
    }

    /// Whether it can change the value at `path`, or one within or around it. An index on a changed path must not be
    /// used to find the documents to update: the scan could find one twice. True if unknown.
    /// The empty path is the whole document.
    pub fn may_change(&self, path: &str) -> bool {
        match &self.kind {
            Kind::Replacement(_) | Kind::Pipeline(_) => true,
            Kind::Operators(operators) => path.is_empty() || operators.may_change(path),
        }
    }

    /// Applies the update to a stored document that `filter` found: the positional `$` is the element that matched.
    ///
    /// # Errors
    ///
    /// `ImmutableField` if `_id` would change; `PathNotViable` if a path traverses a value without fields;
    /// `TypeMismatch` and `BadValue` if a field has the wrong type for an operator or a number is out of range, if
    /// there is no array for a positional operator, or if the update takes more than [`crate::MAX_UPDATE_STEPS`];
    /// `ConflictingUpdateOperators` if positional operators select the same element; `CannotBackfillArray` if an index
    /// is too far past the end; 17419 if the result is too large, `Overflow` if it is nested too deep,
    /// `DollarPrefixedFieldName` and `InvalidIdField` if it can't be stored; those of expressions.
    pub fn apply(&self, document: &Document, filter: &Filter) -> Result<Updated, DocumentError> {
        work::for_document(|| self.apply_to(document, filter, false)).map(|(updated, _)| updated)
    }

    /// As [`Update::apply`], and returns the BSON of the change event's `updateDescription`: `updatedFields`,
    /// `removedFields`, `truncatedArrays`, and `disambiguatedPaths` unless that is empty. There is none if the document
    /// is unchanged or the event is a `replace`: for a replacement, for a pipeline that changes most of the document,
    /// and if the description would exceed the size of a document.
    ///
    /// # Errors
    ///
    /// Exactly those of [`Update::apply`].
    pub fn apply_described(
        &self,
        document: &Document,
        filter: &Filter,
    ) -> Result<(Updated, Option<Vec<u8>>), DocumentError> {
        work::for_document(|| self.apply_to(document, filter, true))
    }

    fn apply_to(
        &self,
        document: &Document,
        filter: &Filter,
        describes: bool,
    ) -> Result<(Updated, Option<Vec<u8>>), DocumentError> {
        // MongoDB compares a replacement before it puts the `_id` first.
        let replaced = |new: Document| {
            let counts = !identical_documents(document, &new);
            replace(document, new).map(|new| (new, counts))
        };
        let matched;
        let mut delta = None;
        let mut id_position = None;
        let (updated, counts) = match &self.kind {
            Kind::Replacement(replacement) => replaced(replacement.clone())?,
            Kind::Pipeline(pipeline) => {
                let new = pipeline.apply(document)?;
                if describes {
                    id_position = new.keys().position(|name| name == "_id");
                }
                replaced(new)?
            }
            Kind::Operators(operators) => {
                let position =
                    if operators.is_positional() { filter.array_position(document)? } else { None };
                let mut updated = crate::memory::copy_document(document)?;
                matched = position.map(Component::element);
                let (counts, changed) = operators.apply(&mut updated, matched.as_ref(), false, describes)?;
                delta = changed;
                check_id_kept(operators, document, &updated)?;
                (updated, counts)
            }
        };
        if (!counts || self.rules.ignores_rewritten_values()) && identical_documents(document, &updated) {
            return Ok((Updated::Unchanged, None));
        }
        // As in MongoDB, only a pipeline can write a top-level name with `$`; operators can leave one as it is.
        let allows_dollar = |name: &str, value: &Bson| {
            !self.rules.refuses_dollar_names()
                && (matches!(self.kind, Kind::Pipeline(_))
                    || document.get(name).is_some_and(|old| identical(old, value)))
        };
        check_storable(&updated, self.rules, allows_dollar, DocumentError::updated_too_large)?;
        if describes && matches!(self.kind, Kind::Pipeline(_)) {
            delta = diff::diff(document, &updated, id_position);
        }
        let description = delta.and_then(|delta| description::describe(&delta, &updated));
        Ok((Updated::Changed(updated), description))
    }

    /// The document to insert if `filter` matched none: the fields that the filter defines, then the update, then
    /// `generated_id` if neither set an `_id`. The leader generates that id before the command is replicated.
    ///
    /// # Errors
    ///
    /// Those of [`Update::apply`], but 17420 if the document is too large; `NotSingleValueField` if the filter defines
    /// a path twice; `NotExactValueField` if it defines only a part of `_id` and the update is a replacement. See also
    /// [`Filter::check_upsert`].
    pub fn upsert(&self, filter: &Filter, generated_id: ObjectId) -> Result<Document, DocumentError> {
        let document = match &self.kind {
            Kind::Replacement(replacement) => upsert::by_replacement(replacement, filter, self.rules)?,
            Kind::Operators(operators) => upsert::by_operators(operators, filter)?,
            Kind::Pipeline(pipeline) => upsert::by_pipeline(pipeline, filter)?,
        };
        let document = crate::prepare_insert(document, generated_id);
        check_storable(
            &document,
            self.rules,
            |_, _| !self.rules.refuses_dollar_names(),
            |message| DocumentError::location(17420, message),
        )?;
        Ok(document)
    }
}

/// The replacement with the `_id` of the replaced document.
fn replace(document: &Document, mut replacement: Document) -> Result<Document, DocumentError> {
    match (document.get("_id"), replacement.remove("_id")) {
        (Some(old), Some(new)) if compare(old, &new).is_ne() => Err(DocumentError::new(
            ErrorCode::ImmutableField,
            "After applying the update, the (immutable) field '_id' was found to have been altered; leave it out of the \
             replacement or insert a new document",
        )),
        (_, Some(id)) => Ok(with_id_first(id, replacement)),
        (Some(id), None) => Ok(with_id_first(id.clone(), replacement)),
        (None, None) => Ok(replacement),
    }
}

/// Rejects operators that changed an existing `_id`. A different type is a change too, unlike in a replacement, which
/// only needs an equal value.
fn check_id_kept(operators: &Operators, before: &Document, after: &Document) -> Result<(), DocumentError> {
    let Some(old) = before.get("_id") else { return Ok(()) };
    if after.get("_id").is_some_and(|new| identical(old, new)) && !operators.rename_into_id(before)? {
        return Ok(());
    }
    Err(DocumentError::new(
        ErrorCode::ImmutableField,
        "Performing an update on the path '_id' would modify the immutable field '_id'",
    ))
}

impl fmt::Debug for Update {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update").field("is_replacement", &self.is_replacement()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Updated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unchanged => "Unchanged",
            Self::Changed(_) => "Changed(..)",
        })
    }
}

#[cfg(test)]
mod tests;
