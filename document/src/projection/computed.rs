//! A computed field.

use bson::{Bson, Document};

use crate::{DocumentError, Expression, Filter, Variables};

/// The source of a field's value.
#[derive(Clone)]
pub(super) struct Computed {
    /// Its number within the projection.
    pub(super) slot: usize,
    /// From what.
    pub(super) source: Source,
}

/// The source of the value.
#[derive(Clone)]
pub(super) enum Source {
    /// An expression.
    Expression(Expression),
    /// `$elemMatch` on a field of the document.
    ElementMatch {
        /// The field.
        name: String,
        /// `{name: {$elemMatch: ...}}`.
        filter: Box<Filter>,
    },
}

impl Computed {
    /// The value for `document`; None if it is missing.
    pub(super) fn evaluate(
        &self,
        document: &Document,
        variables: &Variables,
    ) -> Result<Option<Bson>, DocumentError> {
        match &self.source {
            Source::Expression(expression) => expression.evaluate(document, variables),
            Source::ElementMatch { name, filter } => {
                let Some(Bson::Array(elements)) = document.get(name) else { return Ok(None) };
                let position = filter.array_position(document)?;
                let element = position.and_then(|position| elements.get(position));
                Ok(element.map(|element| Bson::Array(vec![element.clone()])))
            }
        }
    }
}
