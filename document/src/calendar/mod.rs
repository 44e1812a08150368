//! Dates as people read and write them: calendar, clock, time zones.
//!
//! Invariants:
//! - A date is BSON's: an int64 of milliseconds since 1970, 292 million years in each direction. All values are
//!   supported; results out of range are errors and never wrap.
//! - The calendar is proleptic Gregorian, with a year 0 and without leap seconds.
//! - Time zone rules are compiled in, so that all members of a version use the same ones.
//!
//! | file | content |
//! | --- | --- |
//! | `civil` | days, years, weeks |
//! | `zone` | offsets, and regions with their rules |
//! | `unit` | adding, counting and truncating years, weeks, hours |
//! | `format` | formatting with `%Y-%m-%d` |
//! | `parse/` | parsing, with or without a format |

mod civil;
mod format;
mod parse;
mod unit;
mod zone;

pub(crate) use civil::{Civil, MONTHS};
pub(crate) use format::{ISO, ISO_LOCAL, check_format, format};
pub(crate) use parse::{parse, parse_as};
pub(crate) use unit::{Unit, parse_weekday};
pub(crate) use zone::Zone;

#[cfg(test)]
mod tests;
