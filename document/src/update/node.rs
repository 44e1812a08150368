//! The paths of an update as a tree.
//!
//! Invariant: no path lies within another, so that operators don't see each other's results. Positional operators can
//! violate this for a single document; the walk rejects that.

use std::collections::BTreeMap;

use super::{
    change::Change,
    update_path::{Selector, Step, UpdatePath},
};
use crate::ErrorCode;
use crate::{DocumentError, path::Component};

/// A node of the tree, at the end of a path or within it.
#[derive(Clone)]
pub(super) enum Node {
    /// The path ends: an operation on the value.
    Change(Change),
    /// Fields of a document, or elements of an array by their index.
    Names(Names),
    /// Elements of an array by selector.
    Elements(BTreeMap<Selector, Node>),
}

/// The operations on the fields of a document.
#[derive(Clone, Default)]
pub(super) struct Names {
    /// By name, in the order in which they are updated.
    pub(super) named: BTreeMap<Component, Node>,
    /// At `$`.
    pub(super) matched: Option<Box<Node>>,
}

impl Names {
    /// All nodes.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.named.values().chain(self.matched.as_deref())
    }
}

impl Node {
    /// Adds an operation at a path.
    ///
    /// # Errors
    ///
    /// `ConflictingUpdateOperators` if there is one at, around or within it.
    pub(super) fn add(&mut self, path: &UpdatePath<'_>, change: Change) -> Result<(), DocumentError> {
        self.insert(&path.steps, change).map_err(|left| {
            let names: Vec<&str> = path.text.split('.').take(path.steps.len() - left).collect();
            DocumentError::new(
                ErrorCode::ConflictingUpdateOperators,
                format!("Updating the path '{}' would create a conflict at '{}'", path.text, names.join(".")),
            )
        })
    }

    /// Adds a change at the end of `steps`; the error is the number of remaining steps at a conflict.
    fn insert(&mut self, steps: &[Step], change: Change) -> Result<(), usize> {
        let Some((first, rest)) = steps.split_first() else { return Err(0) };
        let next = match (self, first) {
            (Self::Names(names), Step::Name(component)) => match names.named.get_mut(component) {
                Some(node) => node,
                None => {
                    names.named.insert(component.clone(), Self::new(rest, change));
                    return Ok(());
                }
            },
            (Self::Names(names), Step::Matched) => match &mut names.matched {
                Some(node) => node,
                free => {
                    *free = Some(Box::new(Self::new(rest, change)));
                    return Ok(());
                }
            },
            (Self::Elements(elements), Step::Elements(selector)) => match elements.get_mut(selector) {
                Some(node) => node,
                None => {
                    elements.insert(*selector, Self::new(rest, change));
                    return Ok(());
                }
            },
            _ => return Err(steps.len()),
        };
        next.insert(rest, change)
    }

    /// A tree of one path.
    fn new(steps: &[Step], change: Change) -> Self {
        steps.iter().rev().fold(Self::Change(change), |node, step| match step {
            Step::Name(component) => {
                Self::Names(Names { named: BTreeMap::from([(component.clone(), node)]), matched: None })
            }
            Step::Matched => Self::Names(Names { named: BTreeMap::new(), matched: Some(Box::new(node)) }),
            Step::Elements(selector) => Self::Elements(BTreeMap::from([(*selector, node)])),
        })
    }

    /// Whether there can be a change at `path`, around it or within it. Indexes and positional operators are ignored on
    /// both sides, since the path of an index applies to all elements of an array; `path` has none.
    pub(super) fn meets(&self, path: &[&Component]) -> bool {
        match self {
            Self::Change(change) => change.is_for_stored_documents(),
            Self::Elements(elements) => elements.values().any(|node| node.meets(path)),
            Self::Names(names) => {
                names.matched.as_ref().is_some_and(|node| node.meets(path))
                    || names.named.iter().any(|(component, node)| {
                        if component.index.is_some() {
                            return node.meets(path);
                        }
                        match path.split_first() {
                            None => node.meets(path),
                            Some((first, rest)) => *first == component && node.meets(rest),
                        }
                    })
            }
        }
    }
}
