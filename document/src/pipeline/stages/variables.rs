//! `let` of `$lookup` and `$merge`.

use bson::{Bson, Document, doc};

use crate::{
    DocumentError, Variables,
    accumulator::{check_held, footprint},
    expression::Expression,
};

/// Names with expressions, which are evaluated for each row.
#[derive(Clone, Default)]
pub(in crate::pipeline) struct Definitions(Vec<(String, Expression)>);

impl Definitions {
    pub(in crate::pipeline) fn parse(
        definitions: &Document,
        variables: &Variables,
    ) -> Result<Self, DocumentError> {
        definitions
            .iter()
            .map(|(name, expression)| {
                Variables::check_name(name)?;
                Ok((name.clone(), Expression::parse(expression, variables)?))
            })
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(in crate::pipeline) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `variables` with these names added, to parse expressions that use them.
    pub(in crate::pipeline) fn declare(&self, variables: &Variables) -> Variables {
        self.0.iter().fold(variables.clone(), |variables, (name, _)| variables.with(name.as_str(), None))
    }

    /// `variables` with the names and their values.
    pub(in crate::pipeline) fn define(
        &self,
        variables: &Variables,
        evaluate: impl Fn(&Expression) -> Result<Option<Bson>, DocumentError>,
    ) -> Result<Variables, DocumentError> {
        let mut defined = variables.clone();
        for value in self.values(evaluate) {
            let (name, value) = value?;
            defined = defined.with(name, value);
        }
        Ok(defined)
    }

    /// The names and their values for `row`, like a separate `let`.
    pub(in crate::pipeline) fn to_literals(
        &self,
        row: &Document,
        variables: &Variables,
    ) -> Result<Document, DocumentError> {
        let literal = |value: Result<(&str, Option<Bson>), DocumentError>| {
            let (name, value) = value?;
            let literal = value.map_or_else(|| "$$REMOVE".into(), |value| doc! { "$literal": value }.into());
            Ok((name.to_owned(), literal))
        };
        self.values(|expression| expression.evaluate(row, variables)).map(literal).collect()
    }

    /// The names with their values, limited in total size.
    fn values(
        &self,
        evaluate: impl Fn(&Expression) -> Result<Option<Bson>, DocumentError>,
    ) -> impl Iterator<Item = Result<(&str, Option<Bson>), DocumentError>> {
        let mut held = 0;
        self.0.iter().map(move |(name, expression)| {
            let value = evaluate(expression)?;
            held += value.as_ref().map_or(0, footprint);
            check_held("the variables of 'let' together", held)?;
            Ok((name.as_str(), value))
        })
    }
}
