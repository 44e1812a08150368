//! A filter as a tree.

use std::ops::ControlFlow;

use bson::Bson;

use super::{
    predicate::Predicate,
    schema::{Instance, Schema},
    search::Search,
};
use crate::{
    DocumentError, Variables,
    expression::Expression,
    path::{FieldPath, Origin, visit},
    work,
};

/// A node of a filter.
#[derive(Clone)]
pub(super) enum Condition {
    /// All of them match; true if empty.
    And(Vec<Condition>),
    /// One of them matches; false if empty.
    Or(Vec<Condition>),
    /// Doesn't match: `$not`, `$ne`, `$nin`, `$nor`, `$exists: false`.
    Not(Box<Condition>),
    /// One of the values at a path satisfies a predicate.
    Field {
        /// Where to look.
        path: FieldPath,
        /// What to find there.
        predicate: Predicate,
    },
    /// `$expr`: an expression on the whole document is true.
    Computed(Expression),
    /// `$jsonSchema`: the whole document conforms to a schema.
    Schema(Schema),
    /// `$text` or `$near`.
    Search(Search),
}

impl Condition {
    pub(super) fn not(inner: Self) -> Self {
        Self::Not(Box::new(inner))
    }

    /// Combines `parts`, or returns the only one.
    pub(super) fn all(mut parts: Vec<Self>) -> Self {
        match parts.len() {
            1 => parts.remove(0),
            _ => Self::And(parts),
        }
    }

    /// The number of conditions, including combinations.
    pub(super) fn conditions(&self) -> usize {
        match self {
            Self::And(parts) | Self::Or(parts) => 1 + parts.iter().map(Self::conditions).sum::<usize>(),
            Self::Not(part) => part.conditions(),
            Self::Field { predicate, .. } => predicate.conditions(),
            Self::Computed(_) | Self::Search(_) => 1,
            Self::Schema(schema) => schema.conditions(),
        }
    }

    /// Whether the fields of `origin` match.
    ///
    /// `position` is set to the index of the array element that matched. Each condition that traverses an array sets
    /// it, so the last one determines it; conditions below `$or` or a negation don't, since they may not be the reason
    /// for the match.
    pub(super) fn matches(
        &self,
        origin: Origin<'_>,
        variables: &Variables,
        position: &mut Option<usize>,
    ) -> Result<bool, DocumentError> {
        match self {
            Self::And(parts) => {
                for part in parts {
                    if !part.matches(origin, variables, position)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            Self::Or(parts) => {
                if let [only] = parts.as_slice() {
                    return only.matches(origin, variables, position);
                }
                for part in parts {
                    if part.matches(origin, variables, &mut None)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Self::Not(part) => part.matches(origin, variables, &mut None).map(|matches| !matches),
            Self::Field { path, predicate } => {
                let mut outcome = Ok(false);
                let _ = visit(origin, path, predicate.final_array(), &mut |reached| {
                    outcome =
                        work::spend(1).and_then(|()| predicate.matches(reached.value, variables, position));
                    if matches!(outcome, Ok(false)) {
                        return ControlFlow::Continue(());
                    }
                    if reached.position.is_some() {
                        *position = reached.position;
                    }
                    ControlFlow::Break(())
                });
                outcome
            }
            Self::Computed(expression) => match origin {
                Origin::Document(document) => {
                    expression.value(document, variables).map(|value| Expression::is_true(&value))
                }
                // The parser allows `$expr` only for whole documents.
                Origin::Array(_) | Origin::Named(_) => Ok(false),
            },
            Self::Search(search) => match origin {
                Origin::Document(document) => search.matches(document),
                Origin::Array(_) | Origin::Named(_) => Ok(false),
            },
            Self::Schema(schema) => schema.accepts(match origin {
                Origin::Document(document) => Instance::Document(document),
                Origin::Array(elements) => Instance::Array(elements),
                Origin::Named(value) => value.into(),
            }),
        }
    }

    /// Whether `value` itself satisfies the predicates, regardless of their paths: an element within an `$elemMatch`
    /// with operators. An array in it isn't traversed.
    pub(super) fn matches_value(&self, value: &Bson, variables: &Variables) -> Result<bool, DocumentError> {
        match self {
            Self::And(parts) => {
                for part in parts {
                    if !part.matches_value(value, variables)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            Self::Or(parts) => {
                for part in parts {
                    if part.matches_value(value, variables)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            Self::Not(part) => part.matches_value(value, variables).map(|matches| !matches),
            Self::Field { predicate, .. } => predicate.matches(Some(value), variables, &mut None),
            // These apply to documents; the parser rejects them among the operators of a field.
            Self::Computed(_) | Self::Schema(_) | Self::Search(_) => Ok(false),
        }
    }
}
