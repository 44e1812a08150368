//! The aggregation expression language, used by `$project`, `$group`, `$expr` and updates with pipelines.
//!
//! Invariants:
//! - A result depends only on the expression, the document and the [`Variables`], which include time and randomness.
//! - A missing value is `None` and not null: `$ifNull` and comparisons distinguish them as MongoDB does.
//! - The parser limits the depth, and thereby the recursion of the evaluation; a `Meter` limits its steps and memory.
//! - Values in the document are borrowed, and copied only into new values.
//!
//! | file | content |
//! | --- | --- |
//! | `parse/` | from BSON to nodes; looks up operators and folds constants |
//! | `node` | the tree and its evaluation |
//! | `operators/` | operators with evaluated arguments: one file per family, each with a table |
//! | `form` | operators with named, partly optional arguments |
//! | `lazy/` | operators that evaluate their own arguments: conditions, variables, array loops |
//! | `in_place/` | the evaluation on encoded documents |
//! | `comparisons` | conditions on single fields that follow from an expression |
//! | `environment`, `variables` | variables during an evaluation |
//! | `meter` | the limits of one evaluation |

mod comparisons;
mod elements;
mod environment;
mod folded;
mod form;
mod in_place;
mod lazy;
mod meter;
mod node;
mod operators;
mod parse;
mod path;
mod value;
mod variables;

use std::{borrow::Cow, fmt};

use bson::{Bson, Document};

pub(crate) use comparisons::FieldComparison;
pub use variables::Variables;

use crate::{DocumentError, memory, work};
use environment::Environment;
use meter::Meter;
use node::Node;

/// The value of an expression; `None` if it is missing.
pub(crate) type Value<'d> = Option<Cow<'d, Bson>>;

/// A parsed expression.
///
/// ```
/// use bson::{Bson, bson, doc};
/// use coffer_document::{Expression, Variables};
/// let variables = Variables::default();
/// let expression = Expression::parse(&bson!({"$eq": ["$size.height", 3]}), &variables)?;
/// assert_eq!(expression.evaluate(&doc! {"size": {"height": 3.0}}, &variables)?, Some(Bson::Boolean(true)));
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct Expression {
    root: Node,
}

impl Expression {
    /// Parses an expression. It may use the variables in `variables`; their values are read during evaluation.
    ///
    /// # Errors
    ///
    /// 168 (`InvalidPipelineOperator`) for an unknown operator, 17276 for an unknown variable, 16020 for a wrong number
    /// of arguments, others as in MongoDB; `Overflow` if nested too deep. An operator that fails with constant
    /// arguments fails only if it is evaluated.
    pub fn parse(expression: &Bson, variables: &Variables) -> Result<Self, DocumentError> {
        Ok(Self { root: parse::parse(expression, variables)?.0 })
    }

    /// As [`Expression::parse`], for an expression evaluated without a document; 4890500 if it reads one.
    fn parse_without_document(expression: &Bson, variables: &Variables) -> Result<Self, DocumentError> {
        match parse::parse(expression, variables)? {
            (root, false) => Ok(Self { root }),
            (_, true) => Err(DocumentError::location(
                4_890_500,
                "Command let Expression tried to access a field, but it is evaluated before any document is read",
            )),
        }
    }

    /// The value of an argument that a stage needs when it is parsed, with null for a missing one.
    ///
    /// # Errors
    ///
    /// `FailedToParse`, which names the argument as `what`, if it reads a document or a variable that has no value yet; those of
    /// [`Expression::parse`] and [`Expression::evaluate`].
    pub(crate) fn constant(
        what: &str,
        expression: &Bson,
        variables: &Variables,
    ) -> Result<Bson, DocumentError> {
        let (root, reads_document) = parse::parse(expression, variables)?;
        if reads_document || variables.awaits_value(expression) {
            return Err(DocumentError::failed_to_parse(format!(
                "{what} must be a constant, so it can't use a field or a variable of a $lookup"
            )));
        }
        Ok(Self { root }.evaluate(&Document::new(), variables)?.unwrap_or(Bson::Null))
    }

    /// The value for `document`; `None` if it is missing.
    ///
    /// # Errors
    ///
    /// Those of its operators, such as `TypeMismatch`. `ExceededMemoryLimit` past [`crate::MAX_EXPRESSION_BYTES`],
    /// `MaxTimeMSExpired` past [`crate::MAX_EXPRESSION_STEPS`], and `Overflow` if the value is nested too deep.
    pub fn evaluate(
        &self,
        document: &Document,
        variables: &Variables,
    ) -> Result<Option<Bson>, DocumentError> {
        let own = |value: Cow<'_, Bson>| match value {
            Cow::Borrowed(value) => memory::copy(value),
            Cow::Owned(value) => Ok(value),
        };
        self.value(document, variables)?.map(own).transpose()
    }

    /// As [`Expression::evaluate`], but borrows values of the document.
    pub(crate) fn value<'d>(
        &'d self,
        document: &'d Document,
        variables: &'d Variables,
    ) -> Result<Value<'d>, DocumentError> {
        let value = self.root.evaluate(&Environment::new(document, variables, &Meter::new(variables)))?;
        // It has counted its cost.
        work::spend(0)?;
        Ok(value)
    }

    /// Whether `value` counts as true: everything except false, zero, null, undefined and missing.
    pub(crate) fn is_true(value: &Value<'_>) -> bool {
        value.as_deref().is_some_and(crate::truth::is_true)
    }
}

impl fmt::Debug for Expression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Expression").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
