//! Dates in extended JSON.

use bson::{Bson, DateTime};
use jiff::civil;
use jiff::fmt::temporal::Pieces;

/// The accepted forms.
pub const FORM: &str = r#"{"$date": "2023-11-14T22:13:20Z"}, with a time zone, or {"$date": {"$numberLong": "milliseconds since 1970"}}"#;

/// Parses the value of `$date`: RFC 3339 text, or milliseconds since 1970.
///
/// # Errors
/// Names the accepted forms.
pub fn parse(value: &Bson) -> Result<DateTime, String> {
    match value {
        Bson::Int32(millis) => Some(DateTime::from_millis((*millis).into())),
        Bson::Int64(millis) => Some(DateTime::from_millis(*millis)),
        Bson::String(text) => moment(text),
        _ => None,
    }
    .ok_or_else(|| format!("$date must be written as {FORM}"))
}

/// Parses a date and time of ISO 8601 that has a zone. That includes RFC 3339, and the `+0100` of older tools.
pub fn moment(text: &str) -> Option<DateTime> {
    // `jiff::Timestamp` ends a day before the year 9999 does, and exports contain that day.
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(civil::date(1970, 1, 1).into());
    let millis = local.as_nanos() / 1_000_000 - i128::from(pieces.to_numeric_offset()?.seconds()) * 1000;
    millis.try_into().ok().map(DateTime::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moments_are_read_as_older_tools_wrote_them() {
        let expected = DateTime::from_millis(1_700_000_000_123);
        for text in [
            "2023-11-14T22:13:20.123Z",
            "2023-11-14T22:13:20.123+0000",
            "2023-11-14T23:13:20.123+0100",
            "2023-11-14T23:13:20.123+01:00",
            "2023-11-14T23:13:20.123+01",
            "2023-11-14T17:13:20.123-0500",
            "2023-11-14 22:13:20.123Z",
        ] {
            assert_eq!(moment(text), Some(expected), "{text}");
        }
        assert_eq!(moment("2023-11-14T22:13Z"), Some(DateTime::from_millis(1_699_999_980_000)));
        assert_eq!(moment("9999-12-31T23:59:59.999Z"), Some(DateTime::from_millis(253_402_300_799_999)));
        assert_eq!(moment("0001-01-01T00:00:00Z"), Some(DateTime::from_millis(-62_135_596_800_000)));
        // Without a zone, the moment is ambiguous.
        for text in
            ["", "2023-11-14", "2023-11-14T22:13:20", "14.11.2023 22:13Z", "2023-02-30T00:00:00Z", "T+é0é"]
        {
            assert_eq!(moment(text), None, "{text}");
        }
    }
}
