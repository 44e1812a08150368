//! Plans for a `$group` that looks only at one end of each group: an index can pass the rest.

use super::{Direction, IndexCandidate, Plan, Source, jumps::first_fields, point};
use crate::{Collation, index::FieldKind};

/// Of the documents with the same value of a field, only one is needed.
#[derive(Clone)]
pub struct GroupEnds {
    /// The field's dotted path.
    pub path: String,
    /// Whether that is the last one in the order of the sort, instead of the first.
    pub is_last: bool,
}

impl Plan {
    /// Lets the plan pass the rest of a group after each match, if its index keeps the groups together. Returns whether it does.
    pub fn keep_to_ends(
        &mut self,
        ends: &GroupEnds,
        collation: &Collation,
        candidates: &[IndexCandidate<'_>],
    ) -> bool {
        let ([scan], [bounds]) = (&mut self.scans[..], &mut self.bounds[..]) else { return false };
        let Source::Index(index) = scan.source else { return false };
        let IndexCandidate { spec, multikey } = candidates[index];
        let mut fields = spec.fields().iter();
        let Some(position) =
            fields.position(|field| field.path.text() == ends.path && field.kind != FieldKind::Hashed)
        else {
            return false;
        };
        let fixed = bounds
            .fields
            .iter()
            .take_while(|keys| keys.len() == 1 && keys.iter().all(|keys| point(keys).is_some()));
        if self.sorts
            || !spec.is_plain()
            || multikey != 0
            || spec.collation() != collation
            || fixed.count() < position
        {
            return false;
        }
        if ends.is_last {
            scan.direction = match scan.direction {
                Direction::Forward => Direction::Backward,
                Direction::Backward => Direction::Forward,
            };
            bounds.direction = scan.direction;
        }
        self.group_fields = spec.fields()[..=position].iter().map(|field| field.is_descending()).collect();
        true
    }

    /// Whether [`Plan::keep_to_ends`] has succeeded.
    pub fn passes_groups(&self) -> bool {
        !self.group_fields.is_empty()
    }

    /// The start of the entries that must be passed after the match with this one.
    pub fn group_of<'k>(&self, entry: &'k [u8]) -> Option<&'k [u8]> {
        first_fields(entry, &self.group_fields).filter(|_| self.passes_groups())
    }
}
