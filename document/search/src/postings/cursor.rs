//! Reads a posting list, and skips the blocks that no search needs.

use std::{collections::VecDeque, ops::Range};

use super::{Head, Postings, Skips};
use crate::{Number, Step, Store, error::Result, keys};

/// The position of a cursor after its last posting.
pub const END: Number = Number::MAX;

/// The most blocks that are read at once. Beginning a scan takes as long as reading about ten.
const MAX_BATCH: usize = 64;

/// A position in a posting list.
pub struct Cursor<'s> {
    store: &'s dyn Store,
    /// The start of the keys of its blocks.
    prefix: Vec<u8>,
    /// The number of documents in the list.
    pub length: u64,
    blocks_end: Number,
    /// The postings of the head, until they are reached.
    head: Option<Vec<u8>>,
    /// The next blocks, each with the number in its key.
    ahead: VecDeque<(Number, Vec<u8>)>,
    batch: usize,
    block: Vec<u8>,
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

    /// Before the first posting of the list with this `head`.
    pub(super) fn of_head(store: &'s dyn Store, list: &[u8], head: Head<'_>) -> Self {
        Self {
            store,
            prefix: keys::blocks_of(list),
            length: head.length,
            blocks_end: head.blocks_end,
            head: Some(head.postings.to_vec()),
            ahead: VecDeque::new(),
            batch: 8,
            block: Vec::new(),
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
            if target > self.block_end || self.payload.end == self.block.len() {
                self.next_block(target)?;
                continue;
            }
            let skip = self.skips.pass(&self.block, target).filter(|(number, _)| *number > self.number);
            let (number, start) = skip.unwrap_or((self.number, self.payload.end));
            let mut postings = Postings { rest: &self.block[start..], number };
            let length = loop {
                let (number, payload) = postings.read()?;
                if number >= target || postings.rest.is_empty() {
                    break payload.len();
                }
            };
            let end = self.block.len() - postings.rest.len();
            self.payload = end - length..end;
            self.number = postings.number;
        }
        Ok(self.number)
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
        let passed = self.ahead.partition_point(|(end, _)| *end < target);
        self.ahead.drain(..passed);
        if self.ahead.is_empty() && target <= self.blocks_end {
            let range = keys::numbered(&self.prefix, target)..keys::after_prefix(&self.prefix);
            self.store.scan(&range.start..&range.end, false, &mut |key, block| {
                self.ahead.push_back((keys::number_of(key)?, block.to_vec()));
                Ok(if self.ahead.len() < self.batch { Step::Next } else { Step::Stop })
            })?;
            self.batch = MAX_BATCH.min(2 * self.batch);
        }
        self.payload = 0..0;
        match self.ahead.pop_front().or_else(|| self.head.take().map(|head| (END, head))) {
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
}
