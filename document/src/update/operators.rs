//! All operators of an update.

use bson::{Bson, Document};

use super::{
    array_filters::ArrayFilters,
    change::Change,
    delta::Delta,
    node::{Names, Node},
    rename::Rename,
    update_path::{Step, UpdatePath},
    walk::Walk,
};
use crate::{
    DocumentError, Rules,
    path::{Component, FieldPath},
};

/// The operators of one update.
#[derive(Clone)]
pub(super) struct Operators {
    root: Node,
    renames: Vec<Rename>,
    pub(super) filters: ArrayFilters,
    positional: bool,
    rules: Rules,
}

impl Operators {
    /// None yet.
    pub(super) fn new(filters: ArrayFilters, rules: Rules) -> Self {
        Self { root: Node::Names(Names::default()), renames: Vec::new(), filters, positional: false, rules }
    }

    /// Adds an operation at a path.
    ///
    /// # Errors
    ///
    /// `ConflictingUpdateOperators`, see [`Node::add`].
    pub(super) fn add(&mut self, path: &str, change: Change) -> Result<(), DocumentError> {
        let path = UpdatePath::parse(path, &mut self.filters)?;
        self.positional |= path.steps.iter().any(|step| matches!(step, Step::Matched));
        self.root.add(&path, change)
    }

    /// Adds a `$rename` with both its paths.
    ///
    /// # Errors
    ///
    /// Those of [`Rename::parse`] and [`Operators::add`].
    pub(super) fn add_rename(&mut self, from: &str, argument: &Bson) -> Result<(), DocumentError> {
        let rename = Rename::parse(from, argument)?;
        self.add(from, Change::Moved)?;
        self.add(argument.as_str().unwrap_or_default(), Change::Renamed(self.renames.len()))?;
        self.renames.push(rename);
        Ok(())
    }

    /// Whether a path contains a `$`, whose index comes from the update's filter.
    pub(super) fn is_positional(&self) -> bool {
        self.positional
    }

    /// The top-level fields that it reads or changes; `None` unless it names them all.
    pub(super) fn top_level(&self) -> Option<impl Iterator<Item = &str>> {
        let Node::Names(Names { named, matched: None }) = &self.root else { return None };
        Some(named.keys().map(|component| component.name.as_str()))
    }

    /// Whether a `$rename` moves a field of `document` into its `_id`, which is rejected even if the value stays the
    /// same.
    ///
    /// # Errors
    ///
    /// Those of paths.
    pub(super) fn rename_into_id(&self, document: &Document) -> Result<bool, DocumentError> {
        for rename in self.renames.iter().filter(|_| !self.rules.renames_into_id()) {
            if rename.changes_id(document)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// See [`crate::Update::may_change`].
    pub(super) fn may_change(&self, path: &str) -> bool {
        let Ok(path) = FieldPath::parse(path) else { return true };
        let names: Vec<&Component> =
            path.components().iter().filter(|component| component.index.is_none()).collect();
        self.root.meets(&names)
    }

    /// Applies all operators to `document`; `matched` is the element of `$`, and `inserting` whether it is the new
    /// document of an upsert. After an error the document may be partly changed. Returns whether it counts as modified
    /// even if it stays the same, and what changed if `describes` is set.
    ///
    /// # Errors
    ///
    /// See [`crate::Update::apply`].
    pub(super) fn apply<'a>(
        &'a self,
        document: &mut Document,
        matched: Option<&'a Component>,
        inserting: bool,
        describes: bool,
    ) -> Result<(bool, Option<Delta<'a>>), DocumentError> {
        let renamed =
            self.renames.iter().map(|rename| rename.value(document)).collect::<Result<Vec<_>, _>>()?;
        let mut walk = Walk::new(&self.filters, matched, renamed, inserting, describes, self.rules);
        let delta = walk.document(document, &[&self.root])?;
        Ok((walk.counts, delta))
    }
}
