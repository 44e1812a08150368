//! `$and` and `$or`.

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
        parse::{self, Scope},
    },
    raw::{InPlace, RawValue},
};

/// Operands, evaluated until one decides the result.
struct Junction {
    /// The value of an operand that decides the result: false for `$and`, true for `$or`.
    settles: bool,
    operands: Vec<Node>,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let operands = parse::list(name, argument, 0, usize::MAX, scope)?;
    Ok(Node::Lazy(Arc::new(Junction { settles: name == "$or", operands })))
}

impl Lazy for Junction {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        let mut result = !self.settles;
        for operand in &self.operands {
            if operand.is_true(environment)? == self.settles {
                result = self.settles;
                break;
            }
        }
        Ok(Some(Cow::Owned(Bson::Boolean(result))))
    }

    fn all_true(&self) -> &[Node] {
        if self.settles { &[] } else { &self.operands }
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        for operand in &self.operands {
            if operand.in_place(bindings)?.is_true() == self.settles {
                return Ok(RawValue::Boolean(self.settles));
            }
        }
        Ok(RawValue::Boolean(!self.settles))
    }
}
