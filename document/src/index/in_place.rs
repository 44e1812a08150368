//! The entry of an encoded document in an ordinary index, without decoding it.
//!
//! Invariant: it is the one that [`IndexSpec::entries`] gives. Arrays, rare types and errors are declined.

use super::{FieldKind, IndexEntries, IndexField, IndexSpec};
use crate::{
    Collation, DocumentError,
    compare::identical,
    decode_key,
    limits::MAX_KEY_BYTES,
    raw::{Declined, Elements, InPlace, RawValue, Writer, kind, same_name},
};

/// The key and the document are far from every limit up to this size.
const MAX_BYTES: usize = MAX_KEY_BYTES / 4;

/// Deeper documents are declined where they are a part of the entry.
const MAX_LEVELS: usize = 8;

/// Replaces `key` by the [key](crate::encode_key) of the `_id` of a valid document.
///
/// # Errors
/// As [`crate::encode_key`].
pub fn write_id_key(document: &[u8], key: &mut Vec<u8>) -> Result<(), DocumentError> {
    key.clear();
    match RawValue::Document(document).field(b"_id")?.or_null() {
        id if is_short_scalar(id) => id.write_key(Collation::SIMPLE, key),
        id => crate::encode_key(&id.decode()?).map(|encoded| *key = encoded),
    }
}

impl IndexSpec {
    /// Replaces `entries` by those of a valid document, and reuses their memory. If it returns false, they are undefined,
    /// and [`IndexSpec::entries`] has the answer.
    pub fn entries_in_place(&self, document: &[u8], entries: &mut IndexEntries) -> bool {
        self.is_plain() && self.collation.is_simple() && self.write_entry(document, entries).is_ok()
    }

    fn write_entry(&self, document: &[u8], entries: &mut IndexEntries) -> Result<(), Declined> {
        let IndexEntries { keys, value, scores, multikey } = entries;
        value.clear();
        scores.clear();
        *multikey = 0;
        if let Some(partial) = &self.partial
            && !partial.filter.matches_encoded(document)?
        {
            keys.clear();
            return Ok(());
        }
        let root = RawValue::Document(document);
        let id = root.field(b"_id")?;
        if id.is_nullish()
            || !is_short_scalar(id)
            || (self.holds_documents && !is_canonical(root, MAX_LEVELS))
        {
            return Err(Declined);
        }
        keys.resize_with(1, Vec::new);
        let key = &mut keys[0];
        key.clear();
        id.write_key(Collation::SIMPLE, key)?;
        let mut key_suffices = is_determined_by(id, key)?;
        let mut has_value = false;
        key.clear();
        for field in &self.fields {
            let found = value_at(root, field)?;
            let start = key.len();
            let is_supported = found.is_missing() || is_short_scalar(found) || self.holds_documents;
            if !is_supported || field.kind == FieldKind::Hashed {
                return Err(Declined);
            }
            found.or_null().write_key(Collation::SIMPLE, key)?;
            key_suffices &= is_determined_by(found, &key[start..])?;
            has_value |= !found.is_missing();
            if field.is_descending() {
                key[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
        if key.len() > MAX_BYTES {
            return Err(Declined);
        } else if self.sparse && !has_value {
            keys.clear();
        } else if self.holds_documents {
            value.extend_from_slice(document);
        } else if !key_suffices {
            self.write_shown(document, u64::MAX, 0, value)?;
        }
        Ok(())
    }

    /// Appends the part of `document` on the paths of `_id` and of the fields with a bit in `open`, from their name at `depth` on.
    fn write_shown(
        &self,
        document: &[u8],
        open: u64,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Declined> {
        let mut elements = Elements::of(document)?;
        let mut writer = Writer::new(out);
        while let Some(element) = elements.take()? {
            let passes = |field: &IndexField| {
                field
                    .path
                    .components()
                    .get(depth)
                    .is_some_and(|step| same_name(step.name.as_bytes(), element.name))
            };
            let through =
                open & self.fields.iter().rfold(0, |bits, field| bits << 1 | u64::from(passes(field)));
            if through != 0 && element.kind == kind::DOCUMENT {
                self.write_shown(
                    element.value,
                    through,
                    depth + 1,
                    writer.begin_field(element.kind, element.name),
                )?;
            } else if through != 0 || (depth == 0 && element.name == b"_id") {
                writer.copy(element.whole)?;
            }
        }
        writer.finish();
        Ok(())
    }
}

/// Declines a path that ends early, whose entry shows how far it went.
fn value_at<'d>(root: RawValue<'d>, field: &IndexField) -> InPlace<'d> {
    let mut value = root;
    for (depth, step) in field.path.components().iter().enumerate() {
        value = value.field(step.name.as_bytes())?;
        if value.is_missing() {
            return if depth == 0 { Ok(value) } else { Err(Declined) };
        }
    }
    Ok(value)
}

fn is_short_scalar(value: RawValue<'_>) -> bool {
    match value {
        RawValue::Text(text) => text.len() <= MAX_BYTES,
        RawValue::Missing | RawValue::Other(..) => false,
        _ => !value.is_array() && !value.is_document(),
    }
}

/// Whether decoding and encoding surely give the same bytes, which they need not for the names in an array.
fn is_canonical(value: RawValue<'_>, levels: usize) -> bool {
    let RawValue::Document(bytes) = value else { return is_short_scalar(value) };
    bytes.len() <= MAX_BYTES
        && levels > 0
        && value
            .values()
            .is_ok_and(|mut all| all.all(|one| one.is_ok_and(|one| is_canonical(one, levels - 1))))
}

/// Whether a covered query would read exactly this scalar from its `key`.
fn is_determined_by(value: RawValue<'_>, key: &[u8]) -> Result<bool, Declined> {
    Ok(match value {
        RawValue::Null => false,
        RawValue::Int64(_) | RawValue::Double(_) => {
            identical(&decode_key(key).ok_or(Declined)?, &value.decode()?)
        }
        _ => true,
    })
}

#[cfg(test)]
mod tests {
    use bson::{Document, doc};
    use coffer_testkit::seeded;
    use rand::{RngExt, seq::SliceRandom};

    use super::*;
    use crate::{encode_key, testing::random_value};

    #[test]
    fn entries_are_those_of_the_decoded_document() {
        let mut random = seeded();
        let mut entries = IndexEntries::default();
        let mut id = Vec::new();
        for specification in [
            doc! {"key": {"a": 1}},
            doc! {"key": {"a": -1, "b.c": 1, "b.0": -1}},
            doc! {"key": {"b": 1, "b.c": -1}},
            doc! {"key": {"a": 1, "_id": -1}},
            doc! {"key": {"a": 1, "c.a": 1}, "sparse": true},
            doc! {"key": {"b.c": 1}, "partialFilterExpression": {"a": {"$gt": 0}}},
        ] {
            for holds_documents in [false, true] {
                let spec = IndexSpec::parse(&specification).unwrap().holding_documents(holds_documents);
                let mut taken = 0;
                for _ in 0..5000 {
                    let mut value = |depth| random_value(&mut random, depth);
                    let inner = doc! {"0": value(0), "a": 1, "_id": 2, "c": value(0)};
                    let mut fields =
                        Vec::from_iter(doc! {"_id": value(0), "a": value(1), "b": inner, "c": value(1)});
                    fields.shuffle(&mut random);
                    fields.retain(|(name, _)| name == "_id" || random.random_ratio(2, 3));
                    let document = Document::from_iter(fields);
                    let bytes = document.to_vec().unwrap();
                    write_id_key(&bytes, &mut id).unwrap();
                    assert_eq!(id, encode_key(document.get("_id").unwrap()).unwrap(), "{document}");
                    if spec.entries_in_place(&bytes, &mut entries) {
                        assert_eq!(entries, spec.entries(&document).unwrap(), "{specification} {document}");
                        taken += 1;
                    }
                }
                assert!(taken > 100, "{specification}: {taken}");
            }
        }
    }
}
