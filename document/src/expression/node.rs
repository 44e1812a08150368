//! An expression as a tree.

use std::{borrow::Cow, sync::Arc};

use bson::{Bson, Document};

use super::{
    Value,
    environment::Environment,
    form::Call,
    in_place::Shortcut,
    lazy::Lazy,
    operators::{MeteredOperator, Operator},
    path,
};
use crate::{DocumentError, Metadata};

/// The start of a path.
#[derive(Clone)]
pub(super) enum Root {
    /// `$$ROOT`, and `$$CURRENT` unless an operator has bound that.
    Document,
    /// A value bound by an enclosing operator: how many frames out, and its index.
    Bound(usize, usize),
    /// A variable of the command.
    Variable(String),
    /// `$meta`, which has no path.
    Metadata(Metadata),
}

/// A node of an expression.
#[derive(Clone)]
pub(super) enum Node {
    /// A literal, or a constant computed during parsing.
    Constant(Option<Bson>),
    /// `$$NOW`.
    Now,
    /// A path, empty for the root itself.
    Path(Root, Vec<String>),
    /// A document of expressions; missing fields are omitted.
    Document(Vec<(String, Node)>),
    /// An array of expressions; missing elements are null.
    Array(Vec<Node>),
    /// An operator with evaluated arguments.
    Operator(&'static Operator, Vec<Node>, Option<Shortcut>),
    /// An operator that takes ownership of its arguments.
    Metered(&'static MeteredOperator, Vec<Node>, Option<Shortcut>),
    /// An operator with named arguments.
    Call(Box<Call>),
    /// An operator that evaluates its own arguments.
    Lazy(Arc<dyn Lazy>),
}

impl Node {
    /// Evaluates the node. The recursion is as deep as the expression, which its parser has limited.
    pub(super) fn evaluate<'e>(
        &'e self,
        environment: &Environment<'e, '_>,
    ) -> Result<Value<'e>, DocumentError> {
        let meter = environment.meter();
        meter.work(1)?;
        let mark = meter.mark();
        let value = match self {
            Self::Constant(value) => return Ok(value.as_ref().map(Cow::Borrowed)),
            Self::Now => Some(Cow::Owned(Bson::DateTime(environment.variables().now()))),
            Self::Path(root, path) => follow(root, path, environment),
            Self::Document(fields) => {
                let mut document = Document::new();
                for (name, field) in fields {
                    if let Some(value) = field.evaluate(environment)? {
                        document.insert(name.clone(), meter.own(value)?);
                    }
                }
                Some(Cow::Owned(Bson::Document(document)))
            }
            Self::Array(elements) => {
                let mut array = Vec::with_capacity(elements.len());
                for element in elements {
                    array.push(element.evaluate_or_null(environment)?);
                }
                Some(Cow::Owned(Bson::Array(array)))
            }
            Self::Operator(operator, arguments, _) => {
                let apply = |values: &[Value<'_>]| {
                    meter.read(values)?;
                    (operator.apply)(values, meter)
                };
                // Avoids a vector for the common numbers of arguments.
                let value = match arguments.as_slice() {
                    [one] => apply(&[one.evaluate(environment)?]),
                    [one, two] => apply(&[one.evaluate(environment)?, two.evaluate(environment)?]),
                    more => apply(&evaluate_all(more, environment)?),
                };
                value?.map(Cow::Owned)
            }
            Self::Metered(operator, arguments, _) => match arguments.as_slice() {
                [one] => (operator.apply)(&mut [one.evaluate(environment)?], meter),
                [one, two] => {
                    (operator.apply)(&mut [one.evaluate(environment)?, two.evaluate(environment)?], meter)
                }
                more => (operator.apply)(&mut evaluate_all(more, environment)?, meter),
            }?,
            Self::Call(call) => call.evaluate(environment)?,
            Self::Lazy(operator) => operator.evaluate(environment)?,
        };
        meter.keep(mark, value)
    }

    /// The value as an array element: null if it is missing.
    pub(super) fn evaluate_or_null<'e>(
        &'e self,
        environment: &Environment<'e, '_>,
    ) -> Result<Bson, DocumentError> {
        match self.evaluate(environment)? {
            Some(value) => environment.meter().own(value),
            None => Ok(Bson::Null),
        }
    }

    /// Whether the value counts as true.
    pub(super) fn is_true<'e>(&'e self, environment: &Environment<'e, '_>) -> Result<bool, DocumentError> {
        let mark = environment.meter().mark();
        let is_true = self.evaluate(environment)?.as_deref().is_some_and(crate::truth::is_true);
        environment.meter().release(mark);
        Ok(is_true)
    }
}

/// The values of some nodes, in order.
pub(super) fn evaluate_all<'e>(
    nodes: &'e [Node],
    environment: &Environment<'e, '_>,
) -> Result<Vec<Value<'e>>, DocumentError> {
    nodes.iter().map(|node| node.evaluate(environment)).collect()
}

fn follow<'e>(root: &'e Root, path: &[String], environment: &Environment<'e, '_>) -> Value<'e> {
    match root {
        Root::Document if path.is_empty() => Some(Cow::Owned(environment.document().clone().into())),
        Root::Metadata(kind) => environment.variables().metadata(*kind).map(Cow::Borrowed),
        Root::Document => path::in_document(environment.document(), path),
        Root::Bound(frame, index) => path::in_value(environment.bound(*frame, *index)?, path),
        Root::Variable(name) => path::in_value(environment.variables().get(name)?, path),
    }
}
