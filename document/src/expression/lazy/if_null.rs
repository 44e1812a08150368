//! `$ifNull`.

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
        parse::{self, Scope},
        value::is_nullish,
    },
    raw::InPlace,
};

/// The first value that is neither null nor missing, otherwise the last one.
struct IfNull {
    candidates: Vec<Node>,
    last: Node,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let mut candidates = parse::list(name, argument, 0, usize::MAX, scope)?;
    match candidates.pop() {
        Some(last) if !candidates.is_empty() => Ok(Node::Lazy(Arc::new(IfNull { candidates, last }))),
        _ => Err(DocumentError::location(1_257_300, "$ifNull needs at least two arguments")),
    }
}

impl Lazy for IfNull {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        for candidate in &self.candidates {
            let value = candidate.evaluate(environment)?;
            if !is_nullish(&value) {
                return Ok(value);
            }
        }
        self.last.evaluate(environment)
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        for candidate in &self.candidates {
            let value = candidate.in_place(bindings)?;
            if !value.is_nullish() {
                return Ok(value);
            }
        }
        self.last.in_place(bindings)
    }
}
