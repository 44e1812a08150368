//! `$map`.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::Lazy;
use crate::{
    DocumentError,
    compare::type_name,
    expression::{
        Value,
        environment::Environment,
        in_place::Bindings,
        node::Node,
        parse::{self, Named, Scope, check_variable_name},
        value::{array, null},
    },
    raw::{InPlace, RawValue},
};

/// An expression for each element of an array.
struct Map {
    input: Node,
    /// Contains the element in its own frame.
    body: Node,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["input", "as", "in"], 16878, 16879)?;
    let input = parse::node(given.required("input", 16880)?, scope)?;
    let element = element_name(&given)?;
    let body = parse::node(given.required("in", 16882)?, &scope.bind(&[element]))?;
    Ok(Node::Lazy(Arc::new(Map { input, body })))
}

/// The variable name for an element: that in `as`, or `this`.
pub(super) fn element_name<'a>(given: &Named<'a>) -> Result<&'a str, DocumentError> {
    match given.optional("as") {
        None => Ok("this"),
        Some(Bson::String(name)) => check_variable_name(name).map(|()| name.as_str()),
        Some(other) => Err(DocumentError::failed_to_parse(format!(
            "'as' must be a string with the name of a variable, not {}",
            type_name(other)
        ))),
    }
}

impl Lazy for Map {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let input = array(self.input.evaluate(environment)?, |found| {
            DocumentError::location(16883, format!("input to $map must be an array not {found}"))
        })?;
        let Some(elements) = input else { return Ok(null()) };
        let mut mapped = Vec::with_capacity(elements.len());
        for element in elements {
            let values = [Some(element)];
            let frame = environment.frame(&values);
            mapped.push(self.body.evaluate_or_null(&environment.within(&frame))?);
        }
        Ok(Some(Cow::Owned(Bson::Array(mapped))))
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let Some(input) = self.input.array_in_place(bindings)? else { return Ok(RawValue::Null) };
        let mapped = input
            .values()?
            .map(|element| self.body.in_place(&bindings.with(&[element?])).map(RawValue::or_null));
        bindings.row.collect(mapped)
    }
}
