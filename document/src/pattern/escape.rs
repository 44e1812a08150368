//! Escapes for a single character or a property, inside and outside of brackets.

use super::{invalid, scanner::Scanner};
use crate::DocumentError;

/// The character of an escape after its first letter; None if it isn't a single character.
pub(super) fn character(scanner: &mut Scanner<'_>, letter: char) -> Result<Option<char>, DocumentError> {
    Ok(Some(match letter {
        'a' => '\x07',
        'e' => '\x1B',
        'f' => '\x0C',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        '0' => code_point(scanner.digits(8, 2).unwrap_or(0))?,
        'o' if scanner.eat("{") => braced(scanner, 8)?,
        'x' if scanner.eat("{") => braced(scanner, 16)?,
        'x' => code_point(scanner.digits(16, 2).unwrap_or(0))?,
        'c' => match scanner.next() {
            Some(control @ ' '..='~') => char::from(control.to_ascii_uppercase() as u8 ^ 0x40),
            _ => return Err(invalid(r"\c must be followed by a printable ASCII character")),
        },
        other if !other.is_ascii_alphanumeric() => other,
        _ => return Ok(None),
    }))
}

/// The character of up to three octal digits.
pub(super) fn octal(scanner: &mut Scanner<'_>) -> Result<char, DocumentError> {
    scanner.digits(8, 3).map_or_else(|| Err(invalid("reference to a nonexistent group")), code_point)
}

/// A property after `\p` or `\P`, as text for the regex crates.
pub(super) fn property(scanner: &mut Scanner<'_>, letter: char) -> Result<String, DocumentError> {
    let mut negated = letter == 'P';
    let name = if scanner.eat("{") {
        negated ^= scanner.eat("^");
        scanner.until("}")?.to_owned()
    } else {
        scanner.next().map(String::from).unwrap_or_default()
    };
    // PCRE2's name for cased letters.
    let name = if name == "L&" { "LC" } else { &name };
    let known = |character: char| character.is_ascii_alphanumeric() || matches!(character, '_' | ' ' | '-');
    if name.is_empty() || !name.chars().all(known) {
        return Err(invalid(r"unknown property after \P or \p"));
    }
    Ok(format!(r"\{}{{{name}}}", if negated { 'P' } else { 'p' }))
}

fn braced(scanner: &mut Scanner<'_>, base: u32) -> Result<char, DocumentError> {
    let digits = scanner.until("}")?;
    u32::from_str_radix(digits, base)
        .map_err(|_| invalid(r"digits are expected between the braces of \x{} and \o{}"))
        .and_then(code_point)
}

fn code_point(number: u32) -> Result<char, DocumentError> {
    char::from_u32(number).ok_or_else(|| invalid("an escape is not a valid character"))
}
