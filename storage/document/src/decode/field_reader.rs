//! Decodes the same few fields of many stored documents, for scans.
//!
//! The documents of a collection mostly have the same fields in the same order. So the values of the last result are
//! overwritten, and nothing is allocated.
//!
//! Invariant: the result is that of [`decode_fields`], which decodes whatever is unusual.

use std::{collections::BTreeSet, fmt};

use bson::{Bson, DateTime, Document, RawDocument, oid::ObjectId, spec::ElementType};

use super::{Element, Elements, decode_fields, decode_value};
use crate::{DocumentError, MAX_NESTING};

/// Larger documents and arrays are left to the decoder, which asks the memory budget.
const MAX_NESTED_BYTES: usize = 4 << 10;

/// Decodes the same few fields of many stored documents, for scans.
pub struct FieldReader {
    /// The top-level fields, sorted by [`rank`]; `None` for all.
    names: Option<Vec<String>>,
    last: Document,
}

impl FieldReader {
    /// Reads the top-level fields in which these dotted paths start.
    pub fn of_paths<'a>(paths: impl IntoIterator<Item = &'a str>) -> Self {
        let top_level = |path: &'a str| path.split('.').next().unwrap_or_default();
        let names: BTreeSet<&str> = paths.into_iter().map(top_level).collect();
        let mut names: Vec<String> = names.into_iter().map(str::to_owned).collect();
        names.sort_by(|a, b| rank(a.as_bytes()).cmp(&rank(b.as_bytes())));
        Self { names: Some(names), last: Document::new() }
    }

    /// Reads the fields of [`crate::Leading::fields`]: all for `None`.
    pub fn of_needed(paths: Option<&BTreeSet<String>>) -> Self {
        match paths {
            Some(paths) => Self::of_paths(paths.iter().map(String::as_str)),
            None => Self { names: None, last: Document::new() },
        }
    }

    /// Whether it reads whole documents.
    pub(crate) fn reads_all(&self) -> bool {
        self.names.is_none()
    }

    /// The fields of a stored document, until the next call.
    ///
    /// # Errors
    ///
    /// As [`decode_fields`].
    pub fn read(&mut self, bytes: &[u8]) -> Result<&Document, DocumentError> {
        self.read_mut(bytes).map(|document| &*document)
    }

    /// As [`FieldReader::read`]. Changes don't affect later results.
    pub(crate) fn read_mut(&mut self, bytes: &[u8]) -> Result<&mut Document, DocumentError> {
        if self.overwrite(bytes).is_none() {
            self.last = self.decode(bytes)?;
        }
        Ok(&mut self.last)
    }

    /// Frees the last result, which an idle cursor would hold without counting it.
    pub(crate) fn clear(&mut self) {
        self.last = Document::new();
    }

    /// The fields of a stored document, to keep.
    ///
    /// # Errors
    ///
    /// As [`decode_fields`].
    pub fn decode(&self, bytes: &[u8]) -> Result<Document, DocumentError> {
        decode_fields(bytes, |name| self.names.as_ref().is_none_or(|names| has(names, name.as_bytes())))
    }

    /// `None` unless `bytes` have the same wanted fields as the last result, with common types.
    fn overwrite(&mut self, bytes: &[u8]) -> Option<()> {
        let names = self.names.as_ref()?;
        let mut elements = Elements::of(bytes)?;
        let (mut slots, mut missing) = (self.last.iter_mut(), names.len());
        while missing > 0 && !elements.is_empty() {
            let element = elements.take()?;
            if has(names, element.name) {
                let (_, slot) = slots.next().filter(|(before, _)| before.as_bytes() == element.name)?;
                set(slot, element, 1)?;
                missing -= 1;
            }
        }
        slots.next().is_none().then_some(())
    }
}

/// Most names differ in length, which is compared without a call.
fn rank(name: &[u8]) -> (usize, &[u8]) {
    (name.len(), name)
}

fn has(names: &[String], name: &[u8]) -> bool {
    names.binary_search_by(|known| rank(known.as_bytes()).cmp(&rank(name))).is_ok()
}

/// Overwrites a document that has the same names.
fn set_fields(document: &mut Document, bytes: &[u8], level: usize) -> Option<()> {
    let mut elements = Elements::of(bytes)?;
    for (name, slot) in document.iter_mut() {
        set(slot, elements.take().filter(|element| element.name == name.as_bytes())?, level)?;
    }
    elements.is_empty().then_some(())
}

fn set_elements(array: &mut Vec<Bson>, bytes: &[u8], level: usize) -> Option<()> {
    let (mut elements, mut length) = (Elements::of(bytes)?, 0);
    while !elements.is_empty() {
        if array.len() == length {
            // The copy of a document has its names hashed already.
            array.push(array.last().cloned().unwrap_or(Bson::Null));
        }
        set(&mut array[length], elements.take()?, level)?;
        length += 1;
    }
    array.truncate(length);
    Some(())
}

/// Overwrites a value that lies `level` levels deep.
fn set(slot: &mut Bson, Element { kind, value, .. }: Element<'_>, level: usize) -> Option<()> {
    *slot = match (kind, value) {
        (ElementType::Null, _) => Bson::Null,
        (ElementType::Boolean, [byte @ (0 | 1)]) => Bson::Boolean(*byte == 1),
        (ElementType::Int32, _) => Bson::Int32(i32::from_le_bytes(*value.as_array()?)),
        (ElementType::Int64, _) => Bson::Int64(i64::from_le_bytes(*value.as_array()?)),
        (ElementType::Double, _) => Bson::Double(f64::from_le_bytes(*value.as_array()?)),
        (ElementType::DateTime, _) => DateTime::from_millis(i64::from_le_bytes(*value.as_array()?)).into(),
        (ElementType::ObjectId, _) => ObjectId::from_bytes(*value.as_array()?).into(),
        (ElementType::String, [_, _, _, _, text @ .., 0]) => {
            let text = str::from_utf8(text).ok()?;
            if let Bson::String(before) = slot {
                text.clone_into(before);
                return Some(());
            }
            text.into()
        }
        _ if value.len() > MAX_NESTED_BYTES || level >= MAX_NESTING => return None,
        (ElementType::Array, _) => return set_elements(slot.as_array_mut()?, value, level + 1),
        (ElementType::EmbeddedDocument, _) => {
            if slot.as_document_mut().and_then(|before| set_fields(before, value, level + 1)).is_some() {
                return Some(());
            }
            decode_value(RawDocument::from_bytes(value).ok()?.into(), level).ok()?
        }
        _ => return None,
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
    use bson::{Binary, Decimal128, Timestamp, doc, spec::BinarySubtype};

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
