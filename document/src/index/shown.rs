//! The values in an index entry, for covered queries.
//!
//! A key doesn't distinguish an int from a double, or null from a missing value. If the document derived from the key
//! differs from a projection on the index's fields, the projection is stored with the key. An index with a collation
//! shows only the `_id`.

use bson::{Bson, Document};

use super::{
    field::{FieldKind, IndexField},
    multikey,
    spec::IndexSpec,
};
use crate::{
    DocumentError,
    compare::identical,
    key_encoding::KeyReader,
    path::Component,
    raw::{Writer, encoded},
    split_record_key,
};

impl IndexSpec {
    /// Whether all shown fields have types that their keys give back, so that [`IndexSpec::value_of`] is empty.
    pub(super) fn has_plain_values(&self, document: &Document, multikey: u64) -> bool {
        let is_plain = |field: &IndexField| {
            let mut names = field.path.components().iter().map(|component| &component.name);
            let first = names.next().and_then(|name| document.get(name));
            let value =
                first.and_then(|first| names.try_fold(first, |value, name| value.as_document()?.get(name)));
            matches!(
                value,
                Some(
                    Bson::String(_)
                        | Bson::Int32(_)
                        | Bson::ObjectId(_)
                        | Bson::DateTime(_)
                        | Bson::Boolean(_)
                )
            )
        };
        self.shown_fields(multikey).all(|(_, field)| is_plain(field))
            && is_plain(&Self::shared_id_index().fields[0])
    }

    /// The value stored with the keys of `document`: empty if `entry`, one of them followed by the key of `_id`,
    /// suffices.
    pub(super) fn value_of(
        &self,
        document: &Document,
        entry: &[u8],
        multikey: u64,
    ) -> Result<Vec<u8>, DocumentError> {
        let mut paths: Vec<&[Component]> =
            self.shown_fields(multikey).map(|(_, field)| field.path.components()).collect();
        paths.push(Self::shared_id_index().fields[0].path.components());
        let shown = project(document, &paths);
        if self.of_key(entry, multikey).is_some_and(|known| same(&Bson::Document(known), &shown)) {
            return Ok(Vec::new());
        }
        let Bson::Document(shown) = shown else { return Ok(Vec::new()) };
        shown.to_vec().map_err(|_| DocumentError::invalid_bson("the document can't be encoded as BSON"))
    }

    /// The `_id` and the indexed fields of an entry's document, without those that are hashed or, according to the
    /// index's `multikey` bits, traverse arrays in any document. None if the bytes are not an entry.
    pub(crate) fn shown(&self, key: &[u8], value: &[u8], multikey: u64) -> Option<Document> {
        if value.is_empty() {
            return self.of_key(key, multikey);
        }
        Document::from_reader(value).ok()
    }

    /// As [`IndexSpec::shown`], but encoded. A stored projection is not checked.
    pub(crate) fn shown_encoded(&self, key: &[u8], value: Vec<u8>, multikey: u64) -> Option<Vec<u8>> {
        if !value.is_empty() {
            return Some(value);
        }
        let is_flat = |field: &IndexField| matches!(field.path.components(), [only] if only.name != "_id");
        if !self.fields.iter().all(is_flat) {
            return encoded(&self.of_key(key, multikey)?).ok();
        }
        let (id, values) = self.values_of_key(key, multikey)?;
        let mut bytes = Vec::with_capacity(2 * key.len() + 32);
        let mut document = Writer::new(&mut bytes);
        document.decoded_field(b"_id", &id).ok()?;
        for (field, value) in values {
            document.decoded_field(field.path.text().as_bytes(), &value).ok()?;
        }
        document.finish();
        Some(bytes)
    }

    /// The record key at the end of an entry's key. None if the bytes are not an entry.
    pub fn id_of_entry<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let mut reader = KeyReader::new(key);
        for field in &self.fields {
            reader.skip(field.is_descending())?;
        }
        Some(reader.rest())
    }

    /// The field values in a key, by the paths of the key pattern, with the most common type for each. Bytes after them
    /// are ignored. None if the bytes are not a key.
    pub fn key_values(&self, key: &[u8]) -> Option<Document> {
        let mut reader = KeyReader::new(key).with_collation(&self.collation);
        let read = |field: &IndexField| {
            let value = reader.read(field.is_descending())?;
            Some((field.path.text().to_owned(), value))
        };
        self.fields.iter().map(read).collect()
    }

    fn shown_fields(&self, multikey: u64) -> impl Iterator<Item = (usize, &IndexField)> {
        self.fields.iter().enumerate().filter(move |(position, field)| {
            self.collation.is_simple()
                && !multikey::has_array(multikey, *position)
                && field.kind != FieldKind::Hashed
        })
    }

    fn of_key(&self, key: &[u8], multikey: u64) -> Option<Document> {
        let (id, values) = self.values_of_key(key, multikey)?;
        let mut document = Document::new();
        document.insert("_id", id);
        values.for_each(|(field, value)| insert(&mut document, field.path.components(), value));
        Some(document)
    }

    /// The `_id` in an entry's key, and the shown fields that are not null, which is also the key of a missing value.
    fn values_of_key(
        &self,
        key: &[u8],
        multikey: u64,
    ) -> Option<(Bson, impl Iterator<Item = (&IndexField, Bson)>)> {
        let mut reader = KeyReader::new(key);
        let mut values = Vec::with_capacity(self.fields.len());
        for field in &self.fields {
            match self.collation.is_simple() {
                true => values.push(reader.read(field.is_descending())?),
                false => reader.skip(field.is_descending())?,
            }
        }
        let id = KeyReader::new(split_record_key(reader.rest()).1).read(false)?;
        let shown = self
            .shown_fields(multikey)
            .map(move |(position, field)| (field, std::mem::replace(&mut values[position], Bson::Null)));
        Some((id, shown.filter(|(_, value)| !matches!(value, Bson::Null))))
    }
}

/// The paths of `document`, none of which traverses an array, as an including projection returns them.
fn project(document: &Document, paths: &[&[Component]]) -> Bson {
    let mut shown = Document::new();
    for (name, value) in document {
        let rests: Vec<&[Component]> = paths
            .iter()
            .filter_map(|path| path.split_first())
            .filter(|(first, _)| first.name == *name)
            .map(|(_, rest)| rest)
            .collect();
        if rests.iter().any(|rest| rest.is_empty()) {
            shown.insert(name.clone(), value.clone());
        } else if let (Bson::Document(inner), false) = (value, rests.is_empty()) {
            shown.insert(name.clone(), project(inner, &rests));
        }
    }
    Bson::Document(shown)
}

/// Sets a path, unless a value without fields prevents it.
fn insert(document: &mut Document, path: &[Component], value: Bson) {
    let Some((first, rest)) = path.split_first() else { return };
    if rest.is_empty() {
        document.insert(first.name.clone(), value);
        return;
    }
    let inner = document.entry(first.name.clone()).or_insert_with(|| Bson::Document(Document::new()));
    if let Bson::Document(inner) = inner {
        insert(inner, rest, value);
    }
}

/// Whether both have the same fields with bitwise equal values, in any order.
fn same(a: &Bson, b: &Bson) -> bool {
    match (a, b) {
        (Bson::Document(a), Bson::Document(b)) => {
            a.len() == b.len()
                && a.iter().all(|(name, value)| b.get(name).is_some_and(|other| same(value, other)))
        }
        _ => identical(a, b),
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;
    use coffer_testkit::seeded;

    use super::*;
    use crate::{encode_key, testing::random_value};

    #[test]
    fn shortcuts_give_the_entries_of_the_long_way() {
        let mut random = seeded();
        let specs = [
            doc! {"a": 1},
            doc! {"d": -1, "a": 1},
            doc! {"a": -1, "b.c": 1},
            doc! {"b": 1, "b.c": -1},
            doc! {"a": "hashed"},
        ]
        .map(|key| IndexSpec::parse(&doc! {"key": key}).unwrap());
        let mut plain = 0;
        let mut ignored = 0;
        for id in 0..5000 {
            let mut value = || random_value(&mut random, 1);
            let before = doc! {"_id": id, "a": value(), "b": {"c": value()}, "d": value()};
            let mut after = before.clone();
            after.insert(["a", "b", "d"][id as usize % 3], value());
            for spec in &specs {
                let Ok(entries) = spec.entries(&before) else { continue };
                let entry = [entries.keys[0].clone(), encode_key(&id.into()).unwrap()].concat();
                assert_eq!(
                    spec.value_of(&before, &entry, entries.multikey).unwrap(),
                    entries.value,
                    "{before}"
                );
                let shown = spec.shown(&entry, &entries.value, entries.multikey);
                assert_eq!(
                    spec.shown_encoded(&entry, entries.value.clone(), entries.multikey),
                    shown.map(|shown| encoded(&shown).unwrap()),
                    "{before}"
                );
                plain += usize::from(spec.has_plain_values(&before, entries.multikey));
                if spec.ignores_change(&before, &after) {
                    assert_eq!(spec.entries(&after).unwrap(), entries, "{before} {after}");
                    ignored += 1;
                }
            }
        }
        assert!(plain > 1000 && ignored > 1000, "{plain} {ignored}");
    }
}
