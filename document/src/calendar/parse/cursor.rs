//! A cursor over a text.

use super::abbreviations;
use crate::calendar::MONTHS;

/// What is left of a text.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'t> {
    pub(super) rest: &'t str,
}

impl<'t> Cursor<'t> {
    /// The next character.
    pub(super) fn peek(self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Reads `text` if it comes next.
    pub(super) fn eat(&mut self, text: &str) -> bool {
        let rest = self.rest.strip_prefix(text);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Takes spaces and commas.
    pub(super) fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', ',']);
    }

    /// Reads a number of up to `most` digits, at most 18; returns its value and the number of digits.
    pub(super) fn number(&mut self, most: usize) -> Option<(i64, usize)> {
        let count = self.rest.bytes().take(most).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.rest.split_at(count);
        let value = digits.parse().ok()?;
        self.rest = rest;
        Some((value, count))
    }

    /// Reads letters and returns them in lower case.
    pub(super) fn word(&mut self) -> String {
        let count = self.rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        let (word, rest): (&'t str, &'t str) = self.rest.split_at(count);
        self.rest = rest;
        word.to_ascii_lowercase()
    }

    /// Reads an offset such as `+5`, `+0530` or `+05:30`; returns seconds.
    pub(super) fn offset(&mut self) -> Option<i64> {
        let sign = if self.eat("-") {
            -1
        } else if self.eat("+") {
            1
        } else {
            return None;
        };
        let (number, digits) = self.number(4)?;
        let minutes = match digits {
            1 | 2 if self.eat(":") => number * 60 + self.number(2)?.0,
            1 | 2 => number * 60,
            _ => number / 100 * 60 + number % 100,
        };
        Some(sign * minutes * 60)
    }

    /// Reads an offset or the abbreviation of a zone, also `GMT+2`; returns seconds.
    pub(super) fn zone(&mut self) -> Option<i64> {
        if matches!(self.peek(), Some('+' | '-')) {
            return self.offset();
        }
        let name = self.word();
        if matches!(name.as_str(), "gmt" | "utc") && matches!(self.peek(), Some('+' | '-')) {
            return self.offset();
        }
        abbreviations::offset(&name)
    }
}

/// The number of a month from its lower-case name, or its first three letters.
pub(super) fn month(name: &str) -> Option<i64> {
    let position = MONTHS
        .iter()
        .position(|month| name.eq_ignore_ascii_case(month) || name.eq_ignore_ascii_case(&month[..3]));
    position.or((name == "sept").then_some(8)).map(|position| position as i64 + 1)
}
