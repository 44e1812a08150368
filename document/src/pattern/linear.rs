//! The matcher of patterns that need no backtracking.
//!
//! A *prefilter* searches for a pattern's literals first. If case is ignored they are many, and preparing it takes as long as
//! matching thousands of short texts without it.

use std::sync::OnceLock;

use regex_automata::meta::Regex;

use crate::limits::MAX_COMPILED_PATTERN_BYTES;

/// From this length on, a text gains from a prefilter.
const LONG_TEXT_BYTES: usize = 64;

/// Larger patterns are compiled only once.
const MAX_DEFERRED_BYTES: usize = 1 << 10;

#[derive(Clone)]
pub(super) struct Linear {
    regex: Regex,
    /// If that has no prefilter: its source, and the same with one.
    deferred: Option<Box<(String, OnceLock<Option<Regex>>)>>,
}

impl Linear {
    /// `None` if `source` is malformed or too large.
    pub(super) fn new(source: &str, ignores_case: bool) -> Option<Self> {
        if ignores_case
            && source.len() <= MAX_DEFERRED_BYTES
            && let Some(regex) = compile(source, false)
        {
            return Some(Self { regex, deferred: Some(Box::new((source.to_owned(), OnceLock::new()))) });
        }
        Some(Self { regex: compile(source, true)?, deferred: None })
    }

    #[inline]
    pub(super) fn for_text(&self, text: &str) -> &Regex {
        let deferred = self.deferred.as_deref().filter(|_| text.len() >= LONG_TEXT_BYTES);
        let prefiltered =
            deferred.and_then(|(source, regex)| regex.get_or_init(|| compile(source, true)).as_ref());
        prefiltered.unwrap_or(&self.regex)
    }
}

fn compile(source: &str, has_prefilter: bool) -> Option<Regex> {
    let config = Regex::config()
        .nfa_size_limit(Some(MAX_COMPILED_PATTERN_BYTES))
        .hybrid_cache_capacity(MAX_COMPILED_PATTERN_BYTES)
        .auto_prefilter(has_prefilter)
        // A whole automaton takes longer to build than a short query to run. The lazy one builds only the states that it meets.
        .dfa(false);
    Regex::builder().configure(config).build(source).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_text_gets_a_prefilter() {
        let linear = Linear::new("(?i)needle [a-c]", true).unwrap();
        for (start, is_long) in [(1, false), (LONG_TEXT_BYTES, true)] {
            let text = format!("{}NeedLE b", "-".repeat(start));
            assert_eq!(linear.for_text(&text).find(&text).unwrap().range(), start..text.len());
            assert_eq!(linear.deferred.as_ref().unwrap().1.get().is_some(), is_long);
        }
    }
}
