//! Date layouts of `mongoimport`: those of Go, SQL Server and Oracle.

use bson::DateTime;
use time::format_description::{OwnedFormatItem, parse_owned};
use time::parsing::Parsed;
use time::{Date, PrimitiveDateTime, Time, UtcOffset};

/// The syntax of a layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// `2006-01-02 15:04:05`: Go's reference time.
    Go,
    /// `yyyy-MM-dd HH:mm:ss`.
    SqlServer,
    /// `YYYY-MM-DD HH24:MI:SS`.
    Oracle,
}

/// Go accepts a fraction after seconds, whether the layout has one or not.
const SECOND: &str = "[second][optional [.[subsecond]]]";
const SHORT_SECOND: &str = "[second padding:none][optional [.[subsecond]]]";
const OFFSET: &str = "[offset_hour sign:mandatory]:[offset_minute]";
const SHORT_OFFSET: &str = "[offset_hour sign:mandatory][offset_minute]";

/// The parts of each syntax; a longer one precedes its prefixes.
const GO: &[(&str, &str)] = &[
    ("2006", "[year]"),
    ("January", "[month repr:long case_sensitive:false]"),
    ("Jan", "[month repr:short case_sensitive:false]"),
    ("Monday", "[weekday case_sensitive:false]"),
    ("Mon", "[weekday repr:short case_sensitive:false]"),
    // Other names of zones are ambiguous.
    ("MST", "[first [UTC] [GMT] [Z]]"),
    ("Z07:00", "[first [Z] [[offset_hour sign:mandatory]:[offset_minute]]]"),
    ("Z0700", "[first [Z] [[offset_hour sign:mandatory][offset_minute]]]"),
    ("-07:00", OFFSET),
    ("-0700", SHORT_OFFSET),
    // PostgreSQL adds the minutes only where a zone has some.
    ("Z07", "[first [Z] [[offset_hour sign:mandatory][optional [:[offset_minute]]]]]"),
    ("-07", "[offset_hour sign:mandatory][optional [:[offset_minute]]]"),
    ("01", "[month]"),
    ("02", "[day]"),
    ("03", "[hour repr:12]"),
    ("04", "[minute]"),
    ("05", SECOND),
    ("06", "[year repr:last_two]"),
    ("15", "[hour padding:none]"),
    ("PM", "[period case:upper]"),
    ("pm", "[period case:lower]"),
    ("_2", "[day padding:space]"),
    ("1", "[month padding:none]"),
    ("2", "[day padding:none]"),
    ("3", "[hour repr:12 padding:none]"),
    ("4", "[minute padding:none]"),
    ("5", SHORT_SECOND),
];
const SQL_SERVER: &[(&str, &str)] = &[
    ("yyyy", "[year]"),
    ("yy", "[year repr:last_two]"),
    ("MMMM", "[month repr:long case_sensitive:false]"),
    ("MMM", "[month repr:short case_sensitive:false]"),
    ("MM", "[month]"),
    ("M", "[month padding:none]"),
    ("dddd", "[weekday case_sensitive:false]"),
    ("ddd", "[weekday repr:short case_sensitive:false]"),
    ("dd", "[day]"),
    ("d", "[day padding:none]"),
    ("HH", "[hour]"),
    ("H", "[hour padding:none]"),
    ("hh", "[hour repr:12]"),
    ("h", "[hour repr:12 padding:none]"),
    ("mm", "[minute]"),
    ("m", "[minute padding:none]"),
    ("ss", SECOND),
    ("s", SHORT_SECOND),
    ("tt", "[period case:upper]"),
    ("zzz", OFFSET),
];
const ORACLE: &[(&str, &str)] = &[
    ("YYYY", "[year]"),
    ("YY", "[year repr:last_two]"),
    ("MONTH", "[month repr:long case_sensitive:false]"),
    ("MON", "[month repr:short case_sensitive:false]"),
    ("MM", "[month]"),
    ("DD", "[day]"),
    ("HH24", "[hour]"),
    ("HH12", "[hour repr:12]"),
    ("HH", "[hour repr:12]"),
    ("MI", "[minute]"),
    ("SS", SECOND),
    ("AM", "[period case:upper]"),
    ("PM", "[period case:upper]"),
    ("TZH:TZM", OFFSET),
];

/// A parsed layout.
#[derive(Clone, Debug)]
pub struct Layout {
    items: OwnedFormatItem,
    text: String,
}

impl Layout {
    /// Parses a layout.
    ///
    /// # Errors
    /// If it has no year, month or day.
    pub fn new(text: &str, dialect: Dialect) -> Result<Self, String> {
        let parts = match dialect {
            Dialect::Go => GO,
            Dialect::SqlServer => SQL_SERVER,
            Dialect::Oracle => ORACLE,
        };
        let mut description = String::new();
        let mut rest = text;
        while let Some(next) = rest.chars().next() {
            let found = parts.iter().find(|(name, _)| rest.starts_with(name));
            if let Some((name, part)) = found {
                description.push_str(part);
                rest = &rest[name.len()..];
                // Digits of a second are parsed with it.
                if part.contains("second") {
                    let digits = rest.strip_prefix(['.', ',']).unwrap_or(rest);
                    let after = digits.trim_start_matches(['0', '9', 'f', 'F']);
                    if digits.len() < rest.len() && after.len() < digits.len() {
                        rest = after;
                    }
                }
            } else {
                if matches!(next, '[' | ']' | '\\') {
                    description.push('\\');
                }
                description.push(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        let has = |part: &str| description.contains(part);
        if !(has("[year") && has("[month") && has("[day")) {
            let example = match dialect {
                Dialect::Go => "2006-01-02 15:04:05 (Go's reference time, as in mongoimport)",
                Dialect::SqlServer => "yyyy-MM-dd HH:mm:ss",
                Dialect::Oracle => "YYYY-MM-DD HH24:MI:SS",
            };
            return Err(format!("the layout '{text}' needs year, month and day, such as {example}"));
        }
        let items =
            parse_owned::<2>(&description).map_err(|error| format!("invalid layout '{text}': {error}"))?;
        Ok(Self { items, text: text.to_owned() })
    }

    /// Parses a date, in UTC if it has no zone.
    ///
    /// # Errors
    /// If it does not match the layout.
    pub fn parse(&self, text: &str) -> Result<DateTime, String> {
        self.moment(text).ok_or_else(|| format!("expected a date like {}", self.text))
    }

    fn moment(&self, text: &str) -> Option<DateTime> {
        let mut parsed = Parsed::new();
        if !parsed.parse_item(text.as_bytes(), &self.items).ok()?.is_empty() {
            return None;
        }
        if let (None, Some(last_two)) = (parsed.year(), parsed.year_last_two()) {
            // POSIX and Go map two-digit years this way.
            let century = if last_two >= 69 { 1900 } else { 2000 };
            parsed.set_year(century + i32::from(last_two))?;
        }
        let has_time = parsed.hour_24().is_some() || parsed.hour_12().is_some();
        let time = if has_time { Time::try_from(parsed).ok()? } else { Time::MIDNIGHT };
        let offset = match parsed.offset_hour() {
            Some(_) => UtcOffset::try_from(parsed).ok()?,
            None => UtcOffset::UTC,
        };
        let moment = PrimitiveDateTime::new(Date::try_from(parsed).ok()?, time).assume_offset(offset);
        i64::try_from(moment.unix_timestamp_nanos().div_euclid(1_000_000)).ok().map(DateTime::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_read_in_each_dialect() {
        let day = "2024-02-29T00:00:00Z";
        for (dialect, layout, text, expected) in [
            (Dialect::Go, "2006-01-02", "2024-02-29", day),
            (Dialect::Go, "02.01.2006", "29.02.2024", day),
            (Dialect::Go, "1/2/2006", "2/29/2024", day),
            (Dialect::Go, "2 January 06", "29 February 24", day),
            (Dialect::Go, "Jan _2, 2006", "Feb 29, 2024", day),
            (Dialect::Go, "2006-01-02 15:04:05", "2024-02-29 13:14:15", "2024-02-29T13:14:15Z"),
            (Dialect::Go, "2006-01-02 15:04:05", "2024-02-29 13:14:15.678901", "2024-02-29T13:14:15.678Z"),
            (Dialect::Go, "2006-01-02T15:04:05.000Z", "2024-02-29T13:14:15.678Z", "2024-02-29T13:14:15.678Z"),
            (Dialect::Go, "2006-01-02T15:04:05Z07:00", "2024-02-29T13:14:15+01:00", "2024-02-29T12:14:15Z"),
            (Dialect::Go, "2006-01-02T15:04:05Z07:00", "2024-02-29T13:14:15Z", "2024-02-29T13:14:15Z"),
            (Dialect::Go, "01/02/2006 3:04 PM", "02/29/2024 1:14 PM", "2024-02-29T13:14:00Z"),
            (
                Dialect::SqlServer,
                "yyyy-MM-dd HH:mm:ss.fff",
                "2024-02-29 13:14:15.678",
                "2024-02-29T13:14:15.678Z",
            ),
            (Dialect::SqlServer, "d.M.yy", "29.2.24", day),
            (Dialect::Oracle, "DD-MON-YYYY HH24:MI", "29-FEB-2024 13:14", "2024-02-29T13:14:00Z"),
            (Dialect::Go, "02-Jan-2006", "29-FEB-2024", day),
            (Dialect::Go, "2006-01-02 15:04 MST", "2024-02-29 3:14 UTC", "2024-02-29T03:14:00Z"),
            (Dialect::Go, "200601021504", "202402290314", "2024-02-29T03:14:00Z"),
            (
                Dialect::Go,
                "2006-01-02 15:04:05-07",
                "2021-03-04 05:06:07.123456+02",
                "2021-03-04T03:06:07.123Z",
            ),
            (Dialect::Go, "2006-01-02 15:04Z07", "2021-03-04 05:06-03:30", "2021-03-04T08:36:00Z"),
            (Dialect::Go, "06-01-02", "69-01-01", "1969-01-01T00:00:00Z"),
        ] {
            let found = Layout::new(layout, dialect).unwrap().parse(text);
            assert_eq!(found, Ok(DateTime::parse_rfc3339_str(expected).unwrap()), "{layout} {text}");
        }
    }

    #[test]
    fn what_is_no_date_is_refused() {
        let layout = Layout::new("2006-01-02", Dialect::Go).unwrap();
        for text in ["", "2023-02-29", "29.02.2024", "2024-02-29 ", "2024-02-29T00:00:00Z"] {
            assert_eq!(layout.parse(text), Err("expected a date like 2006-01-02".into()), "{text}");
        }
        assert!(Layout::new("yyyy-MM-dd", Dialect::Go).unwrap_err().contains("2006-01-02"));
        assert!(Layout::new("", Dialect::Oracle).is_err());
    }
}
