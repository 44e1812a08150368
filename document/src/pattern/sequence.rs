//! Searches for long patterns that are a fixed sequence of characters and classes, such as a quoted text.
//!
//! If such a pattern overlaps with itself, an automaton is in thousands of states at once, and visits each for every
//! character. Here a state is a bit, and 64 advance together (Baeza-Yates and Gonnet, "A new approach to text searching").

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::Range,
};

use regex_syntax::hir::{Class, Hir, HirKind, Look};

use super::Spend;
use crate::{DocumentError, limits::MAX_PATTERN_STATES};

/// Shorter patterns are quick in the regex crate.
pub(super) const MIN_STATES: usize = 128;

/// Words of state that are advanced in one step of an evaluation.
const WORDS_IN_STEP: usize = 16;

/// Different characters whose positions are kept during a search.
const KEPT: usize = 256;

/// Ascending ranges of characters.
type Characters = Vec<(char, char)>;

/// Searches for long patterns that are a fixed sequence of characters and classes, such as a quoted text.
#[derive(Clone, Default)]
pub(super) struct Sequence {
    /// The positions of each different class.
    classes: BTreeMap<Characters, Vec<usize>>,
    length: usize,
    at_start: bool,
    at_end: bool,
}

impl Sequence {
    /// Reads a pattern in the regex crate's syntax; `None` if it is no sequence.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut sequence = Self::default();
        sequence.append(&regex_syntax::parse(text).ok()?)?;
        (sequence.length > 0).then_some(sequence)
    }

    fn append(&mut self, part: &Hir) -> Option<()> {
        match part.kind() {
            HirKind::Literal(text) => {
                str::from_utf8(&text.0).ok()?.chars().try_for_each(|one| self.push(vec![(one, one)]))
            }
            HirKind::Class(Class::Unicode(class)) => {
                self.push(class.iter().map(|range| (range.start(), range.end())).collect())
            }
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.append(part)),
            HirKind::Capture(group) => self.append(&group.sub),
            HirKind::Repetition(repeated) if repeated.max == Some(repeated.min) => {
                (0..repeated.min).try_for_each(|_| self.append(&repeated.sub))
            }
            HirKind::Look(Look::Start) if self.length == 0 && !self.at_start => {
                self.at_start = true;
                Some(())
            }
            HirKind::Look(Look::End) if !self.at_end => {
                self.at_end = true;
                Some(())
            }
            _ => None,
        }
    }

    fn push(&mut self, class: Characters) -> Option<()> {
        self.classes.entry(class).or_default().push(self.length);
        self.length += 1;
        (!self.at_end && self.length <= MAX_PATTERN_STATES).then_some(())
    }

    /// The first match in `text` from byte `from`, which is the start of a character.
    pub(super) fn find(
        &self,
        text: &str,
        from: usize,
        spend: Spend<'_>,
    ) -> Result<Option<Range<usize>>, DocumentError> {
        // Bit n: the last n + 1 characters match the start of the pattern. Without the words of zeros at its end.
        let mut states: Vec<u64> = Vec::new();
        let mut known = BTreeMap::new();
        let mut work = 0;
        let last = self.length - 1;
        for (offset, character) in text[from..].char_indices() {
            let mut carry = u64::from(!self.at_start || from + offset == 0);
            if carry == 0 && states.is_empty() {
                break;
            }
            if known.len() == KEPT {
                known.clear();
            }
            let positions = match known.entry(character) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(self.positions(character, &mut work)),
            };
            states.resize((states.len() + 1).min(positions.len()), 0);
            for (word, allowed) in states.iter_mut().zip(&*positions) {
                (*word, carry) = ((*word << 1 | carry) & allowed, *word >> 63);
            }
            work += states.len();
            while states.pop_if(|word| *word == 0).is_some() {}
            if work >= WORDS_IN_STEP << 10 {
                spend(std::mem::take(&mut work) / WORDS_IN_STEP)?;
            }
            let end = from + offset + character.len_utf8();
            let is_whole = states.get(last / 64).is_some_and(|word| word >> (last % 64) & 1 == 1);
            if is_whole && (!self.at_end || end == text.len()) {
                spend(1 + work / WORDS_IN_STEP)?;
                return Ok(text[..end].char_indices().nth_back(last).map(|(start, _)| start..end));
            }
        }
        spend(1 + work / WORDS_IN_STEP).map(|()| None)
    }

    /// The positions that `character` matches, as bits.
    fn positions(&self, character: char, work: &mut usize) -> Vec<u64> {
        let mut bits = vec![0; self.length.div_ceil(64)];
        *work += bits.len() + 4 * self.classes.len();
        for (class, positions) in &self.classes {
            let range = class.get(class.partition_point(|(_, end)| *end < character));
            if range.is_some_and(|(start, _)| *start <= character) {
                positions.iter().for_each(|position| bits[position / 64] |= 1 << (position % 64));
                *work += positions.len();
            }
        }
        bits
    }
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeded;
    use rand::{RngExt, seq::IndexedRandom};

    use super::*;
    use crate::pattern::Pattern;

    #[test]
    fn it_finds_what_the_regex_crate_finds() {
        let mut random = seeded();
        let mut found = 0;
        for _ in 0..500 {
            let length = random.random_range(1..200);
            let mut pick = |parts: &[&str], count| -> String {
                (0..count).map(|_| *parts.choose(&mut random).unwrap()).collect()
            };
            let start = pick(&["", "", "^"], 1);
            let end = pick(&["", "", "$"], 1);
            let pattern = format!("{start}{}{end}", pick(&["é", "[aé]", "[aé]", "(?i:É)", "."], length));
            let text = pick(&[["é"; 60].as_slice(), &["a", "b"]].concat(), 300);
            let expected = regex::Regex::new(&pattern).unwrap().find(&text).map(|found| found.range());
            let range = Sequence::parse(&pattern).unwrap().find(&text, 0, &|_| Ok(())).unwrap();
            assert_eq!(range, expected, "{pattern} in {text}");
            found += usize::from(range.is_some());
        }
        assert!((50..450).contains(&found), "{found}");
    }

    #[test]
    fn a_pattern_that_overlaps_with_itself_takes_few_steps() {
        let text = "z".repeat(16_000);
        let steps = std::cell::Cell::new(0);
        let count = |more| {
            steps.set(steps.get() + more);
            Ok(())
        };
        assert_eq!(Pattern::parse(&text, "").unwrap().is_match_within(&text, &count), Ok(true));
        assert!(steps.get() < 200_000, "{steps:?}");
    }
}
