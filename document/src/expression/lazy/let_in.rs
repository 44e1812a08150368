//! `$let`.

use std::{borrow::Cow, sync::Arc};

use bson::Bson;

use super::Lazy;
use crate::{
    DocumentError,
    compare::type_name,
    expression::{
        Value,
        environment::Environment,
        in_place::{Bindings, all_in_place},
        node::{Node, evaluate_all},
        parse::{self, Named, Scope, check_variable_name},
    },
    raw::InPlace,
};

/// An expression with additional variables.
struct Let {
    values: Vec<Node>,
    body: Node,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["vars", "in"], 16874, 16875)?;
    let variables = match given.required("vars", 16876)? {
        Bson::Document(variables) => variables,
        other => {
            return Err(DocumentError::location(
                10065,
                format!("'vars' of $let must be an object, not {}", type_name(other)),
            ));
        }
    };
    let body = given.required("in", 16877)?;
    let mut names = Vec::with_capacity(variables.len());
    let mut values = Vec::with_capacity(variables.len());
    for (name, value) in variables {
        check_variable_name(name)?;
        names.push(name.as_str());
        // The variables don't see each other.
        values.push(parse::node(value, scope)?);
    }
    let body = parse::node(body, &scope.bind(&names))?;
    Ok(Node::Lazy(Arc::new(Let { values, body })))
}

impl Lazy for Let {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let values = evaluate_all(&self.values, environment)?;
        let frame = environment.frame(&values);
        match self.body.evaluate(&environment.within(&frame))? {
            // The value may be borrowed from a variable, whose scope ends here.
            Some(value) => Ok(Some(Cow::Owned(environment.meter().own(value)?))),
            None => Ok(None),
        }
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        self.body.in_place(&bindings.with(all_in_place(&self.values, bindings)?))
    }
}
