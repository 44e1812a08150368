//! The keys of one search index in a state.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use coffer_document::{Direction, DocumentError, ErrorCode, Source};
use coffer_memory::{Mode, SharedBytes};
use coffer_search::{Listing, SearchError, Step, Store, Visit};

use super::{Cancel, CollectionReader, State, as_it_is};
use crate::{
    error::StorageError,
    instance::{CollectionId, Key, SearchIndex},
};

/// A scan checks for its cancellation after so many keys.
const CHECKED_TOGETHER: u64 = 256;

/// The keys of one search index in a state.
pub struct SearchStore<'a> {
    state: &'a State,
    index: &'a SearchIndex,
    prefix: Vec<u8>,
    /// The index's collection, if the work may read its documents.
    collection: Option<CollectionId>,
    cancel: Option<&'a Cancel>,
    keys_read: AtomicU64,
}

impl<'a> SearchStore<'a> {
    /// `cancel` ends its work.
    pub fn new(state: &'a State, index: &'a SearchIndex, cancel: Option<&'a Cancel>) -> Self {
        Self {
            state,
            index,
            prefix: Key::search_entries(index.id),
            collection: None,
            cancel,
            keys_read: AtomicU64::new(0),
        }
    }

    /// Lets a search read the documents of the index's `collection`.
    pub fn with_documents(self, collection: CollectionId) -> Self {
        Self { collection: Some(collection), ..self }
    }

    /// The key in the database for a key of the index.
    pub fn key(&self, own: &[u8]) -> Vec<u8> {
        [&self.prefix[..], own].concat()
    }

    /// How many keys it has read.
    pub fn keys_read(&self) -> u64 {
        self.keys_read.load(Relaxed)
    }

    /// Whether the record cache can answer. The cache has the records of versions, and knows no overlay and no set of reads.
    fn uses_cache(&self) -> bool {
        self.state.overlay().is_none() && !self.state.notes_reads()
    }

    /// The answer of the record cache for a key of the database, if the cache has one.
    fn cached(&self, key: &[u8]) -> Result<Option<Option<SharedBytes>>, StorageError> {
        let instance = &self.state.instance;
        instance.check_open()?;
        Ok(self.uses_cache().then(|| instance.records().lend(key, self.state.writes_end())).flatten())
    }

    /// The engine's form of an error of the index.
    pub fn error(&self, error: SearchError) -> StorageError {
        match error {
            SearchError::Request(error) => error.into(),
            // Files have checksums, so all members have the same fault. It must not stop them.
            SearchError::Damaged(problem) => DocumentError::new(
                ErrorCode::InternalError,
                format!(
                    "the search index '{}' is damaged, because {problem}: drop it and create it again",
                    self.index.given.name
                ),
            )
            .into(),
            SearchError::Store(error) => *error.downcast().expect("this store has only the engine's errors"),
        }
    }
}

impl From<StorageError> for SearchError {
    fn from(error: StorageError) -> Self {
        Self::Store(Box::new(error))
    }
}

impl Store for SearchStore<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SearchError> {
        self.keys_read.fetch_add(1, Relaxed);
        Ok(self.state.get_once(&self.key(key))?)
    }

    fn lend(&self, key: &[u8]) -> Result<Option<SharedBytes>, SearchError> {
        self.keys_read.fetch_add(1, Relaxed);
        let key = self.key(key);
        match self.cached(&key)? {
            Some(cached) => Ok(cached),
            None if self.uses_cache() => Ok(self.state.stored_in_place(&key)?.as_deref().map(Into::into)),
            None => Ok(self.state.get_once(&key)?.as_deref().map(Into::into)),
        }
    }

    fn list(&self, prefix: &[u8]) -> Result<SharedBytes, SearchError> {
        let key = self.key(prefix);
        if let Some(listing) = self.cached(&key)?.flatten() {
            return Ok(listing);
        }
        let listing = Listing::scan(self, prefix)?;
        if self.uses_cache() {
            self.state.instance.records().fill_for_lending(&key, Some(&listing), self.state.writes_end());
        }
        Ok(listing)
    }

    fn scan(&self, range: Range<&[u8]>, is_long: bool, visit: Visit<'_>) -> Result<(), SearchError> {
        self.check()?;
        let mut keys =
            self.state.scan(self.key(range.start)..self.key(range.end), Direction::Forward, is_long);
        let mut read: u64 = 0;
        while let Some((key, value)) = keys.item()? {
            read += 1;
            if read.is_multiple_of(CHECKED_TOGETHER) {
                self.check()?;
            }
            match visit(&key[self.prefix.len()..], value)? {
                Step::Next => keys.advance(),
                Step::SkipTo(key) => keys.move_to(&self.key(&key))?,
                Step::Stop => break,
            }
        }
        self.keys_read.fetch_add(read, Relaxed);
        Ok(())
    }

    fn document(&self, record_key: &[u8]) -> Result<Option<Vec<u8>>, SearchError> {
        let Some(collection) = self.collection else { return Ok(None) };
        Ok(self.state.get(&Key::document(collection, record_key))?)
    }

    fn each_document(
        &self,
        collection: &str,
        visit: &mut dyn FnMut(&[u8]) -> Result<(), SearchError>,
    ) -> Result<(), SearchError> {
        let Some(record) = self.state.collection(collection)? else { return Ok(()) };
        let view = CollectionReader::new(self.state, &record, Vec::new());
        for item in view.read(Source::Collection, vec![view.records()], Direction::Forward, as_it_is) {
            self.keys_read.fetch_add(1, Relaxed);
            visit(&item?.1)?;
        }
        Ok(())
    }

    fn check(&self) -> Result<(), SearchError> {
        self.state.instance.check_open()?;
        if self.cancel.is_some_and(Cancel::is_cancelled) {
            return Err(StorageError::Cancelled.into());
        }
        Ok(coffer_memory::check().map_err(StorageError::from)?)
    }

    fn share(&self, helpers: usize, task: &(dyn Fn() + Sync)) {
        if helpers == 0 || coffer_memory::is_scarce() {
            return task();
        }
        let account = coffer_memory::current();
        let help = || match &account {
            // Only the request's own thread waits for memory, so that it has one place in the budget's queue.
            Some((account, Mode::Limit)) => account.measure(Mode::Pace, task),
            Some((account, mode)) => account.measure(*mode, task),
            None => task(),
        };
        let pool = self.state.instance.scan_helpers();
        pool.run(&help, |add_helper| {
            (0..helpers.min(pool.count())).for_each(|_| add_helper());
            task();
        });
    }
}
