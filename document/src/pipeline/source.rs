//! The source of a pipeline's rows.

use std::sync::Arc;

use bson::{Bson, Document};

use super::{SearchStage, scoring::Fusion};
use crate::{DocumentError, Variables, compare::type_name, expression::Expression};

/// The source of a pipeline's rows.
#[derive(Clone)]
pub(super) enum Source {
    /// The documents of a collection.
    Collection,
    /// `$documents`.
    Documents(Expression),
    /// `$collStats` or `$indexStats`.
    Statistics(String, Document),
    /// A search index.
    Search(SearchStage),
    /// Several pipelines over the collection.
    Fusion(Arc<Fusion>),
}

impl Source {
    /// Parses a stage that is a source.
    pub(super) fn parse(name: &str, argument: &Bson, variables: &Variables) -> Result<Self, DocumentError> {
        match (name, argument) {
            ("$documents", _) => Ok(Self::Documents(Expression::parse(argument, variables)?)),
            _ if SearchStage::is_named(name) => SearchStage::parse(name, argument).map(Self::Search),
            ("$indexStats", _) if argument.as_document().is_none_or(|options| !options.is_empty()) => {
                Err(DocumentError::location(28803, "$indexStats takes an empty object"))
            }
            (_, Bson::Document(specification)) => {
                Ok(Self::Statistics(name.to_owned(), specification.clone()))
            }
            _ => Err(DocumentError::location(
                5447000,
                format!("{name} must take a nested object but found {}", type_name(argument)),
            )),
        }
    }
}

/// The documents of `$documents`.
pub(super) fn documents(
    expression: &Expression,
    variables: &Variables,
) -> Result<Vec<Document>, DocumentError> {
    let Some(Bson::Array(elements)) = expression.evaluate(&Document::new(), variables)? else {
        return Err(DocumentError::location(5858203, "$documents must evaluate to an array of objects"));
    };
    elements
        .into_iter()
        .map(|element| match element {
            Bson::Document(document) => Ok(document),
            other => Err(DocumentError::location(
                40228,
                format!("an element of $documents must be an object, not {}", type_name(&other)),
            )),
        })
        .collect()
}
