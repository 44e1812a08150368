//! `$reduce`.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::Lazy;
use crate::{
    DocumentError,
    expression::{
        Value,
        environment::Environment,
        in_place::Bindings,
        node::Node,
        parse::{self, Named, Scope},
        value::{array, null},
    },
    raw::{InPlace, RawValue},
};

/// Reduces an array to one value.
struct Reduce {
    input: Node,
    initial: Node,
    /// Contains the element and the current value in a frame.
    body: Node,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["input", "initialValue", "in"], 40075, 40076)?;
    let input = parse::node(given.required("input", 40077)?, scope)?;
    let initial = parse::node(given.required("initialValue", 40078)?, scope)?;
    let body = parse::node(given.required("in", 40079)?, &scope.bind(&["this", "value"]))?;
    Ok(Node::Lazy(Arc::new(Reduce { input, initial, body })))
}

impl Lazy for Reduce {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let input = array(self.input.evaluate(environment)?, |found| {
            DocumentError::location(
                40080,
                format!("$reduce requires that 'input' be an array, found: {found}"),
            )
        })?;
        let Some(elements) = input else { return Ok(null()) };
        let meter = environment.meter();
        let mark = meter.mark();
        let mut value = self.initial.evaluate(environment)?;
        for element in elements {
            let values = [Some(element), value];
            let frame = environment.frame(&values);
            let next = match self.body.evaluate(&environment.within(&frame))? {
                Some(next) => Some(Cow::Owned(meter.own(next)?)),
                None => None,
            };
            // The previous value has been dropped.
            value = meter.keep(mark, next)?;
        }
        Ok(value)
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let Some(input) = self.input.array_in_place(bindings)? else { return Ok(RawValue::Null) };
        let initial = self.initial.in_place(bindings)?;
        input
            .values()?
            .try_fold(initial, |value, element| self.body.in_place(&bindings.with(&[element?, value])))
    }
}
