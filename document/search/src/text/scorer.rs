//! Visits matches in the order of their numbers, and scores them.

use std::rc::Rc;

use coffer_keyring::planted;

use super::bm25::Bm25;
use crate::{
    Number,
    codec::{read_bytes, read_varint},
    error::Result,
    postings::{Cursor, END},
};

pub type Boxed<'s> = Box<dyn Scorer + 's>;

/// Visits matches in the order of their numbers, and scores them.
pub trait Scorer {
    /// Moves to the first match from `target` on, unless it is there or beyond. Returns its number, or [`END`].
    fn advance(&mut self, target: Number) -> Result<Number>;

    /// Of the current match.
    fn score(&mut self) -> Result<f32>;

    /// No match has a higher score.
    fn max_score(&self) -> f32;

    /// At most so many documents match.
    fn cost(&self) -> u64;

    /// Lets it skip the matches with a lower score.
    fn skip_below(&mut self, _score: f32) {}
}

/// The documents that have a word.
pub struct Term<'s> {
    pub cursor: Cursor<'s>,
    pub bm25: Rc<Bm25>,
    pub weight: f32,
}

/// Takes the encoded length of the field and the frequency of the word from the start of a payload.
#[inline]
pub fn read_frequency(payload: &mut &[u8]) -> Result<(u8, u64)> {
    Ok((read_bytes(payload, 1)?[0], read_varint(payload)?))
}

impl Scorer for Term<'_> {
    fn advance(&mut self, target: Number) -> Result<Number> {
        self.cursor.advance(target)
    }

    fn score(&mut self) -> Result<f32> {
        let (length, frequency) = read_frequency(&mut self.cursor.payload())?;
        Ok(self.bm25.score(self.weight, frequency as f32, length))
    }

    fn max_score(&self) -> f32 {
        if planted!(SearchBoundTooLow) { self.weight / 2.0 } else { self.weight }
    }

    fn cost(&self) -> u64 {
        self.cursor.length
    }
}

/// Documents that are known in advance, and have equal scores.
pub struct Listed {
    numbers: Vec<Number>,
    place: usize,
    score: f32,
}

impl Listed {
    /// `numbers` must ascend.
    pub fn boxed<'s>(numbers: Vec<Number>, score: f32) -> Boxed<'s> {
        Box::new(Self { numbers, place: 0, score })
    }
}

impl Scorer for Listed {
    fn advance(&mut self, target: Number) -> Result<Number> {
        let rest = &self.numbers[self.place..];
        // The target is usually near, so the search begins with a short stretch.
        let mut reach = 1;
        while rest.get(reach).is_some_and(|number| *number < target) {
            reach *= 2;
        }
        self.place += rest[..reach.min(rest.len())].partition_point(|number| *number < target);
        Ok(self.numbers.get(self.place).copied().unwrap_or(END))
    }

    fn score(&mut self) -> Result<f32> {
        Ok(self.score)
    }

    fn max_score(&self) -> f32 {
        self.score
    }

    fn cost(&self) -> u64 {
        self.numbers.len() as u64
    }
}

/// The matches of another scorer, with equal scores.
pub struct Constant<'s> {
    pub matches: Boxed<'s>,
    pub score: f32,
}

impl Scorer for Constant<'_> {
    fn advance(&mut self, target: Number) -> Result<Number> {
        self.matches.advance(target)
    }

    fn score(&mut self) -> Result<f32> {
        Ok(self.score)
    }

    fn max_score(&self) -> f32 {
        self.score
    }

    fn cost(&self) -> u64 {
        self.matches.cost()
    }
}

/// Calls the store's check after every thousand steps of a loop.
#[derive(Default)]
pub struct Pace(u32);

impl Pace {
    #[inline]
    pub fn step(&mut self, store: &dyn crate::Store) -> Result<()> {
        self.0 = self.0.wrapping_add(1);
        if self.0.is_multiple_of(1024) { store.check() } else { Ok(()) }
    }
}
