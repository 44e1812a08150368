//! Applies the tree of an update's paths to a document.
//!
//! If positional operators select the same element, or one that is also named by its index, several nodes of the tree
//! apply to one value. The walk merges them; if they then update the same path, the update fails for this document.

use std::collections::{BTreeMap, BTreeSet};

use bson::{Bson, Document};

use super::{
    array_filters::ArrayFilters,
    budget::Budget,
    change::Change,
    current_path::CurrentPath,
    delta::Delta,
    modifier::Effect,
    node::{Names, Node},
    update_path::Selector,
};
use crate::ErrorCode;
use crate::{DocumentError, compare::type_name, decode::value_length, path::Component};

/// A running update. The recursion is as deep as its paths, which the parser has limited.
pub(super) struct Walk<'a> {
    filters: &'a ArrayFilters,
    /// The index for `$`.
    matched: Option<&'a Component>,
    /// The values moved by renames.
    renamed: Vec<Option<Bson>>,
    inserting: bool,
    rules: crate::Rules,
    /// Whether changes are reported. If not, the only [`Delta`] is `Removed`.
    describes: bool,
    place: CurrentPath<'a>,
    budget: Budget,
    /// Whether the document counts as modified even if it stays the same.
    pub(super) counts: bool,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        filters: &'a ArrayFilters,
        matched: Option<&'a Component>,
        renamed: Vec<Option<Bson>>,
        inserting: bool,
        describes: bool,
        rules: crate::Rules,
    ) -> Self {
        Self {
            filters,
            matched,
            renamed,
            inserting,
            rules,
            describes,
            place: CurrentPath::root(),
            budget: Budget::new(),
            counts: false,
        }
    }

    /// Changes the fields of `document`.
    pub(super) fn document(
        &mut self,
        document: &mut Document,
        nodes: &[&'a Node],
    ) -> Result<Option<Delta<'a>>, DocumentError> {
        let mut changed = Vec::new();
        // Removed together at the end: removing them individually would move the rest of the document each time.
        let mut removed = BTreeSet::new();
        self.each_name(nodes, |walk, component, nodes| {
            walk.place.enter(&component.name);
            let name = component.name.as_str();
            match document.get_mut(name) {
                Some(value) => {
                    let delta = walk.value(value, nodes)?;
                    if matches!(delta, Some(Delta::Removed)) {
                        removed.insert(name);
                    }
                    walk.report(&mut changed, name, delta);
                }
                None => {
                    if let Some(value) = walk.create(nodes)? {
                        walk.budget.grow(component.name.len() + 2)?;
                        document.insert(component.name.clone(), value);
                        walk.report(&mut changed, name, Some(Delta::Inserted));
                    }
                }
            }
            walk.place.leave();
            Ok(())
        })?;
        if !removed.is_empty() {
            *document = std::mem::take(document)
                .into_iter()
                .filter(|(name, _)| !removed.contains(name.as_str()))
                .collect();
        }
        Ok(Delta::of_fields(changed))
    }

    fn report<K>(&self, changed: &mut Vec<(K, Delta<'a>)>, key: K, delta: Option<Delta<'a>>) {
        if self.describes
            && let Some(delta) = delta
        {
            changed.push((key, delta));
        }
    }

    /// Calls `visit` for each name under `nodes`, in the order of updates, with everything below it.
    fn each_name(
        &mut self,
        nodes: &[&'a Node],
        mut visit: impl FnMut(&mut Self, &'a Component, &[&'a Node]) -> Result<(), DocumentError>,
    ) -> Result<(), DocumentError> {
        if let [Node::Names(Names { named, matched: None })] = nodes
            && (named.len() == 1 || named.keys().next().is_none_or(|first| first.index.is_none()))
        {
            for (component, node) in named {
                self.budget.work(1)?;
                visit(self, component, &[node])?;
            }
            return Ok(());
        }
        let mut merged: BTreeMap<&'a Component, Vec<&'a Node>> = BTreeMap::new();
        for node in nodes {
            let Node::Names(names) = node else { return Err(self.conflict()) };
            for (component, node) in &names.named {
                merged.entry(component).or_default().push(node);
            }
            if let Some(node) = &names.matched {
                let component = self.matched.ok_or_else(|| {
                    DocumentError::bad_value(
                        "The positional operator did not find the match needed from the query: the filter must have a \
                         condition on the array",
                    )
                })?;
                merged.entry(component).or_default().push(node);
            }
        }
        let mut merged = Vec::from_iter(merged);
        if !self.rules.adds_numbers_first() {
            // MongoDB compares a number and another name as texts.
            merged.sort_by_key(|&(component, _)| component.name.as_str().min("1"));
        }
        for (component, nodes) in merged {
            self.budget.work(1)?;
            visit(self, component, &nodes)?;
        }
        Ok(())
    }

    /// Changes a value, or its content. The caller removes it if that is the result.
    fn value(&mut self, value: &mut Bson, nodes: &[&'a Node]) -> Result<Option<Delta<'a>>, DocumentError> {
        if let [Node::Change(change)] = nodes {
            return self.change(change, value);
        }
        if nodes.iter().any(|node| matches!(node, Node::Change(_))) {
            return Err(self.conflict());
        }
        Ok(match value {
            Bson::Array(elements) => self.array(elements, nodes)?,
            other if nodes.iter().any(|node| matches!(node, Node::Elements(_))) => {
                return Err(DocumentError::bad_value(format!(
                    "Cannot apply array updates to non-array element '{}' of type {}",
                    self.place,
                    type_name(other)
                )));
            }
            Bson::Document(document) => self.document(document, nodes)?,
            other => {
                let found = type_name(other);
                self.each_name(nodes, |walk, component, nodes| {
                    walk.check_not_needed(component, nodes, found)
                })?;
                None
            }
        })
    }

    /// Changes an element of an array.
    fn element(
        &mut self,
        element: &mut Bson,
        nodes: &[&'a Node],
    ) -> Result<Option<Delta<'a>>, DocumentError> {
        let delta = self.value(element, nodes)?;
        if !matches!(delta, Some(Delta::Removed)) {
            return Ok(delta);
        }
        // Removing an element would move the others.
        *element = Bson::Null;
        Ok(Some(Delta::Replaced))
    }

    fn array(
        &mut self,
        elements: &mut Vec<Bson>,
        nodes: &[&'a Node],
    ) -> Result<Option<Delta<'a>>, DocumentError> {
        if nodes.iter().any(|node| matches!(node, Node::Elements(_))) {
            return self.selected_elements(elements, nodes);
        }
        let mut changed = Vec::new();
        self.each_name(nodes, |walk, component, nodes| {
            let Some(index) = component.index else {
                return walk.check_not_needed(component, nodes, "array");
            };
            walk.place.enter(&component.name);
            match elements.get_mut(index) {
                Some(value) => {
                    let delta = walk.element(value, nodes)?;
                    walk.report(&mut changed, index, delta);
                }
                None => {
                    if let Some(value) = walk.create(nodes)? {
                        walk.budget.pad(index - elements.len(), &walk.place)?;
                        elements.resize(index, Bson::Null);
                        elements.push(value);
                        walk.report(&mut changed, index, Some(Delta::Inserted));
                    }
                }
            }
            walk.place.leave();
            Ok(())
        })?;
        Ok(Delta::of_elements(changed, false))
    }

    /// Changes the elements that the selectors under `nodes` select.
    fn selected_elements(
        &mut self,
        elements: &mut [Bson],
        nodes: &[&'a Node],
    ) -> Result<Option<Delta<'a>>, DocumentError> {
        let mut selected = 0usize;
        let mut changed = 0usize;
        let mut last = None;
        let mut chosen: Vec<&'a Node> = Vec::new();
        for (index, element) in elements.iter_mut().enumerate() {
            chosen.clear();
            for node in nodes {
                let Node::Elements(selectors) = node else { return Err(self.conflict()) };
                for (selector, node) in selectors {
                    self.budget.work(1)?;
                    let chooses = match selector {
                        Selector::All => true,
                        Selector::Filter(place) => self.filters.matches(*place, element, &mut self.budget)?,
                    };
                    if chooses {
                        chosen.push(node);
                    }
                }
            }
            if chosen.is_empty() {
                continue;
            }
            self.place.enter_element(index);
            selected += 1;
            if let Some(delta) = self.element(element, &chosen)? {
                changed += 1;
                last = Some((index, delta));
            }
            self.place.leave();
        }
        // MongoDB reports the changes within the only selected element, else the only changed element whole, else the
        // whole array.
        Ok(last.filter(|_| self.describes).and_then(|(index, delta)| match (selected, changed) {
            (1, _) => Delta::of_elements(vec![(index, delta)], false),
            (_, 1) => Delta::of_elements(vec![(index, Delta::Replaced)], false),
            _ => Some(Delta::Replaced),
        }))
    }

    /// Changes a value at the end of a path.
    fn change(&mut self, change: &'a Change, value: &mut Bson) -> Result<Option<Delta<'a>>, DocumentError> {
        let delta = match change {
            Change::Unset | Change::Moved => return Ok(Some(Delta::Removed)),
            Change::SetOnInsert(_) | Change::Renamed(_) => self.create_leaf(change)?.map(|new| {
                *value = new;
                Delta::Replaced
            }),
            Change::Modify { modifier, growth } => {
                self.budget.grow(*growth)?;
                let effect = modifier.modify(value, &self.place, &mut self.budget)?;
                self.counts |= matches!(effect, Effect::Rewritten | Effect::Appended(_));
                match effect {
                    Effect::Kept => None,
                    Effect::Replaced | Effect::Rewritten => Some(Delta::Replaced),
                    Effect::Appended(from) => Some(Delta::Appended(from)),
                }
            }
        };
        Ok(delta.filter(|_| self.describes))
    }

    /// The value for a missing name; None if nothing is to be added.
    fn create(&mut self, nodes: &[&'a Node]) -> Result<Option<Bson>, DocumentError> {
        if let [Node::Change(change)] = nodes {
            return self.create_leaf(change);
        }
        if nodes.iter().any(|node| matches!(node, Node::Change(_))) {
            return Err(self.conflict());
        }
        if nodes.iter().any(|node| matches!(node, Node::Elements(_))) {
            return Err(DocumentError::bad_value(format!(
                "The path '{}' must exist in the document in order to apply array updates.",
                self.place
            )));
        }
        let mut inner = Document::new();
        self.document(&mut inner, nodes)?;
        Ok((!inner.is_empty()).then_some(Bson::Document(inner)))
    }

    fn create_leaf(&mut self, change: &Change) -> Result<Option<Bson>, DocumentError> {
        let value = match change {
            Change::Unset | Change::Moved => None,
            Change::SetOnInsert(value) => self.inserting.then(|| value.clone()),
            Change::Renamed(place) => self.renamed.get_mut(*place).and_then(Option::take),
            Change::Modify { modifier, growth } => {
                self.budget.grow(*growth)?;
                return Ok(modifier.create());
            }
        };
        if let Some(value) = &value {
            self.budget.grow(value_length(value)?)?;
        }
        Ok(value)
    }

    /// Rejects a name within a value without such fields, unless nothing would be added.
    fn check_not_needed(
        &mut self,
        component: &Component,
        nodes: &[&'a Node],
        found: &str,
    ) -> Result<(), DocumentError> {
        for node in nodes {
            if self.needs_place(node)? {
                return Err(DocumentError::new(
                    ErrorCode::PathNotViable,
                    format!(
                        "Cannot create field '{}' in element '{}' of type {found}",
                        component.name,
                        self.place.last()
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Whether an operator under `node` fails if its path can't exist: all do except those that remove something or add
    /// nothing. Elements must always exist.
    fn needs_place(&mut self, node: &Node) -> Result<bool, DocumentError> {
        self.budget.work(1)?;
        Ok(match node {
            Node::Change(Change::Unset | Change::Moved) => false,
            Node::Change(Change::SetOnInsert(_)) => self.inserting,
            Node::Change(Change::Renamed(place)) => self.renamed.get(*place).is_some_and(Option::is_some),
            Node::Change(Change::Modify { .. }) => true,
            Node::Elements(_) => {
                return Err(DocumentError::bad_value(format!(
                    "Cannot apply array updates within '{}': it has no such array",
                    self.place
                )));
            }
            Node::Names(names) => {
                for node in names.nodes() {
                    if self.needs_place(node)? {
                        return Ok(true);
                    }
                }
                false
            }
        })
    }

    fn conflict(&self) -> DocumentError {
        DocumentError::new(
            ErrorCode::ConflictingUpdateOperators,
            format!("Update created a conflict at '{}'", self.place),
        )
    }
}
