//! Reading with a format.

use super::{
    cursor::{Cursor, month},
    failure,
    parts::{Parts, set},
};
use crate::{DocumentError, calendar::check_format};

/// The characters allowed after a percent sign when parsing.
const READ: &str = "%BGHLMSVYZbdjmuz";

/// Parses the parts that `format` specifies.
pub(super) fn read(text: &str, format: &str) -> Result<Parts, DocumentError> {
    check_format(format, READ)?;
    let mut cursor = Cursor { rest: text };
    let mut parts = Parts::default();
    let mut characters = format.chars();
    while let Some(character) = characters.next() {
        if cursor.rest.is_empty() {
            return Err(failure("Data missing: the string ends before the format"));
        }
        let specifier = if character == '%' { characters.next() } else { None };
        match specifier {
            Some(specifier) if specifier != '%' => {
                part(&mut cursor, &mut parts, specifier)
                    .ok_or_else(|| failure("a part does not match the format, or is repeated"))?;
            }
            _ if cursor.eat(character.encode_utf8(&mut [0; 4])) => {}
            _ => return Err(failure("Format literal not found")),
        }
    }
    if cursor.rest.is_empty() {
        Ok(parts)
    } else {
        Err(failure("Trailing data: the format ends before the string"))
    }
}

/// Parses one part; None if it is missing.
fn part(cursor: &mut Cursor<'_>, parts: &mut Parts, specifier: char) -> Option<()> {
    let (slot, digits) = match specifier {
        'B' | 'b' => {
            let month = month(&cursor.word())?;
            return set(&mut parts.month, month);
        }
        'L' => {
            let (number, digits) = cursor.number(3)?;
            return set(&mut parts.millisecond, number * 10i64.pow(3 - digits as u32));
        }
        'Z' => {
            let sign = if cursor.eat("-") { -1 } else { 1 };
            cursor.eat("+");
            let (minutes, _) = cursor.number(4)?;
            return set(&mut parts.offset, sign * minutes * 60);
        }
        'z' => {
            cursor.skip_space();
            let offset = cursor.zone()?;
            return set(&mut parts.offset, offset);
        }
        'G' => (&mut parts.iso_year, 4),
        'H' => (&mut parts.hour, 2),
        'M' => (&mut parts.minute, 2),
        'S' => (&mut parts.second, 2),
        'V' => (&mut parts.iso_week, 2),
        'Y' => (&mut parts.year, 4),
        'd' => (&mut parts.day, 2),
        'j' => (&mut parts.day_of_year, 3),
        'm' => (&mut parts.month, 2),
        'u' => (&mut parts.iso_day, 1),
        _ => return None,
    };
    let (number, _) = cursor.number(digits)?;
    set(slot, number)
}
