//! Decodes the same few fields of many stored documents, for their index keys.
//!
//! The documents of a collection mostly have the same fields in the same order. So the values of the last result are
//! overwritten, and nothing is allocated.
//!
//! Invariant: the result is that of [`decode_fields`], which decodes whatever is unusual.

use std::fmt;

use bson::{Bson, Document, RawDocument};

use super::{decode_fields, decode_value};
use crate::{
    DocumentError, FieldSet, MAX_NESTING,
    raw::{Element, Elements, RawValue},
};

/// Larger documents and arrays are left to the decoder, which asks the memory budget.
const MAX_NESTED_BYTES: usize = 4 << 10;

/// Decodes the same few fields of many stored documents, for their index keys.
pub struct FieldReader {
    /// `None` for all.
    names: Option<FieldSet>,
    last: Document,
}

impl FieldReader {
    /// Reads the top-level fields in which these dotted paths start.
    pub fn of_paths<'a>(paths: impl IntoIterator<Item = &'a str>) -> Self {
        Self { names: Some(FieldSet::of_paths(paths)), last: Document::new() }
    }

    /// Reads whole documents.
    pub(crate) fn of_all() -> Self {
        Self { names: None, last: Document::new() }
    }

    /// The fields of a stored document, until the next call.
    ///
    /// # Errors
    ///
    /// As [`decode_fields`].
    pub fn read(&mut self, bytes: &[u8]) -> Result<&Document, DocumentError> {
        if self.overwrite(bytes).is_none() {
            self.last = self.decode(bytes)?;
        }
        Ok(&self.last)
    }

    /// The fields of a stored document, to keep.
    ///
    /// # Errors
    ///
    /// As [`decode_fields`].
    pub fn decode(&self, bytes: &[u8]) -> Result<Document, DocumentError> {
        decode_fields(bytes, |name| self.names.as_ref().is_none_or(|names| names.contains(name.as_bytes())))
    }

    /// `None` unless `bytes` have the same wanted fields as the last result, with common types.
    fn overwrite(&mut self, bytes: &[u8]) -> Option<()> {
        let names = self.names.as_ref()?;
        let mut elements = Elements::of(bytes).ok()?;
        let mut slots = self.last.iter_mut();
        let mut missing = names.count();
        while missing > 0
            && let Some(element) = elements.take().ok()?
        {
            if names.contains(element.name) {
                let (_, slot) = slots.next().filter(|(before, _)| before.as_bytes() == element.name)?;
                set(slot, element, 1)?;
                missing -= 1;
            }
        }
        slots.next().is_none().then_some(())
    }
}

/// Overwrites a document that has the same names.
fn set_fields(document: &mut Document, bytes: &[u8], level: usize) -> Option<()> {
    let mut elements = Elements::of(bytes).ok()?;
    for (name, slot) in document.iter_mut() {
        set(slot, elements.take().ok()?.filter(|element| element.name == name.as_bytes())?, level)?;
    }
    elements.rest().is_empty().then_some(())
}

fn set_elements(array: &mut Vec<Bson>, bytes: &[u8], level: usize) -> Option<()> {
    let mut elements = Elements::of(bytes).ok()?;
    let mut length = 0;
    while let Some(element) = elements.take().ok()? {
        if array.len() == length {
            // The copy of a document has its names hashed already.
            array.push(array.last().cloned().unwrap_or(Bson::Null));
        }
        set(&mut array[length], element, level)?;
        length += 1;
    }
    array.truncate(length);
    Some(())
}

/// Overwrites a value that lies `level` levels deep.
fn set(slot: &mut Bson, element: Element<'_>, level: usize) -> Option<()> {
    *slot = match element.read().ok()? {
        RawValue::Text(text) => {
            let text = str::from_utf8(text).ok()?;
            if let Bson::String(before) = slot {
                text.clone_into(before);
                return Some(());
            }
            text.into()
        }
        _ if element.value.len() > MAX_NESTED_BYTES || level >= MAX_NESTING => return None,
        RawValue::Array(value) => return set_elements(slot.as_array_mut()?, value, level + 1),
        RawValue::Document(value) => {
            if slot.as_document_mut().and_then(|before| set_fields(before, value, level + 1)).is_some() {
                return Some(());
            }
            decode_value(RawDocument::from_bytes(value).ok()?.into(), level).ok()?
        }
        other => other.decode().ok()?,
    };
    Some(())
}

impl fmt::Debug for FieldReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FieldReader").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bson::{Binary, DateTime, Decimal128, Timestamp, doc, oid::ObjectId, spec::BinarySubtype};

    use super::*;
    use crate::compare::identical_documents;

    fn values() -> Vec<Bson> {
        vec![
            Bson::Null,
            true.into(),
            false.into(),
            7.into(),
            (-7_i64).into(),
            (-0.0).into(),
            "".into(),
            "žluť\0oučký".into(),
            DateTime::from_millis(-5).into(),
            ObjectId::from_bytes([3; 12]).into(),
            Timestamp { time: 1, increment: 2 }.into(),
            Decimal128::from_bytes([1; 16]).into(),
            Binary { subtype: BinarySubtype::BinaryOld, bytes: vec![0, 1] }.into(),
            doc! {"a": 1}.into(),
            vec![Bson::Null].into(),
            Bson::MinKey,
            doc! {"a": {"b": [1, "x"]}, "c": 2}.into(),
            vec![doc! {"a": 1}, doc! {"a": "x"}, doc! {"b": [[], [1]]}].into(),
            vec![doc! {"a": 2, "b": Bson::MaxKey}].into(),
            Bson::Array(Vec::new()),
            Bson::Symbol("s".to_owned()),
        ]
    }

    #[test]
    fn the_result_does_not_depend_on_the_document_before() {
        let shapes = |value: Bson| {
            let copy = || value.clone();
            [
                doc! {"a": copy(), "bb": 1},
                doc! {"bb": 1, "a": copy()},
                doc! {"c": copy(), "a": 2, "ab": copy(), "bb": "x"},
                doc! {"a": copy()},
                doc! {"c": copy()},
            ]
        };
        let stored: Vec<_> = values().into_iter().flat_map(shapes).map(|one| one.to_vec().unwrap()).collect();
        let mut reader = FieldReader::of_paths(["a.x", "bb", "a"]);
        for before in &stored {
            for bytes in &stored {
                reader.read(before).unwrap();
                let expected = decode_fields(bytes, |name| name == "a" || name == "bb").unwrap();
                assert!(identical_documents(reader.read(bytes).unwrap(), &expected), "{expected}");
            }
        }
    }

    #[test]
    fn damage_is_an_error_or_a_value_but_no_panic() {
        let mut document: Document = (0..).map(|n: u8| n.to_string()).zip(values()).take(15).collect();
        document.insert("a", "text");
        let bytes = document.to_vec().unwrap();
        let mut reader = FieldReader::of_paths(["a"]);
        for place in 0..bytes.len() {
            assert!(reader.read(&bytes[..place]).is_err());
            for bit in 0..8 {
                assert_eq!(reader.read(&bytes).unwrap(), &doc! {"a": "text"});
                let mut damaged = bytes.clone();
                damaged[place] ^= 1 << bit;
                if let (Ok(expected), read) = (reader.decode(&damaged), reader.read(&damaged)) {
                    assert_eq!(read.unwrap(), &expected);
                }
            }
        }
    }
}
