//! A cursor over the text of a pattern.

use super::invalid;
use crate::DocumentError;

/// The rest of a pattern.
pub(super) struct Scanner<'p> {
    rest: &'p str,
}

impl<'p> Scanner<'p> {
    pub(super) fn new(pattern: &'p str) -> Self {
        Self { rest: pattern }
    }

    /// What is left.
    pub(super) fn rest(&self) -> &'p str {
        self.rest
    }

    /// Reads the next character.
    pub(super) fn next(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let character = characters.next()?;
        self.rest = characters.as_str();
        Some(character)
    }

    /// Reads `text` if it comes next.
    pub(super) fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Reads the text before `end`, and `end` itself.
    pub(super) fn until(&mut self, end: &str) -> Result<&'p str, DocumentError> {
        let (text, rest) = self
            .rest
            .split_once(end)
            .ok_or_else(|| invalid(&format!("missing '{end}' after the name of a group or escape")))?;
        self.rest = rest;
        Ok(text)
    }

    /// Reads up to `most` digits in a base; returns their value, or None if there are none.
    pub(super) fn digits(&mut self, base: u32, most: usize) -> Option<u32> {
        let count = self.rest.chars().take(most).take_while(|character| character.is_digit(base)).count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        u32::from_str_radix(digits, base).ok()
    }
}
