//! Converts JSON to documents, without building a JSON tree.

use std::fmt;

use bson::{Bson, Document};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use super::numbers::{Literals, exact};
use super::typed::{is_type, old_pattern, typed};

/// The purpose of a text, which decides what `$regex` means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// A filter, an update or a command: `{"$regex": …, "$options": …}` is an operator.
    Command,
    /// A document to store: `{"$regex": …, "$options": …}` is a value in the form of older tools.
    Data,
}

/// A top-level JSON value.
#[derive(Clone, Debug, PartialEq)]
pub enum Parsed {
    /// An object.
    Document(Document),
    /// An array.
    Array(Vec<Parsed>),
    /// Anything else, by its name.
    Other(&'static str),
}

impl Parsed {
    /// Names the value in messages.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Document(_) => "an object",
            Self::Array(_) => "an array",
            Self::Other(kind) => kind,
        }
    }
}

/// Iterates over the values of a text. Ends with the first error.
pub fn all(text: &str, purpose: Use) -> impl Iterator<Item = Result<Parsed, String>> + '_ {
    let mut deserializer = serde_json::Deserializer::from_str(text);
    let literals = Literals::new(text);
    let mut ended = false;
    std::iter::from_fn(move || {
        // `end` skips white space, and fails if anything else follows.
        if ended || deserializer.end().is_ok() {
            return None;
        }
        let parsed = Top(Value { purpose, literals: &literals }).deserialize(&mut deserializer);
        ended = parsed.is_err();
        // An error of data is about a value in well-formed JSON.
        Some(parsed.map_err(|error| {
            if error.is_data() { error.to_string() } else { format!("invalid JSON ({error})") }
        }))
    })
}

/// A top-level value: an object is always a document, whatever its names.
struct Top<'a, 't>(Value<'a, 't>);

impl<'de> DeserializeSeed<'de> for Top<'_, '_> {
    type Value = Parsed;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Parsed, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Top<'_, '_> {
    type Value = Parsed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Parsed, A::Error> {
        let mut document = Document::new();
        while let Some(name) = map.next_key::<String>()? {
            check_new::<A::Error>(&document, &name)?;
            document.insert(name, map.next_value_seed(self.0)?);
        }
        Ok(Parsed::Document(document))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Parsed, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = seq.next_element_seed(Top(self.0))? {
            values.push(value);
        }
        Ok(Parsed::Array(values))
    }

    fn visit_bool<E>(self, _: bool) -> Result<Parsed, E> {
        Ok(Parsed::Other("a boolean"))
    }

    fn visit_i64<E>(self, _: i64) -> Result<Parsed, E> {
        self.0.literals.take();
        Ok(Parsed::Other("a number"))
    }

    fn visit_u64<E>(self, _: u64) -> Result<Parsed, E> {
        self.0.literals.take();
        Ok(Parsed::Other("a number"))
    }

    fn visit_f64<E>(self, _: f64) -> Result<Parsed, E> {
        self.0.literals.take();
        Ok(Parsed::Other("a number"))
    }

    fn visit_str<E>(self, _: &str) -> Result<Parsed, E> {
        Ok(Parsed::Other("a string"))
    }

    fn visit_unit<E>(self) -> Result<Parsed, E> {
        Ok(Parsed::Other("null"))
    }
}

/// A value within a document.
#[derive(Clone, Copy)]
struct Value<'a, 't> {
    purpose: Use,
    literals: &'a Literals<'t>,
}

impl<'de> DeserializeSeed<'de> for Value<'_, '_> {
    type Value = Bson;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Bson, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_, '_> {
    type Value = Bson;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Bson, A::Error> {
        let mut document = Document::new();
        let mut type_name = None;
        while let Some(name) = map.next_key::<String>()? {
            check_new::<A::Error>(&document, &name)?;
            let value = map.next_value_seed(self)?;
            if type_name.is_none() && is_type(&name) {
                type_name = Some((name, value));
            } else {
                document.insert(name, value);
            }
        }
        match type_name {
            Some((name, value)) => typed(&name, value, document).map_err(A::Error::custom),
            None if self.purpose == Use::Data => old_pattern(document).map_err(A::Error::custom),
            None => Ok(Bson::Document(document)),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Bson, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = seq.next_element_seed(self)? {
            values.push(value);
        }
        Ok(Bson::Array(values))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Bson, E> {
        Ok(Bson::Boolean(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Bson, E> {
        self.literals.take();
        Ok(integer(value))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Bson, E> {
        match i64::try_from(value) {
            Ok(value) => self.visit_i64(value),
            Err(_) => self.visit_f64(value as f64),
        }
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Bson, E> {
        exact(self.literals.take(), value).map_err(E::custom)
    }

    fn visit_str<E>(self, value: &str) -> Result<Bson, E> {
        Ok(Bson::String(value.to_owned()))
    }

    fn visit_string<E>(self, value: String) -> Result<Bson, E> {
        Ok(Bson::String(value))
    }

    fn visit_unit<E>(self) -> Result<Bson, E> {
        Ok(Bson::Null)
    }
}

fn integer(value: i64) -> Bson {
    i32::try_from(value).map_or(Bson::Int64(value), Bson::Int32)
}

/// Rejects duplicate names: one of the values would be lost.
fn check_new<E: Error>(document: &Document, name: &str) -> Result<(), E> {
    match document.contains_key(name) {
        true => Err(E::custom(format!("duplicate name '{name}' in an object"))),
        false => Ok(()),
    }
}
