//! Sets of documents.

use crate::Number;

/// A set of documents, or everything but such a set.
#[derive(Clone)]
pub struct NumberSet {
    /// Ascending.
    numbers: Vec<Number>,
    is_complement: bool,
}

impl NumberSet {
    pub const ALL: Self = Self { numbers: Vec::new(), is_complement: true };

    /// `numbers` must ascend.
    pub fn of(numbers: Vec<Number>) -> Self {
        Self { numbers, is_complement: false }
    }

    pub fn contains(&self, number: Number) -> bool {
        self.numbers.binary_search(&number).is_ok() != self.is_complement
    }

    /// Its members, unless it is a complement.
    pub fn members(&self) -> Option<&[Number]> {
        (!self.is_complement).then_some(&self.numbers)
    }

    /// Its members from `first` to `last`, unless it is a complement.
    pub fn members_within(&self, first: Number, last: Number) -> Option<&[Number]> {
        let all = self.members()?;
        let rest = &all[all.partition_point(|number| *number < first)..];
        Some(&rest[..rest.partition_point(|number| *number <= last)])
    }

    pub fn complement(self) -> Self {
        Self { is_complement: !self.is_complement, ..self }
    }

    pub fn intersection(mut self, mut other: Self) -> Self {
        if self.is_complement && other.is_complement {
            self.numbers.append(&mut other.numbers);
            // The stable sort merges the two runs.
            self.numbers.sort();
            self.numbers.dedup();
            return self;
        }
        if self.is_complement || (!other.is_complement && other.numbers.len() < self.numbers.len()) {
            std::mem::swap(&mut self, &mut other);
        }
        self.numbers.retain(|number| other.contains(*number));
        self
    }
}
