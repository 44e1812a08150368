//! A source of documents and its properties.

use super::{Clause, FieldClause, Intervals, Source};
use crate::{
    Collation,
    index::{IndexField, IndexSpec, multikey},
    path::FieldPath,
};

/// An index, or the collection itself, which is an index on `_id`.
#[derive(Clone, Copy)]
pub(super) struct Indexed<'c> {
    pub(super) source: Source,
    pub(super) spec: &'c IndexSpec,
    pub(super) multikey: u64,
    /// The condition on all documents of a partial index.
    pub(super) partial: Option<&'c Clause>,
    /// The collation of the request.
    pub(super) asked: &'c Collation,
    /// Whether equal keys are in the order of insertion; else in that of `_id`.
    pub(super) has_insertion_order: bool,
    /// The path for which a wildcard index is considered. `multikey` is then that of an index on it.
    pub(super) leaf: Option<&'c FieldPath>,
    /// Whether its cells are chosen during the search.
    pub(super) finds_nearest: bool,
}

impl<'c> Indexed<'c> {
    pub(super) fn fields(&self) -> &'c [IndexField] {
        self.spec.fields()
    }

    /// Whether it compares strings as the request does.
    pub(super) fn has_asked_collation(&self) -> bool {
        self.spec.collation() == self.asked
    }

    /// Whether `keys` of the request stand for the same values in this index.
    pub(super) fn shares(&self, keys: &Intervals) -> bool {
        self.has_asked_collation() || !keys.depends_on_collation()
    }

    /// Whether any document has an array in the path of the field at `position`.
    pub(super) fn has_array(&self, position: usize) -> bool {
        multikey::has_array(self.multikey, position)
    }

    /// Whether `clause` tests a single value in the field at `position`: in a document, or in the tested element.
    pub(super) fn has_one_value(&self, position: usize, clause: &FieldClause) -> bool {
        let element = clause.elements.last().map_or(0, |element| element.names);
        !self.has_array(position) || self.ends_in_element(position, element)
    }

    /// Whether two conditions on the field at `position` apply to the same value.
    pub(super) fn ask_same_value(&self, position: usize, a: &FieldClause, b: &FieldClause) -> bool {
        !self.has_array(position) || self.ends_in_element(position, a.common_element(b))
    }

    /// Whether the path has a single value within an element of the array whose path has this many names.
    fn ends_in_element(&self, position: usize, names: usize) -> bool {
        let is_element = names == self.fields()[position].path.components().len();
        // If there is only one array, it is that of the `$elemMatch`.
        names > 0 && (is_element || !multikey::has_nested_array(self.multikey, position))
    }

    /// Whether a document that satisfies two conditions, each on the field at its position, has a key with values for
    /// both. This may not be so if different elements of an array satisfied them.
    pub(super) fn meet_in_one_key(&self, a: (usize, &FieldClause), b: (usize, &FieldClause)) -> bool {
        let element = a.1.common_element(b.1);
        !self.share_array(a.0, b.0)
            || common_names(&self.fields()[a.0].path, &self.fields()[b.0].path) <= element
            || (self.ends_in_element(a.0, element) && self.ends_in_element(b.0, element))
    }

    /// Whether the paths of two fields can traverse the same array.
    pub(super) fn share_array(&self, a: usize, b: usize) -> bool {
        self.has_array(a)
            && self.has_array(b)
            && common_names(&self.fields()[a].path, &self.fields()[b].path) > 0
    }
}

/// The number of common leading names of two paths.
fn common_names(a: &FieldPath, b: &FieldPath) -> usize {
    a.components().iter().zip(b.components()).take_while(|(a, b)| a == b).count()
}
