//! `$filter`.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::{Lazy, map::element_name};
use crate::{
    DocumentError,
    expression::{
        Value,
        environment::Environment,
        in_place::Bindings,
        node::Node,
        parse::{self, Named, Scope},
        value::{array, int32, is_nullish, null, type_of},
    },
    raw::{Declined, InPlace, RawValue},
};

/// The elements of an array that satisfy a condition.
struct Filter {
    input: Node,
    /// Contains the element in its own frame.
    condition: Node,
    /// How many at most.
    limit: Option<Node>,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["input", "as", "cond", "limit"], 28646, 28647)?;
    let input = parse::node(given.required("input", 28648)?, scope)?;
    let element = element_name(&given)?;
    let condition = parse::node(given.required("cond", 28650)?, &scope.bind(&[element]))?;
    let limit = given.optional("limit").map(|limit| parse::node(limit, scope)).transpose()?;
    Ok(Node::Lazy(Arc::new(Filter { input, condition, limit })))
}

impl Filter {
    fn limit<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<usize, DocumentError> {
        let Some(limit) = &self.limit else { return Ok(usize::MAX) };
        let limit = limit.evaluate(environment)?;
        if is_nullish(&limit) {
            return Ok(usize::MAX);
        }
        let Some(number) = int32(&limit) else {
            return Err(DocumentError::location(
                327_391,
                format!("$filter: limit must be a 32-bit integer, found: {}", type_of(&limit)),
            ));
        };
        usize::try_from(number)
            .ok()
            .filter(|limit| *limit > 0)
            .ok_or_else(|| DocumentError::location(327_392, "$filter: limit must be greater than 0"))
    }
}

impl Lazy for Filter {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let input = array(self.input.evaluate(environment)?, |found| {
            DocumentError::location(28651, format!("input to $filter must be an array not {found}"))
        })?;
        let Some(elements) = input else { return Ok(null()) };
        let limit = self.limit(environment)?;
        let mut kept = Vec::new();
        for element in elements {
            let values = [Some(element)];
            let frame = environment.frame(&values);
            let holds = self.condition.is_true(&environment.within(&frame))?;
            let [element] = values;
            if let Some(element) = element.filter(|_| holds) {
                kept.push(environment.meter().own(element)?);
                if kept.len() == limit {
                    break;
                }
            }
        }
        Ok(Some(Cow::Owned(Bson::Array(kept))))
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let Some(input) = self.input.array_in_place(bindings)? else { return Ok(RawValue::Null) };
        let limit = match self.limit.as_ref().map(|limit| limit.in_place(bindings)).transpose()? {
            None => usize::MAX,
            Some(RawValue::Int32(limit @ 1..)) => limit as usize,
            Some(_) => return Err(Declined),
        };
        let mut kept = bindings.row.list(8);
        for element in input.values()? {
            let element = element?;
            if self.condition.in_place(&bindings.with(&[element]))?.is_true() {
                bindings.row.spend(2)?;
                kept.push(element);
                if kept.len() == limit {
                    break;
                }
            }
        }
        Ok(RawValue::List(kept.into_bump_slice()))
    }
}
