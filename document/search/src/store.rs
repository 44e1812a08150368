//! Where an index keeps its keys.

use std::ops::Range;

use coffer_memory::SharedBytes;

use crate::error::Result;

/// New values of keys; `None` deletes one. No key occurs twice.
pub type KeyChanges = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// How a scan goes on.
pub enum Step {
    /// With the next key.
    Next,
    /// With the first key from this later one on.
    SkipTo(Vec<u8>),
    /// Not at all.
    Stop,
}

/// Gets a key and its value.
pub type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<Step>;

/// The keys of one index, in one unchanging state.
pub trait Store: Sync {
    /// The value of a key.
    ///
    /// # Errors
    /// The store fails.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// The value of a key that many searches read. The store may share the value with a cache.
    ///
    /// # Errors
    /// The store fails.
    fn lend(&self, key: &[u8]) -> Result<Option<SharedBytes>>;

    /// The result of [`Listing::scan`](crate::Listing::scan) for `prefix`. The store may share the listing with a cache.
    ///
    /// # Errors
    /// The store fails.
    fn list(&self, prefix: &[u8]) -> Result<SharedBytes>;

    /// Visits the keys in `range` in order. A scan that `is_long` should not fill a cache.
    ///
    /// # Errors
    /// The store or `visit` fails.
    fn scan(&self, range: Range<&[u8]>, is_long: bool, visit: Visit<'_>) -> Result<()>;

    /// Visits the encoded documents of another collection of the index's database, in the same state. A missing collection has none.
    ///
    /// # Errors
    /// The store or `visit` fails.
    fn each_document(&self, collection: &str, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()>;

    /// The encoded document with this record key in the index's own collection. `None` if the store has no access to that collection.
    ///
    /// # Errors
    /// The store fails.
    fn document(&self, record_key: &[u8]) -> Result<Option<Vec<u8>>>;

    /// Called regularly during long work, so that the store can slow it down or end it.
    ///
    /// # Errors
    /// The request was cancelled, or has exceeded its time or its memory.
    fn check(&self) -> Result<()>;

    /// Runs `task` on this thread, and on up to `helpers` idle ones. Returns when all have ended.
    fn share(&self, helpers: usize, task: &(dyn Fn() + Sync));
}

impl dyn Store + '_ {
    /// The first key in `range`, with its value.
    pub(crate) fn first(&self, range: Range<&[u8]>) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        let mut first = None;
        self.scan(range, false, &mut |key, value| {
            first = Some((key.to_vec(), value.to_vec()));
            Ok(Step::Stop)
        })?;
        Ok(first)
    }
}
