//! The variables that an expression may use.

use std::{borrow::Cow, cell::Cell};

use bson::Document;

use crate::expression::{
    Variables,
    environment::Environment,
    meter::Meter,
    node::{Node, Root},
};

/// The scope of an expression: the command's variables, and those bound by enclosing operators.
pub(in crate::expression) struct Scope<'s> {
    variables: &'s Variables,
    /// Limits constant folding.
    folding: &'s Meter,
    /// Whether the expression reads the document.
    reads_document: &'s Cell<bool>,
    bound: &'s [&'s str],
    outer: Option<&'s Scope<'s>>,
}

impl<'s> Scope<'s> {
    pub(super) fn new(variables: &'s Variables, folding: &'s Meter, reads_document: &'s Cell<bool>) -> Self {
        Self { variables, folding, reads_document, bound: &[], outer: None }
    }

    /// The scope inside of an operator that binds `names`, whose values form a frame in this order.
    pub(in crate::expression) fn bind(&'s self, names: &'s [&'s str]) -> Self {
        Self { bound: names, outer: Some(self), ..*self }
    }

    /// The command's variables.
    pub(in crate::expression) fn variables(&self) -> &'s Variables {
        self.variables
    }

    /// The document as the start of a path.
    pub(super) fn document(&self) -> Root {
        self.reads_document.set(true);
        Root::Document
    }

    /// The same, unless the command has given another.
    pub(super) fn current(&self) -> Root {
        if self.variables.has_current() { Root::Variable("CURRENT".to_owned()) } else { self.document() }
    }

    /// The document's metadata of this kind.
    pub(super) fn metadata(&self, kind: crate::Metadata) -> Root {
        self.reads_document.set(true);
        Root::Metadata(kind)
    }

    /// The future location of `name`'s value, if an enclosing operator binds it.
    pub(super) fn find(&self, name: &str) -> Option<Root> {
        let mut scope = self;
        for frame in 0.. {
            // The outermost scope binds nothing and has no frame.
            let outer = scope.outer?;
            if let Some(index) = scope.bound.iter().rposition(|bound| *bound == name) {
                return Some(Root::Bound(frame, index));
            }
            scope = outer;
        }
        None
    }

    /// Replaces `node` by its value if all its parts are constant. It stays unchanged if the evaluation fails, which is
    /// then an error only if it is evaluated, or needs too much work or memory.
    pub(super) fn fold(&self, node: Node) -> Node {
        let is_constant = |nodes: &[Node]| nodes.iter().all(|node| matches!(node, Node::Constant(_)));
        let foldable = match &node {
            Node::Array(elements) => is_constant(elements),
            Node::Document(fields) => fields.iter().all(|(_, node)| matches!(node, Node::Constant(_))),
            // Without arguments it returns a random number or the time.
            Node::Operator(_, arguments, _) => !arguments.is_empty() && is_constant(arguments),
            Node::Call(call) => call.is_constant(),
            Node::Metered(_, arguments, _) => !arguments.is_empty() && is_constant(arguments),
            _ => false,
        };
        if !foldable {
            return node;
        }
        let document = Document::new();
        let value = node
            .evaluate(&Environment::new(&document, self.variables, self.folding))
            .map(|value| value.map(Cow::into_owned));
        match value {
            Ok(value) => Node::Constant(value),
            Err(_) => node,
        }
    }
}
