//! The distinct values of a field in the documents of a collection.
//!
//! Source: `distinct` in MongoDB's manual, and its behaviour on paths: an array at the end of the path contributes its
//! elements, unchanged; an array in the middle is traversed, or entered at the index that the path names. Missing
//! fields contribute nothing.

use std::{cmp::Ordering, fmt, ops::Range};

use bson::{Bson, Document};
use indexmap::IndexSet;

use crate::{
    Collation, Direction, DocumentError, IndexCandidate, IndexSpec, KeyRange, MAX_DOCUMENT_BYTES, Scan,
    decode::value_length,
    index::{FieldKind, multikey},
    key_encoding::KeyReader,
    path::{FieldPath, each_value},
    raw::RawValue,
};

/// Collects distinct values. Of equal ones, such as 1 and 1.0, the first is kept.
///
/// ```
/// use bson::doc;
/// use coffer_document::DistinctValues;
/// let mut values = DistinctValues::new("a.b")?;
/// values.add(&doc! {"a": [{"b": 1}, {"b": [1.0, 2]}]})?;
/// assert_eq!(values.into_values(), [1.into(), 2.into()]);
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
pub struct DistinctValues {
    path: FieldPath,
    collation: Collation,
    /// The keys of the values.
    keys: KeySet,
    values: Vec<Bson>,
    /// Their size in an array.
    bytes: usize,
}

impl DistinctValues {
    /// For the field at the dotted path `key`.
    ///
    /// # Errors
    ///
    /// `Overflow` for a path with more names than documents may be nested.
    pub fn new(key: &str) -> Result<Self, DocumentError> {
        Ok(Self {
            path: FieldPath::parse(key)?,
            keys: KeySet::default(),
            values: Vec::new(),
            bytes: 0,
            collation: Collation::default(),
        })
    }

    /// Sets which strings are equal, before any are added.
    #[must_use]
    pub fn with_collation(self, collation: Collation) -> Self {
        Self { collation, ..self }
    }

    /// Adds the values of a document.
    ///
    /// # Errors
    ///
    /// 17217 if all values together exceed the size of a document.
    pub fn add(&mut self, document: &Document) -> Result<(), DocumentError> {
        self.add_encoded(&crate::raw::encoded(document)?)
    }

    /// As [`DistinctValues::add`], for an encoded document. Only new values are decoded.
    ///
    /// # Errors
    ///
    /// As [`DistinctValues::add`]; `InvalidBSON` if the store is corrupted.
    pub fn add_encoded(&mut self, document: &[u8]) -> Result<(), DocumentError> {
        let mut key = Vec::with_capacity(32);
        let path = self.path.clone();
        each_value(RawValue::Document(document), path.components(), &mut |value| {
            key.clear();
            value.write_key(&self.collation, &mut key)?;
            if self.keys.contains(&key) { Ok(()) } else { self.insert(&value.decode()?) }
        })
    }

    /// The values in ascending order.
    pub fn into_values(mut self) -> Vec<Bson> {
        self.values.sort_by(|a, b| self.collation.compare(a, b));
        self.values
    }

    fn insert(&mut self, value: &Bson) -> Result<(), DocumentError> {
        if !self.keys.insert(self.collation.key(value)?) {
            return Ok(());
        }
        // Its type, its name, which is a number, and the terminator.
        let name = self.values.len().checked_ilog10().unwrap_or(0) as usize + 1;
        self.bytes += value_length(value)? + name + 2;
        if self.bytes > MAX_DOCUMENT_BYTES {
            return Err(DocumentError::location(
                17217,
                format!(
                    "distinct too big, 16mb cap: the values exceed {MAX_DOCUMENT_BYTES} bytes in total; \
                     use $group in a pipeline"
                ),
            ));
        }
        self.values.push(value.clone());
        Ok(())
    }

    /// Whether a scan of the index `candidate` still finds all values if it skips entries as
    /// [`DistinctValues::known_start`] says.
    pub fn can_skip(&self, candidate: &IndexCandidate<'_>, scan: &Scan) -> bool {
        // A document with several values is found by each of them, except by those outside of the ranges.
        let has_all = |position| {
            !multikey::has_array(candidate.multikey, position) || scan.ranges == [KeyRange::full()]
        };
        scan.direction == Direction::Forward
            && candidate.spec.is_plain()
            && *candidate.spec.collation() == self.collation
            && self.path.components().iter().all(|name| name.index.is_none())
            && self.position(candidate.spec).is_some_and(has_all)
    }

    /// The length of the prefix of an index entry that contains an already known value: entries with the same prefix
    /// add nothing. `None` if the value is new.
    pub fn known_start(&self, spec: &IndexSpec, entry: &[u8]) -> Option<usize> {
        let (place, is_descending) = self.locate(spec, entry)?;
        let key = &entry[place.clone()];
        let is_known = match is_descending {
            true => self.keys.contains(&key.iter().map(|byte| !byte).collect::<Vec<u8>>()),
            false => self.keys.contains(key),
        };
        is_known.then_some(place.end)
    }

    /// As [`DistinctValues::known_start`], but adds a new value if the key alone gives it back. Only for a match of a
    /// covered plan whose entry has no value of its own.
    ///
    /// # Errors
    ///
    /// As [`DistinctValues::add`].
    pub fn add_entry(
        &mut self,
        index: &IndexCandidate<'_>,
        entry: &[u8],
    ) -> Result<Option<usize>, DocumentError> {
        if index.multikey == 0
            && self.collation.is_simple()
            && let Some((place, is_descending)) = self.locate(index.spec, entry)
            && let Some(value) = KeyReader::new(&entry[place.clone()]).read(is_descending)
            // A missing field has the same key.
            && value != Bson::Null
        {
            return self.insert(&value).map(|()| Some(place.end));
        }
        Ok(self.known_start(index.spec, entry))
    }

    /// Where the field's key is in an entry, and whether it descends.
    fn locate(&self, spec: &IndexSpec, entry: &[u8]) -> Option<(Range<usize>, bool)> {
        let position = self.position(spec)?;
        let mut reader = KeyReader::new(entry);
        for field in &spec.fields()[..position] {
            reader.skip(field.is_descending())?;
        }
        let start = entry.len() - reader.rest().len();
        let is_descending = spec.fields()[position].is_descending();
        reader.skip(is_descending)?;
        Some((start..entry.len() - reader.rest().len(), is_descending))
    }

    fn position(&self, spec: &IndexSpec) -> Option<usize> {
        spec.fields().iter().position(|field| field.path == self.path && field.kind != FieldKind::Hashed)
    }
}

/// An index gives its keys in ascending order, and then each needs only one comparison.
#[derive(Default)]
struct KeySet {
    ascending: Vec<Vec<u8>>,
    /// All below the last of those.
    others: IndexSet<Vec<u8>, ahash::RandomState>,
}

impl KeySet {
    fn contains(&self, key: &[u8]) -> bool {
        match self.ascending.last().map_or(Ordering::Greater, |last| key.cmp(last)) {
            Ordering::Less => {
                self.others.contains(key) || self.ascending.binary_search_by_key(&key, Vec::as_slice).is_ok()
            }
            order => order.is_eq(),
        }
    }

    /// Returns whether it is new.
    fn insert(&mut self, key: Vec<u8>) -> bool {
        if self.ascending.last().is_some_and(|last| key <= *last) {
            return self.ascending.binary_search(&key).is_err() && self.others.insert(key);
        }
        self.ascending.push(key);
        true
    }
}

impl fmt::Debug for DistinctValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DistinctValues").field("values", &self.values.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use bson::{bson, doc};

    use super::*;

    #[test]
    fn values_of_paths_through_arrays() {
        let cases = [
            ("a", vec![doc! {"a": 1}, doc! {"a": 1.0}, doc! {"a": 1_i64}, doc! {"b": 2}], bson!([1])),
            ("a", vec![doc! {"a": Bson::Null}, doc! {}, doc! {"a": []}], bson!([Bson::Null])),
            ("a", vec![doc! {"a": [1, [1], 1]}, doc! {"a": [[1.0], "1"]}], bson!([1, "1", [1]])),
            ("a.b", vec![doc! {"a": {"b": [1, 2]}}, doc! {"a": [{"b": 3}, 4, {"c": 5}]}], bson!([1, 2, 3])),
            ("a.b", vec![doc! {"a": [[{"b": 1}], {"b": [[2]]}]}], bson!([[2]])),
            (
                "a.1",
                vec![doc! {"a": [1, [2, 3]]}, doc! {"a": {"1": 4}}, doc! {"a": [{"1": 5}]}],
                bson!([2, 3, 4]),
            ),
            ("a.0.b", vec![doc! {"a": [{"b": 1}, {"b": 2}]}], bson!([1])),
            ("a.b.c", vec![doc! {"a": {"b": 1}}, doc! {"a": 1}], bson!([])),
        ];
        for (path, documents, expected) in cases {
            let mut values = DistinctValues::new(path).unwrap();
            documents.iter().for_each(|document| values.add(document).unwrap());
            assert_eq!(Bson::Array(values.into_values()), expected, "{path} of {documents:?}");
        }
    }

    #[test]
    fn all_values_fit_into_a_document() {
        let mut values = DistinctValues::new("a").unwrap();
        let text = "x".repeat(MAX_DOCUMENT_BYTES / 16);
        let code = (0..20).find_map(|n| values.add(&doc! {"a": format!("{n}{text}")}).err()).unwrap().code;
        assert_eq!((code, values.into_values().len()), (17217, 15));
    }

    #[test]
    fn entries_with_known_values_are_told() {
        let spec = IndexSpec::parse(&doc! {"key": {"x": 1, "a": -1, "y": 1}}).unwrap();
        let entry = |a: Bson, y: i32| {
            let document = doc! {"_id": 7, "x": "x", "a": a, "y": y};
            spec.entries(&document).unwrap().keys.remove(0)
        };
        let mut values = DistinctValues::new("a").unwrap();
        assert_eq!(values.known_start(&spec, &entry(5.into(), 1)), None);
        values.add(&doc! {"a": 5.0}).unwrap();
        let first = entry(5.into(), 1);
        let end = values.known_start(&spec, &first).unwrap();
        assert_eq!(first[..end], entry(5_i64.into(), 900)[..end], "whatever follows");
        assert_eq!(values.known_start(&spec, &entry(6.into(), 1)), None);
        let other = IndexSpec::parse(&doc! {"key": {"x": 1}}).unwrap();
        assert_eq!(values.known_start(&other, &first), None, "an index without the field");
    }
}
