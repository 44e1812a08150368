//! Finds the blocks of a column, or of codes, without a scan.
//!
//! The key of a block ends with the highest number that belongs in the block, which a reader can't guess. A scan finds that key, but
//! each step of a scan takes several times as long as a lookup in the store's cache. So the store also caches *listings* of these
//! keys. A listing covers the 65,536 numbers whose keys differ only in their last two bytes. Listings are never stored on the disk.

use coffer_memory::SharedBytes;

use crate::{
    Number, Step, Store,
    error::{Result, SearchError},
    keys,
};

/// The last bytes of a key, which are the key's entry in its listing.
type Entry = [u8; 2];

/// How many numbers one listing covers.
const LISTED_NUMBERS: Number = 1 << 16;

/// Longer lists would crowd the cache, and a scan is quicker than lookups that miss the cache.
const MAX_LISTED_BYTES: u64 = 16 << 20;

/// If a list has fewer bytes for each listing, too many of its listings are empty.
const MIN_BYTES_PER_LISTING: u64 = 1 << 10;

/// The keys that have one prefix and two more bytes. A listing is encoded as those bytes of each key, in order.
pub struct Listing<'a>(&'a [Entry]);

impl<'a> Listing<'a> {
    /// Decodes a listing.
    pub fn new(encoded: &'a [u8]) -> Self {
        Self(encoded.as_chunks().0)
    }

    /// Reads the encoded listing of the keys with this `prefix`.
    ///
    /// # Errors
    /// The store fails.
    pub fn scan(store: &dyn Store, prefix: &[u8]) -> Result<SharedBytes> {
        let mut encoded = Vec::new();
        store.scan(prefix..&keys::after_prefix(prefix), false, &mut |key, _| {
            encoded.extend(Self::entry_of(key));
            Ok(Step::Next)
        })?;
        Ok(encoded[..].into())
    }

    /// Whether searches may ask for a listing that covers this key of an index.
    pub fn covers(key: &[u8]) -> bool {
        key.first().is_some_and(|kind| [keys::BLOCKS, keys::CODES].contains(kind))
    }

    /// The prefix of the listing that covers `key`. No key of an index equals such a prefix.
    pub fn prefix_of(key: &[u8]) -> &[u8] {
        &key[..key.len().saturating_sub(size_of::<Entry>())]
    }

    /// The bytes that stand for `key` in its listing.
    pub fn entry_of(key: &[u8]) -> Entry {
        key.last_chunk().copied().unwrap_or_default()
    }

    /// Whether the listing has `key`, which must have the listing's prefix.
    pub fn has(&self, key: &[u8]) -> bool {
        self.first_from(Self::entry_of(key)) == Some(Self::entry_of(key))
    }

    fn first_from(&self, start: Entry) -> Option<Entry> {
        let start = u16::from_be_bytes(start);
        self.0.get(self.0.partition_point(|entry| u16::from_be_bytes(*entry) < start)).copied()
    }
}

/// Looks up the blocks of one column, or of one space's codes, through their listings.
pub(crate) struct BlockFinder<'s> {
    store: &'s dyn Store,
    /// The key of a block. Only the number at the end changes.
    key: Vec<u8>,
    /// No block has a higher number in its key.
    blocks_end: Number,
    /// The listing that was read last, with the first number that the listing covers.
    listing: Option<(Number, SharedBytes)>,
}

impl<'s> BlockFinder<'s> {
    /// A finder of the blocks whose keys begin with `prefix`, and which have about so many `bytes` together. Returns `None` if a scan
    /// suits those blocks better.
    pub fn new(store: &'s dyn Store, prefix: &[u8], blocks_end: Number, bytes: u64) -> Option<Self> {
        let min_bytes = blocks_end / LISTED_NUMBERS * MIN_BYTES_PER_LISTING;
        (min_bytes..=MAX_LISTED_BYTES).contains(&bytes).then(|| Self {
            store,
            key: keys::numbered(prefix, 0),
            blocks_end,
            listing: None,
        })
    }

    /// The first block whose key has `number` or a higher one, with the number in that key.
    pub fn block_from(&mut self, mut number: Number) -> Result<Option<(Number, SharedBytes)>> {
        while number <= self.blocks_end {
            self.store.check()?;
            self.set_key(number);
            let first_listed = number - number % LISTED_NUMBERS;
            let listing = match &self.listing {
                Some((first, listing)) if *first == first_listed => listing,
                _ => &self.listing.insert((first_listed, self.store.list(Listing::prefix_of(&self.key))?)).1,
            };
            if let Some(entry) = Listing::new(listing).first_from(Listing::entry_of(&self.key)) {
                let block_end = first_listed + Number::from(u16::from_be_bytes(entry));
                self.set_key(block_end);
                let block = self.store.lend(&self.key)?.ok_or(SearchError::Damaged("a block is missing"))?;
                return Ok(Some((block_end, block)));
            }
            number = first_listed + LISTED_NUMBERS;
        }
        Ok(None)
    }

    fn set_key(&mut self, number: Number) {
        self.key.truncate(self.key.len() - size_of::<Number>());
        self.key.extend(number.to_be_bytes());
    }
}
