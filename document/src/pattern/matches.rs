//! Iterates over all matches in a text.

use super::{Found, Pattern, Spend, reach::Reach};
use crate::DocumentError;

/// Up to this text length, each search is assumed to read the rest. This costs hardly more than the matches, and less
/// than measuring.
const SHORT: usize = 256;

/// The successive matches of a pattern in a text. Created by [`Pattern::matches`].
pub(crate) struct Matches<'p, 't> {
    pattern: &'p Pattern,
    text: &'t str,
    /// Where to continue; `None` at the end.
    from: Option<usize>,
    /// For a long text that is searched without backtracking.
    reach: Option<Reach<'p>>,
}

impl<'p, 't> Matches<'p, 't> {
    pub(super) fn new(pattern: &'p Pattern, text: &'t str) -> Self {
        let is_long = text.len() > SHORT
            && pattern.linear_in(text).is_some()
            && pattern.sequence_for_find(text).is_none();
        let reach = if is_long { Reach::new(pattern, text) } else { None };
        Self { pattern, text, from: Some(0), reach }
    }

    /// The next match, with the cost reported to `spend`.
    pub(crate) fn next(&mut self, spend: Spend<'_>) -> Result<Option<Found<'t>>, DocumentError> {
        let Some(from) = self.from.take() else { return Ok(None) };
        match &mut self.reach {
            Some(reach) => reach.pay(self.text, from, spend)?,
            // Backtracking and sequences report their own cost.
            None if self.pattern.linear_in(self.text).is_none() => {}
            None if self.pattern.sequence_for_find(self.text).is_some() => {}
            None => spend(1 + self.pattern.worst(self.text.len() - from))?,
        }
        let found = self.pattern.find_paid(self.text, from, spend)?;
        if let Some(found) = &found {
            // An empty match must not be found again.
            let next = match found.text.is_empty() {
                true => found.end() + self.text[found.end()..].chars().next().map_or(1, char::len_utf8),
                false => found.end(),
            };
            self.from = Some(next).filter(|next| *next < self.text.len());
        }
        Ok(found)
    }
}
