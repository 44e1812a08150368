//! Parses dates.
//!
//! Without a format, many notations are supported, as in MongoDB: those of ISO 8601 and RFC 2822, and common ones with
//! English names of months.

mod abbreviations;
mod cursor;
mod formatted;
mod free;
mod parts;

use super::Zone;
use crate::DocumentError;
use crate::ErrorCode;

const LINE_BREAKS: [char; 4] = ['\n', '\r', '\x0b', '\x0c'];

/// Parses a date in any common notation. A time without an offset is in `zone`.
///
/// # Errors
///
/// `ConversionFailure` if it is not a complete date, or has an offset although `zone` is not UTC.
pub(crate) fn parse(text: &str, zone: &Zone, rules: crate::Rules) -> Result<i64, DocumentError> {
    let has_lines = text.contains(LINE_BREAKS) && !rules.refuses_lines_in_dates();
    let read = if has_lines { free::read(&text.replace(LINE_BREAKS, " ")) } else { free::read(text) };
    read.ok_or_else(|| {
        failure("unknown date format; specify a format, or use the form 2017-07-04T11:56:02Z")
    })?
    .resolve(zone)
}

/// Parses a date with a format.
///
/// # Errors
///
/// 18535 and 18536 for an invalid format; otherwise those of [`parse`].
pub(crate) fn parse_as(text: &str, format: &str, zone: &Zone) -> Result<i64, DocumentError> {
    formatted::read(text, format)?.resolve(zone)
}

fn failure(reason: &str) -> DocumentError {
    DocumentError::new(ErrorCode::ConversionFailure, format!("Error parsing date string: {reason}"))
}
