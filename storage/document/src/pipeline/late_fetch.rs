//! Lets a sort with a limit keep only the `_id`s of large documents, most of which it would copy in vain. It reads again
//! those that it returns.
//!
//! A *stand-in* is four zero bytes, with which no document starts, and the key of the `_id`.

use super::{Host, Leading};
use crate::{
    Collation, DocumentError, FieldSet,
    raw::{RawValue, append, kind},
};

/// Copying fewer bytes takes less time than finding a document.
const MIN_BYTES: usize = if cfg!(test) { 32 } else { 16 << 10 };

/// More would be many seeks, where the documents have left the cache.
const MAX_ROWS: u64 = 1000;

const MARK: &[u8] = &[0; 4];

/// Where the rows of a sort come from.
pub(super) struct LateFetch {
    collection: String,
    fields: Option<FieldSet>,
}

impl LateFetch {
    /// For the sort of `leading`, if that has a low limit and its rows are nothing but stored fields.
    pub(super) fn new(collection: &str, leading: &Leading) -> Option<Self> {
        (leading.rows? <= MAX_ROWS && leading.metadata.is_empty()).then(|| Self {
            collection: collection.to_owned(),
            fields: leading.fields.as_ref().map(FieldSet::of_paths),
        })
    }

    /// Appends the stand-in for `row`; false if it is better kept itself.
    pub(super) fn write_stand_in(row: &[u8], out: &mut Vec<u8>) -> Result<bool, DocumentError> {
        if row.len() < MIN_BYTES {
            return Ok(false);
        }
        let id = RawValue::Document(row).field(b"_id")?;
        let is_plain = match id {
            RawValue::Other(kind, _) => kind == kind::BINARY,
            _ => !id.is_nullish() && !id.is_document() && !id.is_array(),
        };
        if is_plain {
            append(out, MARK)?;
            id.write_key(Collation::SIMPLE, out)?;
        }
        Ok(is_plain)
    }

    /// Appends the row that `record` is, or stands for.
    pub(super) fn write_row<H: Host>(
        &self,
        record: &[u8],
        host: &H,
        out: &mut Vec<u8>,
    ) -> Result<(), H::Error> {
        let Some(id) = record.strip_prefix(MARK) else { return Ok(append(out, record)?) };
        let document = host.fetch(&self.collection, id)?;
        Ok(match &self.fields {
            Some(fields) => fields.copy(&document, out),
            None => append(out, &document),
        }?)
    }
}
