//! Ids, times, secrets, and the rules for what people type.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use coffer_proto::check::Check;
use ring::digest::{SHA256, digest};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::problem::{Problem, Result};

pub const HOUR: i64 = 3600;
pub const DAY: i64 = 24 * HOUR;

/// Makes a type a JSON string, by its `Display` and `FromStr`.
macro_rules! as_string {
    ($name:ident, $schema:tt) => {
        impl Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

/// 24 hexadecimal digits. New ones sort after older ones, and can be guessed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub [u8; 12]);

as_string!(Id, { "type": "string", "pattern": "^[0-9a-fA-F]{24}$" });

impl Id {
    pub fn generate() -> Self {
        Self(bson::oid::ObjectId::new().bytes())
    }

    /// The stable id of a `part` of this one that is not stored.
    pub fn derive(self, part: &str) -> Self {
        let hash = digest(&SHA256, &[&self.0, part.as_bytes()].concat());
        Self(std::array::from_fn(|at| hash.as_ref()[at]))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        bson::oid::ObjectId::from_bytes(self.0).fmt(f)
    }
}

impl FromStr for Id {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        let id = bson::oid::ObjectId::parse_str(text);
        id.map(|id| Self(id.bytes())).map_err(|_| Problem::invalid("An id has 24 hexadecimal digits."))
    }
}

/// Seconds since 1970, written as RFC 3339 in UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(pub i64);

as_string!(Moment, { "type": "string", "format": "date-time" });

impl Moment {
    /// The end of the year 9999, the last that RFC 3339 can write.
    const LAST: i64 = 253_402_300_799;

    pub fn now() -> Self {
        Self(OffsetDateTime::now_utc().unix_timestamp())
    }

    pub fn of_millis(milliseconds: i64) -> Self {
        Self(milliseconds.div_euclid(1000))
    }

    /// A time in milliseconds from a cluster, where 0 means none.
    pub fn if_set(milliseconds: i64) -> Option<Self> {
        (milliseconds != 0).then(|| Self::of_millis(milliseconds))
    }

    pub fn millis(self) -> i64 {
        self.0.saturating_mul(1000)
    }

    /// When a check was made.
    pub fn of_check(check: Check) -> Option<Self> {
        check.checked_ms().map(Self::of_millis)
    }

    pub fn plus(self, seconds: i64) -> Self {
        Self(self.0.saturating_add(seconds))
    }

    /// `2030-01-31`.
    pub fn date(self) -> String {
        self.to_string()[..10].to_owned()
    }

    /// `08:00`, in UTC.
    pub fn time_of_day(self) -> String {
        self.to_string()[11..16].to_owned()
    }

    /// For people: `2030-01-31 08:00:00 UTC`.
    pub fn readable(self) -> String {
        self.to_string().replace('T', " ").replace('Z', " UTC")
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time =
            OffsetDateTime::from_unix_timestamp(self.0.clamp(0, Self::LAST)).map_err(|_| fmt::Error)?;
        f.write_str(&time.format(&Rfc3339).map_err(|_| fmt::Error)?)
    }
}

impl FromStr for Moment {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        let time = OffsetDateTime::parse(text, &Rfc3339).map(|time| Self(time.unix_timestamp()));
        time.map_err(|_| Problem::invalid("Write a time with its zone, like 2030-01-31T08:00:00Z."))
    }
}

/// What a check has found. Only `GOOD` is an all-clear.
#[derive(Serialize, JsonSchema)]
pub struct CheckView {
    /// `GOOD`, `BAD` or `UNKNOWN`.
    state: String,
    /// When it was checked. If it is unknown: when it was last good.
    checked: Option<Moment>,
}

impl From<Check> for CheckView {
    fn from(check: Check) -> Self {
        Self { state: check.outcome().name().to_uppercase(), checked: Moment::of_check(check) }
    }
}

/// Text that must reach no log. It is empty in the local copy.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl Secret {
    /// 160 random bits.
    pub fn generate() -> Self {
        Self(hex::encode(rand::random::<[u8; 20]>()))
    }

    /// The last characters, by which people recognize a generated secret.
    pub fn ending(&self) -> String {
        self.0.get(self.0.len().saturating_sub(4)..).unwrap_or_default().to_owned()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

/// One line of at most `limit` characters. Anything printable is allowed: it is escaped where it is shown.
pub fn text(what: &str, typed: &str, limit: usize) -> Result<String> {
    let typed = typed.trim();
    // Line separators and direction overrides can forge the text around them.
    let forges = |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    if typed.chars().count() > limit || typed.contains(forges) {
        return Err(Problem::invalid(format!("{what} must be one line of at most {limit} characters.")));
    }
    Ok(typed.to_owned())
}

/// The name of an organization, project, cluster or service account, within Atlas's limit.
pub fn name(typed: &str) -> Result<String> {
    // Clients remove `.` and `..` from paths.
    if typed.trim().trim_matches('.').is_empty() {
        return Err(Problem::missing("a name"));
    }
    text("A name", typed, 64)
}

pub fn email(typed: &str) -> Result<String> {
    let address = text("An email address", typed, 254)?.to_lowercase();
    match address.parse::<lettre::Address>() {
        Ok(_) if address.is_ascii() => Ok(address),
        _ => Err(Problem::invalid("Write an email address like ada@example.com, in ASCII.")),
    }
}

/// `a, b, c`.
pub fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_any_printable_line() {
        for allowed in ["<script>", "=1+1", "Zürich 東京", &"ä".repeat(64)] {
            assert_eq!(name(&format!(" {allowed}\n")).unwrap(), allowed);
        }
        for refused in ["", " ", "..", "a\r\nBcc: b", "a\0", "a\u{202e}b", &"a".repeat(65)] {
            assert!(name(refused).is_err(), "{refused:?}");
        }
    }

    #[test]
    fn an_address_names_one_recipient() {
        assert_eq!(email(" Ada@Example.com ").unwrap(), "ada@example.com");
        for refused in ["ada", "a@example.com, b@example.com", "a@example.com>\r\nRCPT TO:<b@example.com"] {
            assert!(email(refused).is_err(), "{refused:?}");
        }
    }

    #[test]
    fn every_time_that_is_read_can_be_written() {
        for (typed, written) in [
            ("2030-01-31T09:00:00.5+01:00", "2030-01-31T08:00:00Z"),
            ("9999-12-31T23:59:59-12:00", "9999-12-31T23:59:59Z"),
            ("0000-01-01T00:00:00+12:00", "1970-01-01T00:00:00Z"),
        ] {
            assert_eq!(typed.parse::<Moment>().unwrap().to_string(), written);
        }
    }
}
