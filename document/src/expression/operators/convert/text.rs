//! Conversions to strings.

use bson::{Bson, spec::BinarySubtype};

use super::{Conversion, binary, failure};
use crate::{
    DocumentError,
    calendar::{ISO, Zone, format},
    number::Number,
};

impl Conversion {
    pub(super) fn to_text(&self, value: &Bson) -> Result<String, DocumentError> {
        match value {
            Bson::String(text) => Ok(text.clone()),
            Bson::Boolean(value) => Ok(value.to_string()),
            Bson::ObjectId(id) => Ok(id.to_hex()),
            Bson::DateTime(date) => format(ISO, date.timestamp_millis(), &Zone::UTC),
            Bson::Binary(value) => {
                let is_uuid = value.subtype == BinarySubtype::Uuid;
                binary::write(&value.bytes, is_uuid, binary::required(self.format)?)
            }
            _ if self.rules.lacks_conversions() && Number::of(value).is_none() => {
                Err(self.unsupported(value))
            }
            Bson::Document(_) | Bson::Array(_) => {
                let mut json = String::new();
                self.write_json(value, &mut json).map(|()| json)
            }
            Bson::Symbol(text) | Bson::JavaScriptCode(text) => Ok(text.clone()),
            Bson::RegularExpression(regex) => Ok(format!("/{}/{}", regex.pattern, regex.options)),
            Bson::Timestamp(time) => Ok(format!("Timestamp({}, {})", time.time, time.increment)),
            Bson::MinKey => Ok("MinKey".to_owned()),
            Bson::MaxKey => Ok("MaxKey".to_owned()),
            _ => {
                let number = Number::of(value).ok_or_else(|| self.unsupported(value))?;
                match self.base {
                    Some(base) => number
                        .to_integer()
                        .map(|number| integer_text(number, base))
                        .ok_or_else(|| failure("'base' is only supported for integers")),
                    None => number_text(value).ok_or_else(|| self.unsupported(value)),
                }
            }
        }
    }
}

fn integer_text(number: i64, base: u32) -> String {
    let sign = if number < 0 { "-" } else { "" };
    let number = number.unsigned_abs();
    match base {
        2 => format!("{sign}{number:b}"),
        8 => format!("{sign}{number:o}"),
        16 => format!("{sign}{number:X}"),
        _ => format!("{sign}{number}"),
    }
}

/// A number as text; None for other values.
pub(in super::super) fn number_text(value: &Bson) -> Option<String> {
    match value {
        Bson::Int32(number) => Some(number.to_string()),
        Bson::Int64(number) => Some(number.to_string()),
        Bson::Decimal128(number) => Some(number.to_string()),
        Bson::Double(number) => Some(double_text(*number)),
        _ => None,
    }
}

/// The shortest representation that parses as the same double, with an exponent instead of many zeros.
fn double_text(number: f64) -> String {
    if number.is_nan() {
        return "NaN".to_owned();
    }
    if number.is_infinite() {
        return if number > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    match exponent.parse::<i32>() {
        Ok(exponent @ (..-4 | 16..)) => format!("{digits}e{exponent:+03}"),
        _ => number.to_string(),
    }
}
