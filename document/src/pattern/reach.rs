//! The cost of searches without backtracking: how far they read, and how many states they create.
//!
//! A search continues past a match while a longer or better one is possible, and so can read the whole text for each
//! match: `a.*b|a` in a text of only `a`s. The regex crate doesn't report this, so an automaton of the same pattern
//! repeats the search to find where it ends. If that automaton needs many states, the crate's own gives up too, and
//! reads each byte in all possible states.

use regex_automata::{
    Input,
    hybrid::dfa::{Cache, DFA},
    nfa::thompson,
};

use super::{Pattern, Spend};
use crate::{DocumentError, limits::MAX_COMPILED_PATTERN_BYTES};

/// Bytes of new states of the automaton that cost one step.
const BUILT_IN_STEP: usize = 4;

/// Bytes read that cost one step.
pub(super) const BYTES_IN_STEP: usize = 16;

/// How often the crate clears its automaton's states before it gives up, if each covers only few bytes.
const MOST_CLEARS: usize = 3;

/// Bytes read between charges.
const BLOCK: usize = 16 * 1024;

/// Builds the automaton of a pattern in the crate's syntax; `None` if it would be too large.
pub(super) fn automaton(text: &str) -> Option<DFA> {
    // An automaton supports only ASCII word boundaries; it is not used for others: see `Reach::new`.
    let text = text.replace(r"\b", r"(?-u:\b)").replace(r"\B", r"(?-u:\B)");
    DFA::builder()
        .thompson(thompson::Config::new().nfa_size_limit(Some(MAX_COMPILED_PATTERN_BYTES)))
        .configure(DFA::config().cache_capacity(MAX_COMPILED_PATTERN_BYTES).skip_cache_capacity_check(true))
        .build(&text)
        .ok()
}

/// What searches in one text read. It is reset for every text, so that the cost depends only on the pattern and the
/// text.
pub(super) struct Reach<'p> {
    pattern: &'p Pattern,
    automaton: &'p DFA,
    cache: Cache,
    /// Bytes of the states that were charged, and how often they were cleared for lack of memory.
    built: usize,
    clears: usize,
}

impl<'p> Reach<'p> {
    /// For searches of `pattern` in `text`; `None` if an automaton doesn't apply.
    pub(super) fn new(pattern: &'p Pattern, text: &str) -> Option<Self> {
        // The crate's automaton doesn't support non-ASCII word boundaries, and gives up on such texts.
        if pattern.unicode && !text.is_ascii() {
            return None;
        }
        let automaton = pattern.automaton()?;
        let cache = automaton.create_cache();
        let built = cache.memory_usage();
        Some(Self { pattern, automaton, cache, built, clears: 0 })
    }

    /// Charges a search in `text` from byte `from`.
    pub(super) fn pay(&mut self, text: &str, from: usize, spend: Spend<'_>) -> Result<(), DocumentError> {
        let input = Input::new(text).range(from..);
        let Ok(mut state) = self.automaton.start_state_forward(&mut self.cache, &input) else {
            return spend((text.len() - from) / BYTES_IN_STEP);
        };
        for block in text.as_bytes()[from..].chunks(BLOCK) {
            let read = block.iter().position(|byte| {
                match self.automaton.next_state(&mut self.cache, state, *byte) {
                    Ok(next) => state = next,
                    Err(_) => return true,
                }
                state.is_dead()
            });
            let read_bytes = read.unwrap_or(block.len());
            let built_bytes = self.newly_built();
            spend(1 + read_bytes / BYTES_IN_STEP + built_bytes / BUILT_IN_STEP)?;
            if self.clears >= MOST_CLEARS && built_bytes > read_bytes {
                return spend(self.pattern.slowly(text.len() - from));
            }
            if read.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Bytes of the states created since the last call.
    fn newly_built(&mut self) -> usize {
        let built = self.cache.memory_usage();
        let clears = self.cache.clear_count();
        let newly_built = match clears - self.clears {
            0 => built - self.built,
            times => times * MAX_COMPILED_PATTERN_BYTES + built,
        };
        (self.built, self.clears) = (built, clears);
        newly_built
    }
}
