//! Projected paths as a tree, and its application.

use std::collections::BTreeMap;

use bson::{Bson, Document};

use super::{computed::Computed, evaluation::Evaluation, slice::Slice};
use crate::{
    DocumentError, memory,
    path::Component,
    raw::{name_bit, same_name},
};

/// The names of a projection at one level of a document; only the root can be empty.
#[derive(Clone, Default)]
pub(super) struct Tree {
    names: BTreeMap<String, Node>,
    /// The [bits](name_bit) of all names.
    mask: u64,
    /// The names in their original order, which is that of new fields; after [`Tree::settle`] only those that can be
    /// new.
    order: Vec<String>,
    /// Whether it contains computed fields.
    computes: bool,
}

/// The specification of a name.
#[derive(Clone)]
pub(super) enum Node {
    /// The path ends: the value is included or excluded.
    Whole,
    /// The path ends: the value is returned, of an array a slice.
    Sliced(Slice),
    /// The path ends: a computed value replaces the existing one.
    Computed(Computed),
    /// The path continues.
    Part(Tree),
}

/// The path collides with an earlier one.
pub(super) enum Collision {
    /// It is equal, or contains the other.
    Same,
    /// It continues within the other.
    Within,
}

impl Tree {
    /// Adds the specification of a path with at least one name.
    pub(super) fn add(&mut self, path: &[Component], node: Node) -> Result<(), Collision> {
        let Some((first, rest)) = path.split_first() else { return Ok(()) };
        self.computes |= matches!(node, Node::Computed(_));
        match self.names.get_mut(&first.name) {
            Some(Node::Part(tree)) if !rest.is_empty() => return tree.add(rest, node),
            Some(_) => return Err(if rest.is_empty() { Collision::Same } else { Collision::Within }),
            None => {}
        }
        let node = if rest.is_empty() {
            node
        } else {
            let mut tree = Self::default();
            tree.add(rest, node)?;
            Node::Part(tree)
        };
        self.mask |= name_bit(first.name.as_bytes());
        self.order.push(first.name.clone());
        self.names.insert(first.name.clone(), node);
        Ok(())
    }

    /// Removes the specification of the top-level `name`, which was not computed.
    pub(super) fn remove(&mut self, name: &str) {
        self.names.remove(name);
        self.order.retain(|known| known != name);
    }

    /// Drops the order of fields that aren't computed, once all names are known. Otherwise each of them would be looked
    /// up in every document of an array.
    pub(super) fn settle(&mut self) {
        let names = &mut self.names;
        self.order.retain(|name| match names.get_mut(name) {
            Some(Node::Computed(_)) => true,
            Some(Node::Part(tree)) => {
                tree.settle();
                tree.computes
            }
            _ => false,
        });
    }

    /// Whether there is a specification of the top-level `name`.
    pub(super) fn names(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// The specification of the top-level `name`.
    #[inline(always)]
    pub(super) fn node(&self, name: &[u8]) -> Option<&Node> {
        if self.mask & name_bit(name) == 0 { None } else { self.search(name) }
    }

    fn search(&self, name: &[u8]) -> Option<&Node> {
        match self.names.len() {
            ..=8 => {
                self.names.iter().find(|(known, _)| same_name(known.as_bytes(), name)).map(|(_, node)| node)
            }
            _ => self.names.get(str::from_utf8(name).ok()?),
        }
    }

    pub(super) fn top_level(&self) -> impl Iterator<Item = &[u8]> {
        self.names.keys().map(String::as_bytes)
    }

    /// The number of its top-level names.
    pub(super) fn count(&self) -> usize {
        self.names.len()
    }

    /// The fields that can be new, in their order.
    pub(super) fn in_order(&self) -> impl Iterator<Item = (&[u8], &Node)> {
        self.order.iter().filter_map(|name| Some((name.as_bytes(), self.node(name.as_bytes())?)))
    }

    /// Whether it contains computed fields.
    pub(super) fn computes(&self) -> bool {
        self.computes
    }

    /// Whether it is empty.
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Collects its paths under `prefix`. False if one has another specification than inclusion.
    pub(super) fn paths(&self, prefix: &str, paths: &mut Vec<String>) -> bool {
        self.names.iter().all(|(name, node)| match node {
            Node::Whole => {
                paths.push(format!("{prefix}{name}"));
                true
            }
            Node::Part(tree) => tree.paths(&format!("{prefix}{name}."), paths),
            Node::Sliced(_) | Node::Computed(_) => false,
        })
    }

    /// Applies the tree to a document at its level: first to the existing fields, then it adds new ones. The recursion
    /// is as deep as the document, and then as the paths.
    pub(super) fn apply(
        &self,
        document: &Document,
        evaluation: &mut Evaluation<'_>,
    ) -> Result<Document, DocumentError> {
        memory::check()?;
        let including = evaluation.including;
        let mut shown = Document::new();
        for (name, value) in document {
            let value = match self.names.get(name) {
                None if including => None,
                None => Some(memory::copy(value)?),
                Some(Node::Whole) => including.then(|| memory::copy(value)).transpose()?,
                Some(Node::Sliced(slice)) => Some(slice.apply(value)),
                // In an inclusion, a computed field is a new one.
                Some(Node::Computed(_)) if including => None,
                Some(Node::Computed(computed)) => evaluation.compute(computed)?,
                Some(Node::Part(tree)) => tree.apply_to_value(value, evaluation)?,
            };
            if let Some(value) = value {
                shown.insert(name.clone(), value);
            }
        }
        if self.computes {
            self.add_new_fields(document, &mut shown, evaluation)?;
        }
        Ok(shown)
    }

    fn add_new_fields(
        &self,
        document: &Document,
        shown: &mut Document,
        evaluation: &mut Evaluation<'_>,
    ) -> Result<(), DocumentError> {
        for name in &self.order {
            let is_new = !document.contains_key(name);
            let value = match self.names.get(name) {
                Some(Node::Computed(computed)) if is_new || evaluation.including => {
                    evaluation.compute(computed)?
                }
                Some(Node::Part(tree)) if is_new && tree.computes => {
                    Some(Bson::Document(tree.apply(&Document::new(), evaluation)?))
                }
                _ => None,
            };
            if let Some(value) = value {
                evaluation.spend(name.len())?;
                shown.insert(name.clone(), value);
            }
        }
        Ok(())
    }

    /// Projects a value in which the path continues; None if nothing remains of it.
    fn apply_to_value(
        &self,
        value: &Bson,
        evaluation: &mut Evaluation<'_>,
    ) -> Result<Option<Bson>, DocumentError> {
        Ok(match value {
            Bson::Document(document) => Some(Bson::Document(self.apply(document, evaluation)?)),
            Bson::Array(elements) => {
                let mut shown = Vec::with_capacity(elements.len());
                evaluation.enter_array();
                for element in elements {
                    shown.extend(self.apply_to_value(element, evaluation)?);
                }
                evaluation.leave_array();
                Some(Bson::Array(shown))
            }
            // A document replaces a value that can't contain the computed fields.
            _ if self.computes => Some(Bson::Document(self.apply(&Document::new(), evaluation)?)),
            _ if evaluation.including => None,
            other => Some(other.clone()),
        })
    }
}
