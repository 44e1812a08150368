//! The parsed record of an index.

use std::sync::Arc;

use bson::Document;
use coffer_document::{DocumentError, INDEX_KEY_VERSION, IndexSpec, decode_document};
use coffer_proto::internal::v1::IndexRecord;

use super::IndexUsage;
use crate::{
    instance::{IndexId, Key},
    raft_types::wire::{self, WireError},
};

/// An index with its parsed specification.
pub struct Index {
    /// Its number.
    pub id: IndexId,
    /// What it is.
    pub spec: IndexSpec,
    /// What is stored of it.
    pub record: IndexRecord,
    /// How often it was used. Kept when the record is read again.
    pub usage: Arc<IndexUsage>,
}

impl Index {
    /// Parses a record with its key.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Self, WireError> {
        const WHAT: &str = "index record";
        let record: IndexRecord = wire::decode(WHAT, value, |r: &IndexRecord| r.format)?;
        let refused = |error: DocumentError| WireError::refused(WHAT, &error);
        let specification = decode_document(&record.specification).map_err(refused)?;
        let spec = IndexSpec::parse_stored(&specification)
            .and_then(|spec| spec.with_collation_version(record.collation_version))
            .map_err(refused)?
            .with_key_version(record.key_version)
            .holding_documents(record.holds_documents);
        if record.key_version > INDEX_KEY_VERSION {
            return Err(WireError::Inconsistent {
                what: WHAT,
                why: "a later version of Coffer has made its keys".to_owned(),
            });
        }
        let id = Key::index_of(key).ok_or(WireError::Missing { what: WHAT, field: "id" })?;
        Ok(Self { id, spec, record, usage: Arc::default() })
    }

    /// Whether it is complete, so that plans can use it unless it is hidden.
    pub fn is_ready(&self) -> bool {
        self.record.build.is_none()
    }

    /// Whether a write is checked for duplicates. A build with `prepareUnique` must accept those that it finds.
    pub fn refuses_duplicates(&self) -> bool {
        self.spec.is_unique() || (self.spec.refuses_duplicates() && self.is_ready())
    }

    /// Its specification after a `collMod`.
    ///
    /// # Errors
    /// As [`IndexSpec::with_options`].
    pub fn with_options(&self, options: &Document) -> Result<IndexSpec, DocumentError> {
        if options.contains_key("unique") && !self.is_ready() {
            return Err(DocumentError::index_not_found(
                "the index is still being built: retry when it is ready",
            ));
        }
        self.spec.with_options(options)
    }

    /// The index that this one replaces when its build ends. Until then, users see only that one.
    pub fn replaces(&self) -> Option<IndexId> {
        self.record.build.as_ref().filter(|build| build.replaces != 0).map(|build| IndexId(build.replaces))
    }

    /// Whether a rebuild is due, with `version` of the collation data and keys of `key_version`.
    pub fn is_outdated(&self, version: u32, key_version: u32) -> bool {
        self.record.key_version.max(self.record.failed_key_version)
            < self.spec.key_version_within(key_version)
            || self
                .spec
                .collation()
                .version()
                .is_some_and(|own| own.max(self.record.failed_collation_version) < version)
    }
}
