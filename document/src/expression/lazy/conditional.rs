//! `$cond`.

use std::sync::Arc;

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
    },
    raw::InPlace,
};

/// One of two values; only that one is evaluated.
struct Conditional {
    condition: Node,
    then: Node,
    otherwise: Node,
}

/// Parses `[if, then, else]` or a document with these names.
pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let parts = if matches!(argument, Bson::Document(_)) {
        let given = Named::read(name, argument, &["if", "then", "else"], 17083, 17083)?;
        vec![
            parse::node(given.required("if", 17080)?, scope)?,
            parse::node(given.required("then", 17081)?, scope)?,
            parse::node(given.required("else", 17082)?, scope)?,
        ]
    } else {
        parse::list(name, argument, 3, 3, scope)?
    };
    let [condition, then, otherwise] =
        <[Node; 3]>::try_from(parts).map_err(|_| DocumentError::failed_to_parse("$cond has three parts"))?;
    Ok(Node::Lazy(Arc::new(Conditional { condition, then, otherwise })))
}

impl Lazy for Conditional {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let chosen = if self.condition.is_true(environment)? { &self.then } else { &self.otherwise };
        chosen.evaluate(environment)
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        let chosen = if self.condition.in_place(bindings)?.is_true() { &self.then } else { &self.otherwise };
        chosen.in_place(bindings)
    }
}
