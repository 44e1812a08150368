//! Conversions between strings of plain JSON, and documents or arrays.

use std::fmt;

use bson::{Bson, Document};
use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{Conversion, binary::Format, failure};
use crate::{DocumentError, MAX_DOCUMENT_BYTES, decode::check_nesting, int_or_long, memory, number::Number};

pub(super) fn parse(text: &str) -> Result<Bson, DocumentError> {
    let parsed = serde_json::from_str(text);
    memory::check()?;
    let Plain(value) = parsed.map_err(|_| failure("Input doesn't represent valid JSON"))?;
    check_nesting(&value)?;
    Ok(value)
}

impl Conversion {
    /// Values that JSON lacks become strings.
    pub(super) fn write_json(&self, value: &Bson, json: &mut String) -> Result<(), DocumentError> {
        let quoted = |text: &str| serde_json::Value::from(text).to_string();
        let scalar = || Self { base: None, format: Some(Format::Auto), ..*self }.to_text(value);
        match value {
            Bson::Document(fields) => {
                json.push('{');
                for (number, (name, value)) in fields.iter().enumerate() {
                    json.extend([if number > 0 { "," } else { "" }, &quoted(name), ":"]);
                    self.write_json(value, json)?;
                }
                json.push('}');
            }
            Bson::Array(elements) => {
                json.push('[');
                for (number, element) in elements.iter().enumerate() {
                    json.extend((number > 0).then_some(','));
                    self.write_json(element, json)?;
                }
                json.push(']');
            }
            Bson::Null | Bson::Undefined => json.push_str("null"),
            _ => {
                let text = scalar()?;
                let is_finite =
                    Number::of(value).is_some() && text.ends_with(|last: char| last.is_ascii_digit());
                json.push_str(&if is_finite || value.as_bool().is_some() { text } else { quoted(&text) });
            }
        }
        if json.len() > MAX_DOCUMENT_BYTES {
            Err(failure("The resulting string exceeds 16 MiB"))
        } else {
            Ok(())
        }
    }
}

/// Unlike `Bson` itself, it gives names with a dollar sign no meaning.
struct Plain(Bson);

impl<'de> Deserialize<'de> for Plain {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        memory::check().map_err(de::Error::custom)?;
        deserializer.deserialize_any(PlainVisitor).map(Self)
    }
}

struct PlainVisitor;

impl<'de> Visitor<'de> for PlainVisitor {
    type Value = Bson;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<Bson, E> {
        Ok(Bson::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Bson, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Bson, E> {
        Ok(int_or_long(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Bson, E> {
        Ok(i64::try_from(value).map_or(Bson::Double(value as f64), int_or_long))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Bson, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Bson, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Bson, A::Error> {
        std::iter::from_fn(|| elements.next_element().transpose())
            .map(|element| element.map(|Plain(value)| value))
            .collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Bson, A::Error> {
        let mut document = Document::new();
        while let Some((name, Plain(value))) = fields.next_entry::<String, _>()? {
            if name.contains('\0') {
                return Err(de::Error::custom("a name contains NUL"));
            }
            document.insert(name, value);
        }
        Ok(document.into())
    }
}
