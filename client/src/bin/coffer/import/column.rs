//! Table columns: field names and types.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, DateTime, Document};
use data_encoding::BASE32_NOPAD;

use super::layout::{Dialect, Layout};
use crate::ext_json::date::moment;
use crate::ext_json::{decimal, fits_double};

/// The types, as shown in messages.
const TYPES: &str = "auto(), string(), int32(), int64(), double(), decimal(), boolean(), date(2006-01-02), \
                     date_ms(yyyy-MM-dd), date_oracle(YYYY-MM-DD) and binary(base64, base32 or hex)";

const NAMES: &[&str] = &[
    "auto",
    "string",
    "int32",
    "int64",
    "double",
    "decimal",
    "boolean",
    "bool",
    "date",
    "date_go",
    "date_ms",
    "date_oracle",
    "binary",
];

/// How the texts of a column are read.
#[derive(Clone, Debug)]
enum Kind {
    Auto,
    Text,
    Int32,
    Int64,
    Double,
    Decimal,
    Boolean,
    /// RFC 3339 with a time zone, as in extended JSON.
    Moment,
    Date(Layout),
    Base64,
    Base32,
    Hex,
}

/// A column of a table.
#[derive(Clone, Debug)]
pub struct Column {
    /// Its name; dots create nested documents.
    pub name: String,
    kind: Kind,
}

impl Column {
    /// Parses a column name; with `typed`, a type follows it: `born.date(2006-01-02)`.
    ///
    /// # Errors
    /// Says what is missing.
    pub fn new(text: &str, typed: bool) -> Result<Self, String> {
        if !typed {
            return Ok(Self { name: text.to_owned(), kind: Kind::Auto });
        }
        // Names may contain dots and parentheses too.
        let parts = text.strip_suffix(')').and_then(|text| {
            text.match_indices('(').find_map(|(at, _)| {
                let (name, kind) = text[..at].rsplit_once('.')?;
                NAMES.contains(&kind).then(|| (name, kind, &text[at + 1..]))
            })
        });
        let Some((name, kind, argument)) = parts else {
            return Err(format!(
                "the column '{text}' needs a type after its name, such as 'age.int32()'; types are {TYPES}"
            ));
        };
        let argument = argument.replace("\\(", "(").replace("\\)", ")");
        let kind = match (kind, argument.as_str()) {
            ("auto", "") => Kind::Auto,
            ("string", "") => Kind::Text,
            ("int32", "") => Kind::Int32,
            ("int64", "") => Kind::Int64,
            ("double", "") => Kind::Double,
            ("decimal", "") => Kind::Decimal,
            ("boolean" | "bool", "") => Kind::Boolean,
            ("date" | "date_go", "") => Kind::Moment,
            ("date" | "date_go", layout) => Kind::Date(Layout::new(layout, Dialect::Go)?),
            ("date_ms", layout) => Kind::Date(Layout::new(layout, Dialect::SqlServer)?),
            ("date_oracle", layout) => Kind::Date(Layout::new(layout, Dialect::Oracle)?),
            ("binary", "base64") => Kind::Base64,
            ("binary", "base32") => Kind::Base32,
            ("binary", "hex") => Kind::Hex,
            _ => {
                return Err(format!(
                    "the type of the column '{text}' has an invalid argument; types are {TYPES}"
                ));
            }
        };
        Ok(Self { name: name.to_owned(), kind })
    }

    /// Whether each cell's text decides its type.
    pub fn is_auto(&self) -> bool {
        matches!(self.kind, Kind::Auto)
    }

    /// Converts a cell of this column.
    ///
    /// # Errors
    /// Says what was expected.
    pub fn value(&self, text: &str) -> Result<Bson, String> {
        let trimmed = text.trim();
        let not = |what: &str| format!("expected {what} in the column '{}'", self.name);
        let value = match &self.kind {
            Kind::Auto => return Ok(auto(text)),
            Kind::Text => return Ok(text.into()),
            Kind::Int32 => trimmed.parse().ok().map(Bson::Int32).ok_or("a 32-bit integer"),
            Kind::Int64 => trimmed.parse().ok().map(Bson::Int64).ok_or("a 64-bit integer"),
            Kind::Double => double(trimmed).map(Bson::Double).ok_or("a decimal number"),
            Kind::Decimal => decimal(trimmed).map(Bson::Decimal128).ok_or("a number with at most 34 digits"),
            Kind::Boolean => match trimmed.to_ascii_lowercase().as_str() {
                "true" | "t" | "1" => Ok(true.into()),
                "false" | "f" | "0" => Ok(false.into()),
                _ => Err("true or false"),
            },
            Kind::Moment => moment(trimmed).map(Bson::DateTime).ok_or("a date like 2023-11-14T22:13:20Z"),
            Kind::Date(layout) => {
                let date: Result<DateTime, String> = layout.parse(trimmed);
                return date
                    .map(Bson::DateTime)
                    .map_err(|why| format!("{why}, in the column '{}'", self.name));
            }
            Kind::Base64 => STANDARD.decode(trimmed).ok().map(binary).ok_or("base64"),
            Kind::Base32 => {
                BASE32_NOPAD.decode(trimmed.trim_end_matches('=').as_bytes()).ok().map(binary).ok_or("base32")
            }
            Kind::Hex => hex::decode(trimmed).ok().map(binary).ok_or("pairs of hexadecimal digits"),
        };
        value.map_err(not)
    }
}

/// Parses a double. Digits that are too large for a double are refused, instead of becoming infinity.
fn double(text: &str) -> Option<f64> {
    text.parse()
        .ok()
        .filter(|number: &f64| number.is_finite() || !text.bytes().any(|byte| byte.is_ascii_digit()))
}

fn binary(bytes: Vec<u8>) -> Bson {
    Binary { subtype: BinarySubtype::Generic, bytes }.into()
}

/// A cell without a type: a number or a string.
pub fn auto(text: &str) -> Bson {
    number(text.trim()).unwrap_or_else(|| text.into())
}

/// Converts a cell to a number, if the number preserves its text. Leading zeros (postal codes), a leading plus (phone
/// numbers) and too many digits stay strings.
fn number(text: &str) -> Option<Bson> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    if is_number_word(digits) {
        return text.parse().ok().map(Bson::Double);
    }
    let (whole, rest) =
        digits.split_at(digits.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(digits.len()));
    if whole.is_empty() && !rest.starts_with('.') || whole.len() > 1 && whole.starts_with('0') {
        return None;
    }
    if rest.is_empty() {
        let integer: i64 = text.parse().ok()?;
        // Integers have no −0.
        let negative_zero = integer == 0 && text.starts_with('-');
        return (!negative_zero).then(|| i32::try_from(integer).map_or(Bson::Int64(integer), Bson::Int32));
    }
    let number: f64 = text.parse().ok().filter(|number: &f64| number.is_finite())?;
    fits_double(digits, number).then_some(Bson::Double(number))
}

/// Whether `digits`, which has no minus sign, is infinity or "not a number" as programs write them. "Nan" is a name.
pub fn is_number_word(digits: &str) -> bool {
    matches!(digits, "NaN" | "nan" | "inf" | "Inf" | "+Inf" | "Infinity")
}

/// Stores `value` under the dotted `name`. No column name is a prefix of another.
pub fn put(document: &mut Document, name: &str, value: Bson) {
    match name.split_once('.') {
        None => {
            document.insert(name, value);
        }
        Some((first, rest)) => {
            let inner = document.entry(first).or_insert_with(|| Document::new().into());
            if let Bson::Document(inner) = inner {
                put(inner, rest, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_become_numbers_only_where_nothing_is_lost() {
        let column = Column::new("a", false).unwrap();
        for (text, expected) in [
            ("7", Bson::Int32(7)),
            (" -7 ", Bson::Int32(-7)),
            ("0", Bson::Int32(0)),
            ("2147483648", Bson::Int64(1 << 31)),
            ("1.50", Bson::Double(1.5)),
            ("0.5", Bson::Double(0.5)),
            ("-inf", Bson::Double(f64::NEG_INFINITY)),
            ("1e3", Bson::Double(1000.0)),
            (".5", Bson::Double(0.5)),
            ("-.5", Bson::Double(-0.5)),
            ("0.30000000000000004", Bson::Double(0.1 + 0.2)),
            ("1.000000000000000056e-01", Bson::Double(0.1)),
        ] {
            assert_eq!(column.value(text), Ok(expected), "{text}");
        }
        for text in [
            "",
            " ",
            "x",
            "007",
            "-01",
            "+49 30",
            "+1",
            "-0",
            "1,5",
            "1.234.567",
            "12-3",
            "0x10",
            "Nan",
            "1e999",
            "92233720368547758080",
            "0.12345678901234567890",
            "true",
            ".",
            "1e-999",
            "9007199254740993.0",
        ] {
            assert_eq!(column.value(text), Ok(text.into()), "{text}");
        }
    }

    #[test]
    fn typed_columns_read_their_type_or_refuse() {
        let read = |column: &str, text: &str| Column::new(column, true).unwrap().value(text);
        for (column, text, expected) in [
            ("a.string()", "007", Bson::from("007")),
            ("a.b.int32()", "7", 7.into()),
            ("a.int64()", "7", 7_i64.into()),
            ("a.double()", "7", 7.0.into()),
            ("a.decimal()", "1.50", "1.50".parse::<bson::Decimal128>().unwrap().into()),
            ("a.boolean()", "TRUE", true.into()),
            ("a.date(02.01.2006)", "01.02.1970", DateTime::from_millis(31 * 86_400_000).into()),
            ("a.date()", "1970-01-01T00:00:01+0000", DateTime::from_millis(1000).into()),
            ("a.binary(hex)", "00ff", binary(vec![0, 255])),
            ("a.binary(base64)", "AP8=", binary(vec![0, 255])),
            ("a.binary(base32)", "AD7Q====", binary(vec![0, 255])),
            ("a.binary(base32)", "AD7Q", binary(vec![0, 255])),
        ] {
            assert_eq!(read(column, text), Ok(expected), "{column}");
        }
        for (column, text, why) in [
            ("a.int32()", "2147483648", "expected a 32-bit integer in the column 'a'"),
            ("a.double()", "1e999", "a decimal number"),
            ("a.double()", "1,5", "a decimal number"),
            ("a.binary(base32)", "AD7R", "base32"),
            ("a.boolean()", "yes", "true or false"),
            ("a.int32()", "", "a 32-bit integer"),
            ("a.decimal()", "", "a number"),
            ("a.decimal()", "-", "a number"),
            ("a.date(2006-01-02)", "x", "expected a date like 2006-01-02, in the column 'a'"),
        ] {
            let error = read(column, text).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        for column in ["a", "a.int()", "a.string", "string()", "a.binary()", "a.date(x)", "a.int32(5)"] {
            assert!(Column::new(column, true).is_err(), "{column}");
        }
    }
}
