//! Collations: language-specific comparison of strings, by ICU's rules.
//!
//! Invariants:
//! - Comparisons and keys of one collation have the same order.
//! - The order and the keys of a version of the collation data never change: indexes store the keys, and members that
//!   run different releases apply the same entries. `docs/collation.md` says how to add a version.

mod locales;
mod options;

use std::{cmp::Ordering, fmt, sync::Arc};

use bson::{Bson, Document, doc};
use icu_collator::CollatorBorrowed;

use crate::{
    DocumentError, MAX_KEY_BYTES, Rules,
    compare::{compare, compare_by},
    key_encoding::KeyWriter,
    work,
};
use crate::{MAX_EVENT_NESTING, MAX_NESTING};
use options::Options;

/// Bytes of text that ICU processes in about the time of an evaluation step.
const BYTES_IN_STEP: usize = 4;

/// How strings compare. The default is the `simple` collation, which compares their bytes. Cheap to clone.
///
/// ```
/// use bson::doc;
/// use coffer_document::Collation;
/// let collation = Collation::parse(&doc! {"locale": "en", "strength": 2})?;
/// assert!(collation.compare(&"Ann".into(), &"ANN".into()).is_eq());
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
#[derive(Clone, Default)]
pub struct Collation(Option<Arc<Collator>>);

/// A collation other than `simple`.
pub(crate) struct Collator {
    options: Options,
    data: Data,
}

/// The versions of the collation data.
enum Data {
    /// No data: strings compare by their bytes. No entry selects it; tests rebuild indexes from it.
    Version0,
    /// CLDR 49 and Unicode 18, by ICU4X 2.4.
    Version1(CollatorBorrowed<'static>),
}

impl Collation {
    /// Compares strings by their bytes.
    pub const SIMPLE: &'static Self = &Self(None);

    /// Parses a `collation`, with the newest data. The empty document is `simple`; with that locale, the other options
    /// have no effect but must be valid.
    ///
    /// # Errors
    ///
    /// `BadValue` for an unsupported locale and for invalid values of options; `TypeMismatch` for those of a wrong
    /// type; 40415 for an unknown option; 40414 without a `locale`; `IncompatibleCollationVersion`.
    pub fn parse(collation: &Document) -> Result<Self, DocumentError> {
        match Options::parse(collation)? {
            None => Ok(Self(None)),
            Some(options) => Self::new(options, Rules::default().collation_version()),
        }
    }

    /// As [`Collation::parse`], for a new request: also refuses options that have no effect at its strength. One with a
    /// `version` comes from a list of indexes or collections, and stays valid.
    ///
    /// # Errors
    ///
    /// As [`Collation::parse`].
    pub fn parse_requested(collation: &Document) -> Result<Self, DocumentError> {
        if let Some(options) = Options::parse(collation)?.filter(|_| !collation.contains_key("version")) {
            options.check_effect(collation)?;
        }
        Self::parse(collation)
    }

    fn new(options: Options, version: u32) -> Result<Self, DocumentError> {
        let data = match version {
            0 => Data::Version0,
            1 => Data::Version1(options.collator()?),
            _ => {
                return Err(options::incompatible(format!(
                    "version {version} of the collation data is unknown: run the release that wrote it"
                )));
            }
        };
        Ok(Self(Some(Arc::new(Collator { options, data }))))
    }

    /// The same options with this version of the collation data.
    ///
    /// # Errors
    ///
    /// `IncompatibleCollationVersion` if this program doesn't contain it.
    pub fn with_version(&self, version: u32) -> Result<Self, DocumentError> {
        match &self.0 {
            Some(collator) if self.version() != Some(version) => Self::new(collator.options, version),
            _ => Ok(self.clone()),
        }
    }

    /// The version of its data; `None` for `simple`, which needs none.
    pub fn version(&self) -> Option<u32> {
        self.collator().map(|collator| match collator.data {
            Data::Version0 => 0,
            Data::Version1(_) => 1,
        })
    }

    /// Whether it compares strings by their bytes.
    pub fn is_simple(&self) -> bool {
        self.0.is_none()
    }

    /// Whether both are the same to a user, whatever the versions of their data.
    pub fn has_options_of(&self, other: &Self) -> bool {
        let options = |of: &Self| of.collator().map(|collator| collator.options.effective());
        options(self) == options(other)
    }

    /// All options, as `listIndexes` shows them and [`Collation::parse`] accepts them.
    pub fn to_document(&self) -> Document {
        self.collator().map_or_else(|| doc! {"locale": "simple"}, |collator| collator.options.to_document())
    }

    /// As [`compare()`], with this collation for strings at any depth. Field names compare by their bytes.
    #[inline]
    pub fn compare(&self, a: &Bson, b: &Bson) -> Ordering {
        match &self.0 {
            None => compare(a, b),
            Some(collator) => compare_by(a, b, |a, b| collator.compare(a, b)),
        }
    }

    /// As [`crate::encode_key`], in the order of this collation.
    pub(crate) fn stored_key(&self, value: &Bson) -> Result<Vec<u8>, DocumentError> {
        self.key_within(value, MAX_KEY_BYTES, MAX_NESTING)
    }

    /// The key of `value` for use in memory, without the size limit of stored keys.
    pub(crate) fn key(&self, value: &Bson) -> Result<Vec<u8>, DocumentError> {
        self.key_within(value, usize::MAX, MAX_EVENT_NESTING)
    }

    fn key_within(
        &self,
        value: &Bson,
        max_bytes: usize,
        max_nesting: usize,
    ) -> Result<Vec<u8>, DocumentError> {
        let mut writer = KeyWriter::new(max_bytes, max_nesting).with_collation(self);
        writer.write(value)?;
        Ok(writer.finish())
    }

    /// Counts the steps for comparing `value`: ICU is much slower than a comparison of bytes.
    #[inline]
    pub(crate) fn spend(&self, value: &Bson) -> Result<(), DocumentError> {
        if self.is_simple() { Ok(()) } else { work::spend(self.steps(value)) }
    }

    /// The steps that [`Collation::spend`] counts.
    #[inline]
    pub(crate) fn steps(&self, value: &Bson) -> usize {
        self.collated_bytes(value) / BYTES_IN_STEP
    }

    /// The bytes of `value` that ICU has to read.
    #[inline]
    pub(crate) fn collated_bytes(&self, value: &Bson) -> usize {
        if self.is_simple() { 0 } else { text_bytes(value) }
    }

    pub(crate) fn collator(&self) -> Option<&Collator> {
        self.0.as_deref()
    }
}

/// The recursion is as deep as the value.
fn text_bytes(value: &Bson) -> usize {
    match value {
        Bson::String(text) | Bson::Symbol(text) => text.len(),
        Bson::Array(elements) => elements.iter().map(text_bytes).sum(),
        Bson::Document(fields) => fields.values().map(text_bytes).sum(),
        Bson::JavaScriptCodeWithScope(code) => code.scope.values().map(text_bytes).sum(),
        _ => 0,
    }
}

impl Collator {
    fn compare(&self, a: &str, b: &str) -> Ordering {
        match &self.data {
            Data::Version0 => a.cmp(b),
            Data::Version1(collator) => collator.compare(a, b),
        }
    }

    /// Bytes that sort as `text` does.
    pub(crate) fn sort_key(&self, text: &str) -> Vec<u8> {
        match &self.data {
            Data::Version0 => text.into(),
            Data::Version1(collator) => {
                // About a byte per letter, and a few for the other levels.
                let mut key = Vec::with_capacity(text.len() + 8);
                let Ok(()) = collator.write_sort_key_to(text, &mut key);
                key
            }
        }
    }
}

/// Equal collations have the same keys.
impl PartialEq for Collation {
    fn eq(&self, other: &Self) -> bool {
        self.version() == other.version() && self.has_options_of(other)
    }
}

impl fmt::Debug for Collation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collation").field("version", &self.version()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
