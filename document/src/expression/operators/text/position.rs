//! Positions in strings, in UTF-8 bytes or code points: `$indexOfBytes`, `$indexOfCP`, `$substr` and its forms.

use std::ops::Range;

use bson::Bson;

use super::{Arguments, Operator, Value, argument, coerce, is_null};
use crate::{DocumentError, Rules, compare::type_name, number::Number};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$indexOfBytes",
        arguments: Arguments::Listed(2, 4),
        apply: |values, _| {
            let to_byte = |text: &str, index: usize| index.min(text.len() + 1);
            index_of(values, "$indexOfBytes", 40091, to_byte, |_, byte| byte, find_within)
        },
    },
    Operator {
        name: "$indexOfCP",
        arguments: Arguments::Listed(2, 4),
        apply: |values, meter| {
            let from_byte = |text: &str, byte: usize| text[..byte].chars().count();
            let find = if meter.rules().finds_text_only_within_end() { find_within } else { find_beginning };
            index_of(values, "$indexOfCP", 40093, byte_of, from_byte, find)
        },
    },
    Operator {
        name: "$substr",
        arguments: Arguments::Listed(3, 3),
        apply: |values, meter| substring_of_bytes(values, meter.rules()),
    },
    Operator {
        name: "$substrBytes",
        arguments: Arguments::Listed(3, 3),
        apply: |values, meter| substring_of_bytes(values, meter.rules()),
    },
    Operator {
        name: "$substrCP",
        arguments: Arguments::Listed(3, 3),
        apply: |values, meter| substring_of_code_points(values, meter.rules()),
    },
];

/// The byte offset of a code point; the length for the end, and one more past it.
fn byte_of(text: &str, code_point: usize) -> usize {
    let ends = [text.len(), text.len() + 1];
    text.char_indices().map(|(byte, _)| byte).chain(ends).nth(code_point).unwrap_or(text.len() + 1)
}

/// The position of the second argument in the first, or -1. `to_byte` and `from_byte` convert the operator's positions.
/// `code` is the error if the first argument is not a string, and the next one that for the second. `find` searches a
/// range of bytes.
fn index_of(
    values: &[Value<'_>],
    name: &str,
    code: i32,
    to_byte: fn(&str, usize) -> usize,
    from_byte: fn(&str, usize) -> usize,
    find: fn(&str, &str, Range<usize>) -> Option<usize>,
) -> Result<Option<Bson>, DocumentError> {
    let string = |index: usize, place: &str| match argument(values, index) {
        Bson::String(text) => Ok(text),
        other => Err(DocumentError::location(
            code + index as i32,
            format!("{name} requires a string as the {place} argument, found: {}", type_name(other)),
        )),
    };
    if is_null(argument(values, 0)) {
        return Ok(Some(Bson::Null));
    }
    let text = string(0, "first")?;
    let sought = string(1, "second")?;
    let start = if values.len() > 2 { place(name, "starting", argument(values, 2))? } else { 0 };
    let end = if values.len() > 3 { place(name, "ending", argument(values, 3))? } else { text.len() };
    let found = find(text, sought, to_byte(text, start)..to_byte(text, end));
    Ok(Some(Bson::Int32(found.map_or(-1, |byte| from_byte(text, byte) as i32))))
}

fn place(name: &str, which: &str, value: &Bson) -> Result<usize, DocumentError> {
    let place = int32(value).ok_or_else(|| {
        let found = type_name(value);
        DocumentError::location(
            40096,
            format!("{name} requires an integral {which} index, found a value of type: {found}"),
        )
    })?;
    usize::try_from(place)
        .map_err(|_| DocumentError::location(40097, format!("{name} requires a nonnegative {which} index")))
}

/// The start and the end of `sought` within a range of bytes.
fn find_within(text: &str, sought: &str, range: Range<usize>) -> Option<usize> {
    let end = range.end.min(text.len());
    if range.start > end {
        return None;
    }
    if sought.is_empty() {
        return Some(range.start);
    }
    // No match starts in the middle of a character.
    let start = (range.start..=end).find(|byte| text.is_char_boundary(*byte))?;
    text[start..].find(sought).map(|byte| start + byte).filter(|byte| byte + sought.len() <= end)
}

/// The position of `sought` that starts within a range of bytes; it may end after it. At the end of the text, only an
/// empty string in an empty text is found.
fn find_beginning(text: &str, sought: &str, range: Range<usize>) -> Option<usize> {
    if text.is_empty() && sought.is_empty() && range.start == 0 {
        return Some(0);
    }
    let found = range.start + text.get(range.start..)?.find(sought)?;
    (found < range.end.min(text.len())).then_some(found)
}

/// The value as an int32 if it is one, whatever its type.
fn int32(value: &Bson) -> Option<i32> {
    Number::of(value)?.to_integer()?.try_into().ok()
}

fn substring_of_bytes(values: &[Value<'_>], rules: Rules) -> Result<Option<Bson>, DocumentError> {
    let text = coerce(argument(values, 0), rules)?;
    let number = |index: usize, code: i32, what: &str| {
        let whole = |number: Number| match number {
            Number::Decimal(_) if !rules.coerces_numbers_exactly() => {
                number.to_double().round_ties_even() as i64
            }
            _ => number.to_double() as i64,
        };
        Number::of(argument(values, index)).map(whole).ok_or_else(|| {
            let found = type_name(argument(values, index));
            DocumentError::location(
                code,
                format!("$substrBytes: {what} must be a numeric type (is BSON type {found})"),
            )
        })
    };
    let start = number(1, 16034, "starting index")?;
    let length = number(2, 16035, "length")?;
    let start = usize::try_from(start)
        .map_err(|_| DocumentError::location(50752, "$substrBytes: starting index must be non-negative"))?;
    // A negative length means the rest.
    let end =
        usize::try_from(length).map_or(text.len(), |length| start.saturating_add(length).min(text.len()));
    if start >= text.len() {
        return Ok(Some("".into()));
    }
    if !text.is_char_boundary(start) {
        return Err(DocumentError::location(
            28656,
            "$substrBytes: Invalid range, starting index is a UTF-8 continuation byte.",
        ));
    }
    text.get(start..end).map(|part| Some(part.into())).ok_or_else(|| {
        DocumentError::location(
            28657,
            "$substrBytes: Invalid range, ending index is in the middle of a UTF-8 character.",
        )
    })
}

fn substring_of_code_points(values: &[Value<'_>], rules: Rules) -> Result<Option<Bson>, DocumentError> {
    let text = coerce(argument(values, 0), rules)?;
    let number = |index: usize, codes: [i32; 3], what: &str| {
        let value = argument(values, index);
        let refuse = |code, must: &str| DocumentError::location(code, format!("$substrCP: {what} {must}"));
        if Number::of(value).is_none() {
            return Err(refuse(
                codes[0],
                &format!("must be a numeric type (is BSON type {})", type_name(value)),
            ));
        }
        let number = int32(value)
            .ok_or_else(|| refuse(codes[1], "cannot be represented as a 32-bit integral value"))?;
        usize::try_from(number).map_err(|_| refuse(codes[2], "must be a nonnegative integer"))
    };
    let start = number(1, [34450, 34451, 34455], "starting index")?;
    let length = number(2, [34452, 34453, 34454], "length")?;
    let rest = &text[byte_of(&text, start).min(text.len())..];
    Ok(Some(rest[..byte_of(rest, length).min(rest.len())].into()))
}
