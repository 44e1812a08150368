//! Derives conditions on single fields from a true expression, to find documents by an index.

use std::{borrow::Cow, cmp::Ordering};

use bson::{Bson, Document};

use super::{
    Expression, Variables,
    environment::Environment,
    meter::Meter,
    node::{Node, Root},
};

/// A comparison of a field with a value that doesn't depend on the document.
pub(crate) struct FieldComparison<'e> {
    /// The names of its path.
    pub(crate) path: &'e [String],
    /// How the field must compare to `value`.
    pub(crate) orders: Vec<Ordering>,
    /// Undefined for a missing value, which compares like it.
    pub(crate) value: Bson,
}

impl Expression {
    /// Up to `most` comparisons that hold for every document for which the expression is true.
    pub(crate) fn comparisons(&self, variables: &Variables, most: usize) -> Vec<FieldComparison<'_>> {
        let mut found = Vec::new();
        collect(&self.root, variables, most, &mut found);
        found
    }

    /// The paths that must equal a variable for the expression to be true, each with that variable.
    pub(crate) fn joined_paths(&self) -> Vec<(String, Self)> {
        let mut found = Vec::new();
        let mut required = vec![&self.root];
        while let Some(node) = required.pop() {
            match node {
                Node::Lazy(operator) => required.extend(operator.all_true().iter().rev()),
                Node::Operator(operator, operands, _) if operator.name == "$eq" => {
                    if let [Node::Path(Root::Document, path), variable @ Node::Path(Root::Variable(_), _)]
                    | [variable @ Node::Path(Root::Variable(_), _), Node::Path(Root::Document, path)] = &operands[..]
                        // Such a name is from a `$getField`.
                        && !path.iter().any(|name| name.contains('.'))
                    {
                        found.push((path.join("."), Self { root: variable.clone() }));
                    }
                }
                _ => {}
            }
        }
        found
    }
}

/// The recursion is as deep as the expression.
fn collect<'e>(node: &'e Node, variables: &Variables, most: usize, found: &mut Vec<FieldComparison<'e>>) {
    match node {
        _ if found.len() >= most => {}
        Node::Lazy(operator) => {
            operator.all_true().iter().for_each(|operand| collect(operand, variables, most, found));
        }
        Node::Operator(operator, operands, _) => {
            let (Some(orders), [left, right]) = (orders(operator.name), operands.as_slice()) else { return };
            let (path, other, is_reversed) = match (left, right) {
                (Node::Path(Root::Document, path), other) => (path, other, false),
                (other, Node::Path(Root::Document, path)) => (path, other, true),
                _ => return,
            };
            let turn = |order: &Ordering| if is_reversed { order.reverse() } else { *order };
            if let Some(value) = constant(other, variables).filter(|_| !path.is_empty()) {
                found.push(FieldComparison { path, orders: orders.iter().map(turn).collect(), value });
            }
        }
        _ => {}
    }
}

/// The orderings of the operands for which a comparison is true.
fn orders(operator: &str) -> Option<&'static [Ordering]> {
    Some(match operator {
        "$eq" => &[Ordering::Equal],
        "$lt" => &[Ordering::Less],
        "$lte" => &[Ordering::Less, Ordering::Equal],
        "$gt" => &[Ordering::Greater],
        "$gte" => &[Ordering::Equal, Ordering::Greater],
        _ => return None,
    })
}

/// The value of a node that doesn't read the document.
fn constant(node: &Node, variables: &Variables) -> Option<Bson> {
    if !matches!(node, Node::Constant(_) | Node::Now | Node::Path(Root::Variable(_), _)) {
        return None;
    }
    let document = Document::new();
    let meter = Meter::new(variables);
    let value = node.evaluate(&Environment::new(&document, variables, &meter)).ok()?;
    Some(value.map_or(Bson::Undefined, Cow::into_owned))
}
