//! Formats dates.

use std::fmt::Write;

use super::{MONTHS, Zone};
use crate::{DocumentError, limits::MAX_DOCUMENT_BYTES};

/// A date in UTC in the format of ISO 8601.
pub(crate) const ISO: &str = "%Y-%m-%dT%H:%M:%S.%LZ";
/// The same in local time.
pub(crate) const ISO_LOCAL: &str = "%Y-%m-%dT%H:%M:%S.%L";

/// The characters allowed after a percent sign when formatting.
const WRITTEN: &str = "%BGHLMSUVYZbdjmuwz";

/// Checks that every percent sign in `format` is followed by one of `known`.
///
/// # Errors
///
/// 18535 for one at the end, 18536 for another character.
pub(crate) fn check_format(format: &str, known: &str) -> Result<(), DocumentError> {
    let mut characters = format.chars();
    while let Some(character) = characters.next() {
        if character != '%' {
            continue;
        }
        match characters.next() {
            None => return Err(DocumentError::location(18535, "Unmatched '%' at end of format string")),
            Some(specifier) if !known.contains(specifier) => {
                return Err(DocumentError::location(
                    18536,
                    format!("Invalid format character after '%' in format string; use one of {known}"),
                ));
            }
            Some(_) => {}
        }
    }
    Ok(())
}

/// Formats a date.
///
/// # Errors
///
/// Those of [`check_format`]; 18537 for a year without four digits; `BSONObjectTooLarge` for a text longer than a
/// document.
pub(crate) fn format(format: &str, date: i64, zone: &Zone) -> Result<String, DocumentError> {
    check_format(format, WRITTEN)?;
    let civil = zone.civil(date);
    let (year, month, day) = civil.date();
    let (iso_year, iso_week) = civil.iso_week();
    let month_name = MONTHS[month as usize - 1];
    let offset = zone.offset(date) / 60;
    let mut text = String::with_capacity(format.len() + 16);
    let mut characters = format.chars();
    while let Some(character) = characters.next() {
        if text.len() > MAX_DOCUMENT_BYTES {
            return Err(DocumentError::bson_object_too_large(format!(
                "the formatted date exceeds {MAX_DOCUMENT_BYTES} bytes"
            )));
        }
        if character != '%' {
            text.push(character);
            continue;
        }
        let (number, digits) = match characters.next() {
            Some('G') => (four_digits(iso_year)?, 4),
            Some('Y') => (four_digits(year)?, 4),
            Some('L') => (civil.millisecond(), 3),
            Some('j') => (civil.day_of_year(), 3),
            Some('H') => (civil.hour(), 2),
            Some('M') => (civil.minute(), 2),
            Some('S') => (civil.second(), 2),
            Some('U') => (civil.week(), 2),
            Some('V') => (iso_week, 2),
            Some('d') => (day, 2),
            Some('m') => (month, 2),
            Some('u') => (civil.iso_weekday(), 1),
            Some('w') => (civil.weekday() + 1, 1),
            Some('Z') => (offset, 1),
            Some('z') => {
                text.push(if offset < 0 { '-' } else { '+' });
                (offset.abs() / 60 * 100 + offset.abs() % 60, 4)
            }
            Some('B') => {
                text.push_str(month_name);
                continue;
            }
            Some('b') => {
                text.push_str(&month_name[..3]);
                continue;
            }
            other => {
                text.extend(other);
                continue;
            }
        };
        write!(text, "{number:0digits$}").expect("a string takes all that is written");
    }
    Ok(text)
}

fn four_digits(year: i64) -> Result<i64, DocumentError> {
    if (0..=9999).contains(&year) {
        return Ok(year);
    }
    Err(DocumentError::location(
        18537,
        "Could not convert date to string: date component was outside the supported range of 0-9999",
    ))
}
