//! Whether an index provides the order of a sort.

use super::{Direction, Source, access::Access, conjunction::Conjunction};
use crate::{compare::TypeClass, index::FieldKind, path::FieldPath};

/// How an access must be read to return the requested order.
#[derive(Clone, Copy)]
pub(super) struct Order {
    pub(super) direction: Direction,
    /// The number of fields before those of the sort. If they have several lists of keys, each is a separate scan, and
    /// the scans are merged.
    pub(super) fixed: usize,
    /// Whether the fields of the sort directly follow these, so that scans can be merged.
    pub(super) contiguous: bool,
}

/// The direction in which `access` returns the order of `sort`, if it does. With `skips_constants`, fields with the
/// same value in all matches are ignored; it must be false if matches of other conjunctions are mixed in.
pub(super) fn order(
    access: &Access<'_>,
    conjunction: &Conjunction<'_>,
    sort: &[(&FieldPath, bool)],
    skips_constants: bool,
) -> Option<Order> {
    let index = access.index;
    let is_constant = |position: usize| {
        let keys = || conjunction.on(&index.fields()[position].path).map(|group| group.keys_of_one());
        !index.has_array(position)
            && keys().is_some_and(|keys| keys.is_point() && index.shares(&keys.intervals))
    };
    let is_constant_path = |path: &FieldPath| {
        skips_constants
            && (0..index.fields().len())
                .any(|position| index.fields()[position].path == *path && is_constant(position))
    };
    let mut rest = sort.iter().filter(|(path, _)| !is_constant_path(path)).peekable();
    if rest.peek().is_none() {
        return Some(Order { direction: Direction::Forward, fixed: 0, contiguous: true });
    }
    let mut order: Option<Order> = None;
    let mut fixed = 0;
    for (position, field) in index.fields().iter().enumerate() {
        let Some((path, ascending)) = rest.peek() else { return order };
        if field.path == **path && field.kind != FieldKind::Hashed {
            if !has_order(access, position) {
                return None;
            }
            order = Some(goes_on(order, *ascending != field.is_descending(), fixed)?);
            rest.next();
            if field.path.text() == "_id" && index.asked.is_simple() {
                // It is unique.
                return order;
            }
            continue;
        }
        match &mut order {
            None if access.bounds.get(position).is_some_and(|bound| bound.keys.is_points) => {
                fixed = position + 1
            }
            Some(order) if is_constant(position) => order.contiguous = false,
            _ => return None,
        }
    }
    // Entries with equal keys are in the order of their record keys.
    match rest.next() {
        None => order,
        Some((path, ascending))
            if path.text() == "_id"
                && index.source != Source::Collection
                && index.asked.is_simple()
                && !index.has_insertion_order =>
        {
            goes_on(order, *ascending, fixed)
        }
        Some(_) => None,
    }
}

/// The order with another field, which requires reading forward or backward.
fn goes_on(order: Option<Order>, forward: bool, fixed: usize) -> Option<Order> {
    let direction = if forward { Direction::Forward } else { Direction::Backward };
    match order {
        None => Some(Order { direction, fixed, contiguous: true }),
        Some(order) => (order.direction == direction).then_some(order),
    }
}

/// Whether documents are found in the order of the field at `position`: a document with an array counts at the first of
/// all its keys, so none may be skipped ("Multikey Indexes" in MongoDB's manual).
fn has_order(access: &Access<'_>, position: usize) -> bool {
    let index = access.index;
    let may_have = |class| access.bounds.get(position).is_none_or(|bound| bound.keys.intervals.meets(class));
    if !index.has_asked_collation() && TypeClass::COLLATED.into_iter().any(may_have) {
        return false;
    }
    if !index.has_array(position) {
        return true;
    }
    // A sort uses the elements of an array that is selected by an index, where the key contains the whole array.
    let names_element = index.fields()[position].path.components().iter().any(|name| name.index.is_some());
    !names_element
        && !index.spec.is_sparse()
        && access.bounds.get(position).is_none()
        && (0..access.bounds.len()).all(|bounded| !index.share_array(bounded, position))
}
