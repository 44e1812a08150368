//! The options of a pattern.

use crate::DocumentError;

/// The options of a pattern, or of the rest of a group after `(?i)` or similar.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) ignore_case: bool,
    pub(super) multi_line: bool,
    pub(super) dot_matches_newline: bool,
    pub(super) extended: bool,
}

impl Options {
    /// Parses the option letters that a client sent with a pattern.
    pub(super) fn parse(letters: &str) -> Result<Self, DocumentError> {
        let mut options = Self::default();
        for letter in letters.chars() {
            if letter == '\0' {
                return Err(DocumentError::location(
                    51110,
                    "regex options must not contain the NUL character",
                ));
            }
            // Patterns are UTF-8 with and without `u`.
            if letter != 'u' && !options.set(letter, true) {
                return Err(DocumentError::location(
                    51108,
                    "invalid flag in regex options; use i, m, s, u and x",
                ));
            }
        }
        Ok(options)
    }

    /// Sets the option of a letter. Returns false if it is unknown.
    pub(super) fn set(&mut self, letter: char, value: bool) -> bool {
        match letter {
            'i' => self.ignore_case = value,
            'm' => self.multi_line = value,
            's' => self.dot_matches_newline = value,
            'x' => self.extended = value,
            _ => return false,
        }
        true
    }
}
