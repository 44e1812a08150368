//! `$min` and `$max`.

use std::cmp::Ordering;

use bson::Bson;

use super::{AccumulatorState, Packed, state::add_encoded};
use crate::{
    Collation, DocumentError,
    raw::{RawValue, Writer},
};

/// The least or the greatest input in the order of all values. Null, undefined and missing values are ignored; the
/// first of equal ones is kept.
pub(super) struct Extreme {
    /// How a better value compares to the current one.
    better: Ordering,
    collation: Collation,
    best: Option<Packed>,
}

impl Extreme {
    pub(super) fn least(collation: &Collation) -> Self {
        Self { better: Ordering::Less, collation: collation.clone(), best: None }
    }

    pub(super) fn greatest(collation: &Collation) -> Self {
        Self { better: Ordering::Greater, collation: collation.clone(), best: None }
    }
}

impl AccumulatorState for Extreme {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        let is_better = match &self.best {
            _ if input.is_nullish() => false,
            Some(best) => input.compare(best.raw(), &self.collation)? == self.better,
            None => true,
        };
        if is_better {
            self.best = Some(Packed::of(input)?);
        }
        Ok(())
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.best.as_ref().map_or(Ok(Bson::Null), Packed::value)
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.field(name, self.best.as_ref().map_or(RawValue::Null, Packed::raw))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.best.as_ref().map_or(0, Packed::held)
    }
}
