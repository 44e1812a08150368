//! Reads a posting list, and skips the blocks that no search needs.

use std::{collections::VecDeque, ops::Range};

use coffer_memory::SharedBytes;

use super::{Head, Postings, Skips};
use crate::{Number, Step, Store, error::Result, keys, listing::BlockFinder};

/// The position of a cursor after its last posting.
pub const END: Number = Number::MAX;

/// The most blocks that are read at once. Beginning a scan takes as long as reading about ten.
const MAX_BATCH: usize = 64;

/// A posting of a column with one number or one short string has about so many bytes.
const COLUMN_POSTING_BYTES: u64 = 12;

/// A position in a posting list.
pub struct Cursor<'s> {
    store: &'s dyn Store,
    /// The start of the keys of its blocks.
    prefix: Vec<u8>,
    /// The number of documents in the list.
    pub length: u64,
    blocks_end: Number,
    /// The postings of the head, until they are reached.
    head: Option<SharedBytes>,
    /// Looks up the blocks of a column. Without a finder, the cursor scans the blocks in batches.
    finder: Option<BlockFinder<'s>>,
    /// The rest of the last batch of blocks, each with the number in its key.
    ahead: VecDeque<(Number, SharedBytes)>,
    batch: usize,
    block: SharedBytes,
    block_end: Number,
    skips: Skips,
    /// Where the payload of the current posting is in the block. The next posting follows it.
    payload: Range<usize>,
    number: Number,
}

impl<'s> Cursor<'s> {
    /// Before the first posting of a list; `None` if the list is empty.
    pub fn open(store: &'s dyn Store, list: &[u8]) -> Result<Option<Self>> {
        let Some(head) = store.get(&keys::key(keys::HEADS, list))? else { return Ok(None) };
        Ok(Some(Self::of_head(store, list, Head::decode(&head)?)))
    }

    /// As [`Cursor::open`], for a column. Many searches read the same column, so its head and its blocks come from the store's cache.
    pub fn open_column(store: &'s dyn Store, list: &[u8]) -> Result<Option<Self>> {
        let Some(head) = store.lend(&keys::key(keys::HEADS, list))? else { return Ok(None) };
        let cursor = Self::of_head(store, list, Head::decode(&head)?);
        let bytes = cursor.length.saturating_mul(COLUMN_POSTING_BYTES);
        Ok(Some(Self { finder: BlockFinder::new(store, &cursor.prefix, cursor.blocks_end, bytes), ..cursor }))
    }

    /// Before the first posting of the list with this `head`.
    pub(super) fn of_head(store: &'s dyn Store, list: &[u8], head: Head<'_>) -> Self {
        Self {
            store,
            prefix: keys::blocks_of(list),
            length: head.length,
            blocks_end: head.blocks_end,
            head: Some(head.postings.into()),
            finder: None,
            ahead: VecDeque::new(),
            batch: 8,
            block: SharedBytes::default(),
            block_end: 0,
            skips: Skips::default(),
            payload: 0..0,
            number: 0,
        }
    }

    /// Moves to the first posting from `target` on, unless it is there or beyond. Returns its number, or [`END`].
    #[inline]
    pub fn advance(&mut self, target: Number) -> Result<Number> {
        while self.number < target {
            let block = &self.block[..];
            if target > self.block_end || self.payload.end == block.len() {
                self.next_block(target)?;
                continue;
            }
            let skip = self.skips.last_before(block, target).filter(|(number, _)| *number > self.number);
            let (number, start) = skip.unwrap_or((self.number, self.payload.end));
            let mut postings = Postings { rest: &block[start..], number };
            let length = loop {
                let (number, payload) = postings.read()?;
                if number >= target || postings.rest.is_empty() {
                    break payload.len();
                }
            };
            let end = block.len() - postings.rest.len();
            self.payload = end - length..end;
            self.number = postings.number;
        }
        Ok(self.number)
    }

    /// The payload of the posting with this `number`, if the list has one. The numbers of successive calls must not descend.
    #[inline(always)]
    pub fn payload_of(&mut self, number: Number) -> Result<Option<&[u8]>> {
        // The skips of a column usually lead to the posting. The cursor can then stay behind, because it has the right block.
        if let Some((found, payload)) = self.skips.find(&self.block, number) {
            return Ok((found == number).then(|| &self.block[payload]));
        }
        Ok((self.advance(number)? == number).then(|| self.payload()))
    }

    /// Of the current posting.
    #[inline]
    pub fn payload(&self) -> &[u8] {
        &self.block[self.payload.clone()]
    }

    /// Moves before the first posting of the next block that can have `target`.
    #[cold]
    fn next_block(&mut self, target: Number) -> Result<()> {
        let target = target.max(self.block_end.saturating_add(1));
        let block = match &mut self.finder {
            Some(finder) => finder.block_from(target)?,
            None => self.scanned_block_from(target)?,
        };
        self.payload = 0..0;
        match block.or_else(|| self.head.take().map(|head| (END, head))) {
            Some((end, block)) => {
                self.number = 0;
                self.block_end = end;
                self.skips = Skips::of_block(&block)?;
                self.payload = self.skips.postings_start()..self.skips.postings_start();
                self.block = block;
            }
            None => self.number = END,
        }
        Ok(())
    }

    /// The first block that can have `target`, with the number in its key. Scans another batch if the last one ends before `target`.
    fn scanned_block_from(&mut self, target: Number) -> Result<Option<(Number, SharedBytes)>> {
        let passed = self.ahead.partition_point(|(end, _)| *end < target);
        self.ahead.drain(..passed);
        if self.ahead.is_empty() && target <= self.blocks_end {
            let range = keys::numbered(&self.prefix, target)..keys::after_prefix(&self.prefix);
            self.store.scan(&range.start..&range.end, false, &mut |key, block| {
                self.ahead.push_back((keys::number_of(key)?, block.into()));
                Ok(if self.ahead.len() < self.batch { Step::Next } else { Step::Stop })
            })?;
            self.batch = MAX_BATCH.min(2 * self.batch);
        }
        Ok(self.ahead.pop_front())
    }
}
