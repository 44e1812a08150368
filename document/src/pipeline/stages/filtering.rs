//! `$match`.

use bson::{Bson, Document};

use super::Scope;
use crate::{
    DocumentError, Filter, Variables,
    compare::type_name,
    pipeline::operator::{Flow, Transform},
    raw::Row,
};

/// Passes the matching rows.
pub(in crate::pipeline) struct Match {
    filter: Filter,
}

impl Match {
    pub(super) fn parse(argument: &Bson, scope: &Scope<'_>) -> Result<Self, DocumentError> {
        let Bson::Document(filter) = argument else {
            return Err(DocumentError::location(
                15959,
                format!(
                    "the match filter must be an expression in an object, but found {}",
                    type_name(argument)
                ),
            ));
        };
        match Filter::parse_query(filter, scope.variables.clone())? {
            filter if filter.has_text() && scope.index == 0 => Ok(filter.into()),
            filter if filter.has_text() => Err(DocumentError::location(
                17313,
                "$match with $text is only allowed as the first pipeline stage",
            )),
            filter => filter.without_search().map(Self::from),
        }
    }
}

impl Match {
    /// What it lets through.
    pub(in crate::pipeline) fn filter(&self) -> &Filter {
        &self.filter
    }
}

impl From<Filter> for Match {
    fn from(filter: Filter) -> Self {
        Self { filter: filter.with_expressions_last() }
    }
}

impl Transform for Match {
    fn apply(&self, row: Document, variables: &Variables) -> Result<Option<Document>, DocumentError> {
        Ok(self.filter.matches_with(&row, variables)?.then_some(row))
    }

    fn in_place(&self, row: &Row<'_>, _: &mut Vec<u8>) -> Result<Option<Flow>, DocumentError> {
        Ok(Some(Flow::same_if(self.filter.matches_row(row)?)))
    }
}
