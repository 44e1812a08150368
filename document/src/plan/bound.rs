//! The keys that matches can have in one field of an index.

use super::{FieldClause, FieldKeys, conjunction::Group, indexed::Indexed};
use crate::index::FieldKind;

/// The keys of a field.
pub(super) struct Bound<'c> {
    pub(super) keys: FieldKeys,
    /// The conditions that it implies.
    clauses: Vec<&'c FieldClause>,
}

impl<'c> Bound<'c> {
    /// Of a derived field, which shares no array with another.
    pub(super) fn derived(keys: FieldKeys) -> Self {
        Self { keys, clauses: Vec::new() }
    }

    /// The restriction of `group` on the field at `position`, combined with the bounds of all fields before it. None if
    /// there is none.
    pub(super) fn new(
        group: &Group<'c>,
        index: Indexed<'c>,
        position: usize,
        earlier: &[Self],
    ) -> Option<Self> {
        if !index.has_array(position) {
            let keys = group.keys_of_one().clone();
            // Different values can have the same hash.
            let exact = keys.exact && index.fields()[position].kind != FieldKind::Hashed;
            return Some(Self { keys: FieldKeys { exact, ..keys }, clauses: group.clauses.clone() });
        }
        let keys_of = |clause: &FieldClause| match index.has_one_value(position, clause) {
            true => clause.keys_of_one().clone(),
            false => clause.keys_of_many().clone(),
        };
        let goes_with_earlier = |clause: &FieldClause| {
            earlier.iter().enumerate().all(|(before, bound)| {
                bound.clauses.iter().all(|other| index.meet_in_one_key((before, other), (position, clause)))
            })
        };
        let mut usable: Vec<&'c FieldClause> =
            group.clauses.iter().copied().filter(|clause| goes_with_earlier(clause)).collect();
        // Each can be satisfied by another element: the narrowest is used, with those on the same value.
        usable.sort_by(|a, b| keys_of(a).share.total_cmp(&keys_of(b).share));
        let first = *usable.first()?;
        let mut keys = keys_of(first);
        let mut clauses = vec![first];
        for other in &usable[1..] {
            if clauses.iter().all(|clause| index.ask_same_value(position, clause, other)) {
                keys = FieldKeys::new(keys.intervals.intersection(&keys_of(other).intervals), false);
                clauses.push(other);
            }
        }
        keys.exact &= group.clauses.len() == 1;
        Some(Self { keys, clauses })
    }
}
