//! Reads the numbers of a JSON text without rounding them.
//!
//! `serde_json` turns every number that is no 64-bit integer into the nearest double, and doesn't show the number's text. So
//! [`Literals`] follows the parser through the text.

use std::cell::Cell;

use bson::Bson;

use super::decimal;

/// The least magnitude, 2^53, from which doubles lack some integers.
const FIRST_GAP: f64 = 9_007_199_254_740_992.0;

/// A double preserves any number with this many significant digits, and is identified by `MAX_DOUBLE_DIGITS`.
const SAFE_DOUBLE_DIGITS: usize = 15;
const MAX_DOUBLE_DIGITS: usize = 17;

/// The texts of the numbers in a JSON text. A visitor must call [`Literals::take`] once for each number that it visits.
pub struct Literals<'t> {
    /// The text after the last number that was taken.
    rest: Cell<&'t str>,
}

impl<'t> Literals<'t> {
    /// Begins at the start of `text`.
    pub fn new(text: &'t str) -> Self {
        Self { rest: Cell::new(text) }
    }

    /// The text of the next number. The parser has already checked the syntax up to the end of that number.
    pub fn take(&self) -> &'t str {
        let text = self.rest.get();
        let mut is_in_string = false;
        let mut is_escaped = false;
        let start = text.bytes().position(|byte| {
            is_in_string ^= byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            !is_in_string && matches!(byte, b'-' | b'0'..=b'9')
        });
        let text = &text[start.unwrap_or(text.len())..];
        let end =
            text.bytes().position(|byte| !matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E'));
        let (literal, rest) = text.split_at(end.unwrap_or(text.len()));
        self.rest.set(rest);
        literal
    }
}

/// Converts a number that is no 64-bit integer: to the `nearest` double if that loses no digit, and otherwise to a decimal.
///
/// # Errors
/// Neither type can hold the number.
pub fn exact(literal: &str, nearest: f64) -> Result<Bson, String> {
    let is_large_integer = nearest.abs() >= FIRST_GAP && !literal.contains(['.', 'e', 'E']);
    let as_double = fits_double(literal, nearest).then_some(Bson::Double(nearest));
    let as_decimal = || decimal(literal).map(Bson::Decimal128);
    // Large integers are often ids, which should all get one type.
    let number = if is_large_integer { as_decimal().or(as_double) } else { as_double.or_else(as_decimal) };
    number.ok_or_else(|| {
        format!(
            "the number {literal:.80} can't be stored without rounding: put it in quotes to keep it as text, or write \
             {{\"$numberDouble\": \"…\"}} to round it"
        )
    })
}

/// Whether `nearest`, the double that is nearest to the number `literal`, preserves that number.
pub fn fits_double(literal: &str, nearest: f64) -> bool {
    if literal.len() <= SAFE_DOUBLE_DIGITS && nearest.is_normal() {
        return true;
    }
    let written = significant(literal);
    if nearest == 0.0 || written.is_empty() {
        return written.is_empty();
    }
    let is_printed_as = |printed: String| significant(&printed) == written;
    // Programs print a double with its fewest digits, or with a fixed number of digits.
    (written.len() <= MAX_DOUBLE_DIGITS && nearest.is_normal() && nearest.abs() < FIRST_GAP)
        || is_printed_as(format!("{nearest:e}"))
        || is_printed_as(format!("{:.*e}", written.len().min(800) - 1, nearest))
}

/// The digits of a number, without zeros at both ends.
fn significant(number: &str) -> String {
    let digits: String =
        number.chars().take_while(|c| !matches!(c, 'e' | 'E')).filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}
