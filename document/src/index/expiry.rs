//! TTL, and changes of a specification that don't affect the entries.

use bson::{Bson, DateTime, Document, doc};

use super::{parse::parse_expiry, spec::IndexSpec};
use crate::{Direction, DocumentError, KeyRange, decode_key, encode_key};

/// The length of a date in a key.
const DATE_BYTES: usize = 9;

impl IndexSpec {
    /// The filter for documents that have expired at `now`; None if this isn't a TTL index.
    ///
    /// Only dates expire; for an array the earliest one counts. Documents that a partial index doesn't contain never
    /// expire by it.
    pub fn expired_filter(&self, now: DateTime) -> Option<Document> {
        let lifetime_ms = i64::from(self.expire_after_seconds.filter(|_| self.is_plain())?) * 1000;
        let latest = DateTime::from_millis(now.timestamp_millis().saturating_sub(lifetime_ms));
        let path = self.fields.first()?.path.text();
        // A comparison with a date matches only dates, and arrays with a matching element.
        let expired = doc! { path: {"$lte": latest} };
        Some(match &self.partial {
            Some(partial) => doc! {"$and": [partial.document.clone(), expired]},
            None => expired,
        })
    }

    /// The entries that expire, and the direction in which the earliest comes first; None if this isn't a TTL index.
    pub fn expiring_entries(&self) -> Option<(KeyRange, Direction)> {
        self.expire_after_seconds.filter(|_| self.is_plain())?;
        let tag = *encode_key(&Bson::DateTime(DateTime::MIN)).ok()?.first()?;
        let (tag, direction) = match self.fields.first()?.is_descending() {
            true => (!tag, Direction::Backward),
            false => (tag, Direction::Forward),
        };
        Some((KeyRange { lower: vec![tag], upper: vec![tag + 1] }, direction))
    }

    /// When the document of one of [these](Self::expiring_entries) expires at the latest, in milliseconds.
    pub fn expiry_of(&self, entry: &[u8]) -> Option<i64> {
        let mask = if self.fields.first()?.is_descending() { u8::MAX } else { 0 };
        let key: Vec<u8> = entry.get(..DATE_BYTES)?.iter().map(|byte| byte ^ mask).collect();
        let date_ms = decode_key(&key)?.as_datetime()?.timestamp_millis();
        Some(date_ms.saturating_add(i64::from(self.expire_after_seconds?) * 1000))
    }

    /// This index with the TTL of its collection.
    #[must_use]
    pub fn expiring_after(self, seconds: i32) -> Self {
        Self { expire_after_seconds: Some(seconds), ..self }
    }

    /// This index with the options of `collMod`: `hidden`, `expireAfterSeconds` and those of uniqueness. None changes its entries.
    ///
    /// # Errors
    ///
    /// `TypeMismatch`, `CannotCreateIndex` and `BadValue` for invalid values, `InvalidIndexSpecificationOption` for
    /// other options.
    pub fn with_options(&self, options: &Document) -> Result<Self, DocumentError> {
        if self.is_id_index() {
            return Err(DocumentError::bad_value("the _id index can't be hidden or have a TTL"));
        }
        let mut changed = self.clone();
        for (option, value) in options {
            match (option.as_str(), value) {
                ("hidden", Bson::Boolean(hidden)) => changed.hidden = *hidden,
                ("hidden", _) => {
                    return Err(DocumentError::type_mismatch("The field 'hidden' must be a bool"));
                }
                ("prepareUnique", _)
                    if !self.is_plain()
                        || self.fields.iter().any(|field| field.kind == super::FieldKind::Hashed) =>
                {
                    return Err(DocumentError::invalid_options(
                        "only ascending and descending indexes can become unique",
                    ));
                }
                ("prepareUnique", Bson::Boolean(prepares)) => {
                    changed.prepare_unique = *prepares && !self.unique
                }
                ("unique", Bson::Boolean(true)) if self.refuses_duplicates() => {
                    (changed.unique, changed.prepare_unique) = (true, false)
                }
                ("unique", _) => {
                    return Err(DocumentError::invalid_options(
                        "set prepareUnique with collMod before unique",
                    ));
                }
                ("forceNonUnique", Bson::Boolean(true)) if self.is_plain() => changed.unique = false,
                ("expireAfterSeconds", _) if self.fields.len() > 1 || self.is_text() => {
                    return Err(DocumentError::invalid_options(
                        "TTL indexes are single-field indexes, compound indexes do not support TTL",
                    ));
                }
                ("expireAfterSeconds", value) => changed.expire_after_seconds = Some(parse_expiry(value)?),
                _ => {
                    return Err(DocumentError::invalid_index_specification_option(format!(
                        "The option '{option}' of an index cannot be changed"
                    )));
                }
            }
        }
        Ok(changed)
    }
}
