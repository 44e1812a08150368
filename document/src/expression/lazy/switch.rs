//! `$switch`.

use std::sync::Arc;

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
        parse::{self, Named, Scope},
    },
    raw::{Declined, InPlace},
};

/// The value of the first branch whose case is true.
struct Switch {
    /// Case and value.
    branches: Vec<(Node, Node)>,
    default: Option<Node>,
}

pub(super) fn parse(name: &str, argument: &Bson, scope: &Scope<'_>) -> Result<Node, DocumentError> {
    let given = Named::read(name, argument, &["branches", "default"], 40060, 40067)?;
    let branches = match given.optional("branches") {
        Some(Bson::Array(branches)) => {
            branches.iter().map(|branch| parse_branch(branch, scope)).collect::<Result<Vec<_>, _>>()?
        }
        Some(other) => {
            return Err(DocumentError::location(
                40061,
                format!("$switch expects an array for 'branches', found: {}", type_name(other)),
            ));
        }
        None => Vec::new(),
    };
    if branches.is_empty() {
        return Err(DocumentError::location(40068, "$switch requires at least one branch"));
    }
    let default = given.optional("default").map(|default| parse::node(default, scope)).transpose()?;
    Ok(Node::Lazy(Arc::new(Switch { branches, default })))
}

fn parse_branch(branch: &Bson, scope: &Scope<'_>) -> Result<(Node, Node), DocumentError> {
    let given = Named::read("a branch of $switch", branch, &["case", "then"], 40062, 40063)?;
    let case = parse::node(given.required("case", 40064)?, scope)?;
    Ok((case, parse::node(given.required("then", 40065)?, scope)?))
}

impl Lazy for Switch {
    fn evaluate<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<Value<'e>, DocumentError> {
        for (case, then) in &self.branches {
            if case.is_true(environment)? {
                return then.evaluate(environment);
            }
        }
        match &self.default {
            Some(default) => default.evaluate(environment),
            None => Err(DocumentError::location(
                40066,
                "$switch could not find a matching branch for an input, and no default was specified",
            )),
        }
    }

    fn in_place<'r>(&'r self, bindings: &Bindings<'r, '_>) -> InPlace<'r> {
        for (case, then) in &self.branches {
            if case.in_place(bindings)?.is_true() {
                return then.in_place(bindings);
            }
        }
        self.default.as_ref().ok_or(Declined)?.in_place(bindings)
    }
}
