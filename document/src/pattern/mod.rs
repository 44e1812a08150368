//! Regular expressions with MongoDB's semantics: PCRE2's syntax, one character being one code point.
//!
//! Most patterns are matched in time linear in the text, though large ones can take time in their size per character.
//! Patterns with lookarounds, backreferences or possessive parts are matched by backtracking. Both stop after a number
//! of steps.
//!
//! Invariants:
//! - The result depends only on the pattern and the text. No limit is one of time.
//! - Unsupported features of PCRE2 are errors when the pattern is parsed, and never misinterpreted.
//!
//! | file | content |
//! | --- | --- |
//! | `translate` | from PCRE2's syntax to that of the regex crates |
//! | `class`, `sets`, `escape` | its parts: brackets, named sets of characters, escaped characters |
//! | `final_newline` | the semantics of `$` before a last newline |
//! | `linear` | the matcher without backtracking |
//! | `prefix` | the common prefix of all matching texts |
//! | `recent` | a cache of compiled patterns |
//! | `matches` | all matches in a text |
//! | `sequence` | long patterns without choices |
//! | `reach` | the cost of searches: how much text they read, and in how many states |

mod class;
mod escape;
mod final_newline;
mod found;
mod linear;
mod matches;
mod options;
mod prefix;
mod reach;
mod recent;
mod scanner;
mod sequence;
mod sets;
mod translate;

use std::{cell::Cell, fmt, sync::OnceLock};

pub use found::Found;
pub(crate) use recent::RecentPatterns;
pub use recent::count_patterns_anew;

use crate::{
    DocumentError, Rules,
    limits::{
        MAX_BACKTRACKED_BYTES, MAX_BACKTRACKS, MAX_COMPILED_PATTERN_BYTES, MAX_PATTERN_BYTES,
        MAX_PATTERN_STEPS,
    },
    work,
};
use final_newline::FinalNewline;
use linear::Linear;
use matches::Matches;
use options::Options;
use reach::Reach;
use regex_automata::{Input, hybrid::dfa::DFA, meta::Regex};
use sequence::Sequence;
use translate::{Dialect, translate};

/// Backtracking steps per attempt. The first suffices for most texts, so the limit of the successful attempt estimates
/// the cost well enough.
const ATTEMPTS: [usize; 5] = [100, 800, 6_400, 51_200, MAX_BACKTRACKS];

/// Backtracking steps that cost one evaluation step.
const ATTEMPT_IN_STEP: usize = 4;

/// The cost of compiling a pattern in evaluation steps: a minimum, and per state.
const COST: usize = 2_000;
const STATE_COST: usize = 10;

/// Visits of a byte in a state that cost one evaluation step.
const VISITS_IN_STEP: usize = 128;

/// The same if they really happen, because no automaton summarizes the states.
const SLOW_VISITS_IN_STEP: usize = 4;

/// Searches up to this cost are charged their worst case, since measuring would take longer.
const TAKEN_AS_IT_IS: usize = 10_000;

/// Charges the cost of a search, in steps of an evaluation. An error ends the search.
type Spend<'s> = &'s dyn Fn(usize) -> Result<(), DocumentError>;

/// A regular expression.
///
/// ```
/// use coffer_document::Pattern;
/// let pattern = Pattern::parse("^(ab)+c", "i")?;
/// assert!(pattern.is_match("ABABC")?);
/// assert_eq!(pattern.find("abcd")?.map(|found| found.text), Some("abc"));
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone)]
pub struct Pattern {
    source: String,
    options: Options,
    /// None if every text requires backtracking.
    linear: Option<Linear>,
    /// One for each of [`ATTEMPTS`], compiled on first use.
    backtracking: Box<[OnceLock<Result<fancy_regex::Regex, DocumentError>>; ATTEMPTS.len()]>,
    /// See `reach`; created for the first long text.
    automaton: OnceLock<Option<Box<DFA>>>,
    /// Created for the first long text.
    sequence: OnceLock<Option<Box<Sequence>>>,
    final_newline: FinalNewline,
    prefix: Option<String>,
    /// The approximate number of automaton states.
    states: usize,
    /// Whether word boundaries consider non-ASCII characters.
    unicode: bool,
    rules: Rules,
}

impl Pattern {
    /// Parses a pattern. `options` are letters: `i` ignores case, `m` lets `^` and `$` match at lines, `s` lets the dot
    /// match newlines, `x` ignores spaces and comments in the pattern, `u` has no effect.
    ///
    /// # Errors
    ///
    /// 51091 for an invalid or too large regular expression; 51108 for an unknown option; 51109 and 51110 for the NUL
    /// character in pattern and options; `BadValue` for a pattern of more than [`MAX_PATTERN_BYTES`].
    pub fn parse(pattern: &str, options: &str) -> Result<Self, DocumentError> {
        Self::parse_by(pattern, options, Rules::default())
    }

    /// As [`Pattern::parse`], with the costs of `rules`.
    pub(crate) fn parse_by(pattern: &str, options: &str, rules: Rules) -> Result<Self, DocumentError> {
        let options = Options::parse(options)?;
        if pattern.contains('\0') {
            return Err(DocumentError::location(
                51109,
                "a regular expression must not contain the NUL character",
            ));
        }
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(DocumentError::bad_value(format!(
                "Regular expression is too long: it has {} bytes, the limit is {MAX_PATTERN_BYTES}",
                pattern.len()
            )));
        }
        let translation = translate(pattern, options, Dialect::Linear)?;
        let linear =
            (!translation.backtracks).then(|| compile_linear(&translation.text, options)).transpose()?;
        let pattern = Self {
            source: pattern.to_owned(),
            options,
            linear,
            backtracking: Default::default(),
            automaton: OnceLock::new(),
            sequence: OnceLock::new(),
            final_newline: translation.final_newline,
            prefix: translation.prefix,
            states: translation.size,
            unicode: translation.unicode,
            rules,
        };
        if pattern.linear.is_none() {
            pattern.backtracking(0)?;
        }
        Ok(pattern)
    }

    /// Whether the pattern matches anywhere in `text`.
    ///
    /// # Errors
    ///
    /// 51156 if matching takes more than [`MAX_PATTERN_STEPS`] or more than [`MAX_BACKTRACKS`] backtracking steps, or
    /// needs backtracking in a text of more than [`MAX_BACKTRACKED_BYTES`].
    pub fn is_match(&self, text: &str) -> Result<bool, DocumentError> {
        let steps = Cell::new(0_usize);
        let answer = self.is_match_within(text, &|more| {
            let sum = steps.get().saturating_add(more);
            if sum > MAX_PATTERN_STEPS {
                return Err(too_long());
            }
            steps.set(sum);
            crate::memory::check()
        });
        work::spend(steps.get())?;
        answer
    }

    /// As [`Pattern::is_match`], with the cost reported to `spend`.
    pub(crate) fn is_match_within(&self, text: &str, spend: Spend<'_>) -> Result<bool, DocumentError> {
        if let Some(linear) = &self.linear {
            let sequence = self.sequence(text);
            if sequence.is_none() {
                self.pay(text, 0, spend)?;
            }
            let is_match = |text: &str| match sequence {
                Some(sequence) => Ok(sequence.find(text, 0, spend)?.is_some()),
                None => Ok(linear.for_text(text).is_match(text)),
            };
            match text.strip_suffix('\n') {
                Some(line) if self.final_newline != FinalNewline::Ignored => {
                    if let Some(answer) = self.final_newline.decide(is_match, text, line)? {
                        return Ok(answer);
                    }
                }
                _ => return is_match(text),
            }
        }
        self.backtrack(text, spend, |regex| regex.is_match(text))
    }

    /// The first match in `text`.
    ///
    /// # Errors
    ///
    /// Those of [`Pattern::is_match`].
    pub fn find<'t>(&self, text: &'t str) -> Result<Option<Found<'t>>, DocumentError> {
        self.find_from(text, 0)
    }

    /// The first match in `text` that starts at byte `from` or later. Anchors and lookbehinds see the text before it.
    /// Offsets within a character or past the end find nothing.
    ///
    /// # Errors
    ///
    /// Those of [`Pattern::is_match`].
    pub fn find_from<'t>(&self, text: &'t str, from: usize) -> Result<Option<Found<'t>>, DocumentError> {
        self.find_within(text, from, &|_| Ok(()))
    }

    /// As [`Pattern::find_from`], with the cost reported to `spend`.
    pub(crate) fn find_within<'t>(
        &self,
        text: &'t str,
        from: usize,
        spend: Spend<'_>,
    ) -> Result<Option<Found<'t>>, DocumentError> {
        if self.linear_in(text).is_some()
            && text.is_char_boundary(from)
            && self.sequence_for_find(text).is_none()
        {
            self.pay(text, from, spend)?;
        }
        self.find_paid(text, from, spend)
    }

    /// As [`Pattern::find_within`], if the search has been paid for except for the match itself and backtracking.
    fn find_paid<'t>(
        &self,
        text: &'t str,
        from: usize,
        spend: Spend<'_>,
    ) -> Result<Option<Found<'t>>, DocumentError> {
        if !text.is_char_boundary(from) {
            return Ok(None);
        }
        if let Some(sequence) = self.sequence_for_find(text) {
            let found = sequence.find(text, from, spend)?;
            return Ok(found.and_then(|found| Found::new([Some((found.start, &text[found]))].into_iter())));
        }
        match self.linear_in(text) {
            Some(linear) => {
                let Some(found) = linear.search(&Input::new(text).range(from..)) else { return Ok(None) };
                if linear.captures_len() == 1 {
                    return Ok(Found::new([Some((found.start(), &text[found.range()]))].into_iter()));
                }
                // Captures require another search, which can't use the automaton.
                spend(self.slowly(found.len()))?;
                let mut captures = linear.create_captures();
                linear.search_captures(&Input::new(text).range(found.start()..), &mut captures);
                Ok(Found::new(captures.iter().map(|group| group.map(|span| (span.start, &text[span])))))
            }
            None => self.backtrack(text, spend, |regex| {
                Ok(regex.captures_from_pos(text, from)?.and_then(|captures| {
                    let groups = (0..captures.len())
                        .map(|group| captures.get(group).map(|found| (found.start(), found.as_str())));
                    Found::new(groups)
                }))
            }),
        }
    }

    /// All matches in `text`.
    pub(crate) fn matches<'p, 't>(&'p self, text: &'t str) -> Matches<'p, 't> {
        Matches::new(self, text)
    }

    /// The cost of compiling all forms of the pattern, in evaluation steps.
    fn cost(&self) -> usize {
        self.states.saturating_mul(STATE_COST).saturating_add(COST)
    }

    /// The cost of reading this many bytes in every state, in steps of an evaluation.
    fn worst(&self, bytes: usize) -> usize {
        self.states.saturating_mul(bytes) / VISITS_IN_STEP
    }

    /// As [`Pattern::worst`], where that is what happens.
    fn slowly(&self, bytes: usize) -> usize {
        match self.rules.charges_patterns_as_automata() {
            true => self.worst(bytes),
            false => self.states.saturating_mul(bytes) / SLOW_VISITS_IN_STEP,
        }
    }

    /// The pattern as a sequence, if it is a long one and `text` can take long.
    fn sequence(&self, text: &str) -> Option<&Sequence> {
        if self.states < sequence::MIN_STATES
            || text.len() < sequence::MIN_STATES
            || self.rules.charges_patterns_as_automata()
        {
            return None;
        }
        let make = || {
            Sequence::parse(&translate(&self.source, self.options, Dialect::Linear).ok()?.text).map(Box::new)
        };
        self.sequence.get_or_init(make).as_deref()
    }

    /// The sequence for finding a match in `text`, only if the pattern has no captures, which a sequence can't report.
    fn sequence_for_find(&self, text: &str) -> Option<&Sequence> {
        self.linear_in(text).filter(|linear| linear.captures_len() == 1).and_then(|_| self.sequence(text))
    }

    /// Charges the cost of one search without backtracking in `text` from byte `from`.
    fn pay(&self, text: &str, from: usize, spend: Spend<'_>) -> Result<(), DocumentError> {
        let worst = self.worst(text.len() - from);
        if worst <= TAKEN_AS_IT_IS {
            return spend(1 + worst);
        }
        match Reach::new(self, text) {
            Some(mut reach) => reach.pay(text, from, spend),
            None => spend(1 + self.slowly(text.len() - from)),
        }
    }

    /// Finds matches without backtracking, if possible.
    fn linear_in(&self, text: &str) -> Option<&Regex> {
        let suffices = self.final_newline == FinalNewline::Ignored || !text.ends_with('\n');
        self.linear.as_ref().filter(|_| suffices).map(|linear| linear.for_text(text))
    }

    /// The automaton that measures how far searches read; `None` if there is none.
    fn automaton(&self) -> Option<&DFA> {
        let make = || {
            let translation = translate(&self.source, self.options, Dialect::Linear).ok()?;
            reach::automaton(&translation.text).map(Box::new)
        };
        self.automaton.get_or_init(make).as_deref()
    }

    /// The prefix of every matching text: `abc` for `^abc.*`. None if the pattern doesn't define one.
    pub fn literal_prefix(&self) -> Option<String> {
        self.prefix.clone()
    }

    /// Searches by backtracking, and retries with a higher limit if the steps didn't suffice.
    fn backtrack<T>(
        &self,
        text: &str,
        spend: Spend<'_>,
        search: impl Fn(&fancy_regex::Regex) -> Result<T, fancy_regex::Error>,
    ) -> Result<T, DocumentError> {
        // A step can read the rest of the text, so limiting the steps isn't enough.
        if text.len() > MAX_BACKTRACKED_BYTES {
            return Err(DocumentError::location(
                51156,
                format!(
                    "Error occurred while executing the regular expression: lookarounds and backreferences \
                     are limited to strings of {MAX_BACKTRACKED_BYTES} bytes; this one has {}",
                    text.len()
                ),
            ));
        }
        let mut attempt = 0;
        loop {
            // Each attempt can read the rest of the text, in every state.
            spend(ATTEMPTS[attempt].saturating_mul(1 + self.worst(text.len())) / ATTEMPT_IN_STEP)?;
            match search(self.backtracking(attempt)?) {
                Err(fancy_regex::Error::RuntimeError(fancy_regex::RuntimeError::BacktrackLimitExceeded))
                    if attempt + 1 < ATTEMPTS.len() =>
                {
                    attempt += 1;
                }
                result => return result.map_err(|error| gave_up(&error)),
            }
        }
    }

    fn backtracking(&self, attempt: usize) -> Result<&fancy_regex::Regex, DocumentError> {
        let compile = || {
            let translation = translate(&self.source, self.options, Dialect::Backtracking)?;
            fancy_regex::RegexBuilder::new(&translation.text)
                .backtrack_limit(ATTEMPTS[attempt])
                .delegate_size_limit(MAX_COMPILED_PATTERN_BYTES)
                .max_prog_size(MAX_PATTERN_BYTES)
                .build()
                .map_err(|_| invalid("it is malformed, refers to a nonexistent group, or is too large"))
        };
        self.backtracking[attempt].get_or_init(compile).as_ref().map_err(Clone::clone)
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pattern").finish_non_exhaustive()
    }
}

fn compile_linear(translated: &str, options: Options) -> Result<Linear, DocumentError> {
    Linear::new(translated, options.ignore_case)
        .ok_or_else(|| invalid("it is malformed, uses an unknown property, or is too large"))
}

fn invalid(reason: &str) -> DocumentError {
    DocumentError::location(51091, format!("Regular expression is invalid: {reason}"))
}

fn gave_up(error: &fancy_regex::Error) -> DocumentError {
    match error {
        fancy_regex::Error::RuntimeError(
            fancy_regex::RuntimeError::BacktrackLimitExceeded | fancy_regex::RuntimeError::StackOverflow,
        ) => too_long(),
        _ => failed("it can't be matched with this string"),
    }
}

fn too_long() -> DocumentError {
    failed("it takes too many steps with this string; simplify it, and avoid nested repetitions")
}

fn failed(reason: &str) -> DocumentError {
    DocumentError::location(51156, format!("Error occurred while executing the regular expression: {reason}"))
}

#[cfg(test)]
mod tests;
