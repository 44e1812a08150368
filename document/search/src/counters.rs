//! What an index counts.

use crate::{
    Store,
    codec::{read_varints, varints},
    error::Result,
    keys,
};

/// The counts of a whole index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The documents that have entered it.
    pub documents: u64,
    /// The documents that have a value which the index can't hold, or too many terms.
    pub unfit: u64,
    /// The highest number that a document has had.
    pub(crate) last_number: u64,
}

impl Totals {
    /// Reads them.
    ///
    /// # Errors
    /// The store fails, or the record is damaged.
    pub fn read(store: &dyn Store) -> Result<Self> {
        let [documents, unfit, last_number] = read_varints(store.lend(keys::TOTALS)?.as_deref())?;
        Ok(Self { documents, unfit, last_number })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        varints(&[self.documents, self.unfit, self.last_number])
    }
}

/// The counts of one field, which BM25 needs.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FieldTotals {
    /// The documents that have a word in the field.
    pub documents: u64,
    pub words: u64,
}

impl FieldTotals {
    pub fn read(store: &dyn Store, field: &[u8]) -> Result<Self> {
        Self::decode(store.get(&keys::key(keys::FIELDS, field))?.as_deref())
    }

    pub fn decode(record: Option<&[u8]>) -> Result<Self> {
        let [documents, words] = read_varints(record)?;
        Ok(Self { documents, words })
    }

    /// `None` for a field that no document has.
    pub fn encode(self) -> Option<Vec<u8>> {
        (self.documents > 0).then(|| varints(&[self.documents, self.words]))
    }
}
