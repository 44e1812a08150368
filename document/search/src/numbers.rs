//! Sets of documents.

use std::sync::OnceLock;

use crate::Number;

/// A set gets a bitmap for its lookups if that has at most so many words for each number.
const WORDS_PER_NUMBER: u64 = 4;

/// A set of documents, or everything but such a set.
#[derive(Clone)]
pub struct NumberSet {
    /// Ascending.
    numbers: Vec<Number>,
    is_complement: bool,
    /// A bit for each number from 0 on, made at the first lookup; empty if the numbers are too far apart.
    bitmap: OnceLock<Vec<u64>>,
}

impl NumberSet {
    /// Every document.
    pub fn all() -> Self {
        Self::of(Vec::new()).complement()
    }

    /// `numbers` must ascend.
    pub fn of(numbers: Vec<Number>) -> Self {
        Self { numbers, is_complement: false, bitmap: OnceLock::new() }
    }

    #[inline]
    pub fn contains(&self, number: Number) -> bool {
        let is_listed = match &self.bitmap.get_or_init(|| self.make_bitmap())[..] {
            [] => self.numbers.binary_search(&number).is_ok(),
            words => words.get((number / 64) as usize).is_some_and(|word| word >> (number % 64) & 1 == 1),
        };
        is_listed != self.is_complement
    }

    fn make_bitmap(&self) -> Vec<u64> {
        let length = self.numbers.last().map_or(0, |last| last / 64 + 1);
        if length > WORDS_PER_NUMBER * self.numbers.len() as u64 {
            return Vec::new();
        }
        let mut words = vec![0; length as usize];
        self.numbers.iter().for_each(|number| words[(number / 64) as usize] |= 1 << (number % 64));
        words
    }

    /// The first number from `start` on that may be a member.
    pub fn first_from(&self, start: Number) -> Option<Number> {
        self.members()
            .map_or(Some(start), |all| all.get(all.partition_point(|number| *number < start)).copied())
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
            return Self::of(self.numbers).complement();
        }
        if self.is_complement || (!other.is_complement && other.numbers.len() < self.numbers.len()) {
            std::mem::swap(&mut self, &mut other);
        }
        self.numbers.retain(|number| other.contains(*number));
        Self::of(self.numbers)
    }
}
