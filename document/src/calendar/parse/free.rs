//! Parses dates without a format.

use super::{
    cursor::{Cursor, month},
    parts::{Parts, set},
};
use crate::calendar::parse_weekday;

/// Parses a date in any of many notations; None if it isn't recognized.
pub(super) fn read(text: &str) -> Option<Parts> {
    let mut cursor = Cursor { rest: text };
    let mut parts = Parts::default();
    loop {
        cursor.skip_space();
        match cursor.peek() {
            None => break,
            Some('0'..='9') => number(&mut cursor, &mut parts)?,
            Some('a'..='z' | 'A'..='Z') => word(&mut cursor, &mut parts)?,
            Some('+' | '-') if parts.hour.is_some() => set(&mut parts.offset, cursor.offset()?)?,
            Some(_) => return None,
        }
    }
    // A month alone means its first day.
    if parts.year.is_some() && parts.month.is_some() {
        parts.day = parts.day.or(Some(1));
    }
    Some(parts)
}

/// A token that starts with a digit.
fn number(cursor: &mut Cursor<'_>, parts: &mut Parts) -> Option<()> {
    let (first, digits) = cursor.number(18)?;
    let mut ahead = *cursor;
    let separator = ahead.peek();
    match separator {
        Some(':') => return time(cursor, parts, first),
        Some('-' | '/' | '.') => {
            ahead.rest = &ahead.rest[1..];
            if ahead.peek().is_some_and(|next| next.is_ascii_alphanumeric()) {
                return date(cursor, parts, first, digits);
            }
        }
        _ => {}
    }
    ahead = *cursor;
    if matches!(ahead.word().as_str(), "st" | "nd" | "rd" | "th") {
        *cursor = ahead;
        return set(&mut parts.day, first);
    }
    if half_of_day(cursor).is_some() {
        return hour(cursor, parts, first);
    }
    match digits {
        8 => {
            set(&mut parts.year, first / 10_000)?;
            set(&mut parts.month, first / 100 % 100)?;
            set(&mut parts.day, first % 100)
        }
        4 => set(&mut parts.year, first),
        1 | 2 => set(&mut parts.day, first),
        _ => None,
    }
}

/// A date after its first number and a separator.
fn date(cursor: &mut Cursor<'_>, parts: &mut Parts, first: i64, digits: usize) -> Option<()> {
    let separator = ["-", "/", "."].into_iter().find(|separator| cursor.eat(separator))?;
    if digits == 4 && cursor.eat("W") {
        set(&mut parts.iso_year, first)?;
        set(&mut parts.iso_week, cursor.number(2)?.0)?;
        return if cursor.eat("-") { set(&mut parts.iso_day, cursor.number(1)?.0) } else { Some(()) };
    }
    let Some((second, second_digits)) = cursor.number(18) else {
        set(&mut parts.month, month(&cursor.word())?)?;
        let third = if cursor.eat(separator) { Some(cursor.number(4)?) } else { None };
        return match third {
            Some((day, _)) if digits == 4 => date_of(parts, first, None, day),
            Some((year, digits)) => date_of(parts, full_year(year, digits), None, first),
            None => set(&mut parts.day, first),
        };
    };
    let third = if cursor.eat(separator) { Some(cursor.number(18)?) } else { None };
    match (third, separator) {
        (Some((day, _)), _) if digits == 4 => date_of(parts, first, Some(second), day),
        (Some((year, digits)), "/") => date_of(parts, full_year(year, digits), Some(first), second),
        (Some((day, 1 | 2)), "-") => date_of(parts, full_year(first, digits), Some(second), day),
        (Some((year, digits)), _) => date_of(parts, full_year(year, digits), Some(second), first),
        (None, _) if digits == 4 && second_digits == 3 => {
            set(&mut parts.year, first)?;
            set(&mut parts.day_of_year, second)
        }
        (None, _) if digits == 4 => {
            set(&mut parts.year, first)?;
            set(&mut parts.month, second)
        }
        (None, "/") => {
            set(&mut parts.month, first)?;
            set(&mut parts.day, second)
        }
        (None, _) => None,
    }
}

/// Sets the year and the day, and the month unless it is already set.
fn date_of(parts: &mut Parts, year: i64, month: Option<i64>, day: i64) -> Option<()> {
    set(&mut parts.year, year)?;
    set(&mut parts.day, day)?;
    month.map_or(Some(()), |month| set(&mut parts.month, month))
}

/// Two-digit years are from 1970 to 2069.
fn full_year(year: i64, digits: usize) -> i64 {
    match digits {
        1 | 2 if year < 70 => year + 2000,
        1 | 2 => year + 1900,
        _ => year,
    }
}

/// The minutes and the rest, after an hour and a colon.
fn time(cursor: &mut Cursor<'_>, parts: &mut Parts, hours: i64) -> Option<()> {
    cursor.eat(":");
    set(&mut parts.minute, cursor.number(2)?.0)?;
    if cursor.eat(":") || cursor.eat(".") {
        set(&mut parts.second, cursor.number(2)?.0)?;
        fraction(cursor, parts)?;
    }
    hour(cursor, parts, hours)
}

/// A fraction of a second, if present; truncated to milliseconds.
fn fraction(cursor: &mut Cursor<'_>, parts: &mut Parts) -> Option<()> {
    let has_fraction = matches!(cursor.peek(), Some('.' | ','))
        && cursor.rest[1..].starts_with(|next: char| next.is_ascii_digit());
    if !has_fraction {
        return Some(());
    }
    cursor.rest = &cursor.rest[1..];
    let (number, digits) = cursor.number(3)?;
    cursor.rest = cursor.rest.trim_start_matches(|next: char| next.is_ascii_digit());
    set(&mut parts.millisecond, number * 10i64.pow(3 - digits as u32))
}

/// Sets the hour, which can be followed by `am` or `pm`.
fn hour(cursor: &mut Cursor<'_>, parts: &mut Parts, hour: i64) -> Option<()> {
    let hour = match half_of_day(cursor) {
        Some((after, noon)) => {
            *cursor = after;
            (1..=12).contains(&hour).then_some(hour % 12 + noon)?
        }
        None => hour,
    };
    set(&mut parts.hour, hour)
}

/// If `am` or `pm` follows: the rest of the text and the first hour of that half of the day.
fn half_of_day<'t>(cursor: &Cursor<'t>) -> Option<(Cursor<'t>, i64)> {
    let mut ahead = *cursor;
    ahead.skip_space();
    match ahead.word().as_str() {
        "am" => Some((ahead, 0)),
        "pm" => Some((ahead, 12)),
        _ => None,
    }
}

/// A token that starts with a letter.
fn word(cursor: &mut Cursor<'_>, parts: &mut Parts) -> Option<()> {
    let mut ahead = *cursor;
    let word = ahead.word();
    if word == "t" && ahead.peek().is_some_and(|next| next.is_ascii_digit()) {
        *cursor = ahead;
        return time_of_iso(cursor, parts);
    }
    if let Some(month) = month(&word) {
        *cursor = ahead;
        cursor.eat(".");
        return set(&mut parts.month, month);
    }
    if matches!(word.as_str(), "noon" | "midnight") {
        *cursor = ahead;
        return set(&mut parts.hour, if word == "noon" { 12 } else { 0 });
    }
    if parse_weekday(&word).is_some() {
        // Whether it is the right one is not checked.
        *cursor = ahead;
        return Some(());
    }
    set(&mut parts.offset, cursor.zone()?)
}

/// A time after the `T` of ISO 8601, possibly without colons.
fn time_of_iso(cursor: &mut Cursor<'_>, parts: &mut Parts) -> Option<()> {
    let (number, digits) = cursor.number(18)?;
    if cursor.peek() == Some(':') {
        return time(cursor, parts, number);
    }
    let (hours, minutes, seconds) = match digits {
        1 | 2 => (number, 0, 0),
        4 => (number / 100, number % 100, 0),
        6 => (number / 10_000, number / 100 % 100, number % 100),
        _ => return None,
    };
    set(&mut parts.hour, hours)?;
    set(&mut parts.minute, minutes)?;
    set(&mut parts.second, seconds)?;
    fraction(cursor, parts)
}
