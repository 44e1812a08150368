//! Posting lists: the documents that have a term, in the order of their numbers.
//!
//! A list has a head, with its length and its newest postings, and blocks with the older ones. A new document therefore rewrites
//! one short value for each of its terms. The heads are also the dictionary of terms.
//!
//! ```text
//! head       length, the highest number that belongs in a block, postings
//! block      in a column, a table of skips; postings
//! posting    its distance from the number before it, the length of its payload, the payload
//! ```
//!
//! Invariant: a posting that is not in the head is in the first block whose key has its number or a higher one.

mod cursor;
mod merge;
mod skips;
mod write;

use std::ops::Range;

use self::skips::Skips;
pub use self::{
    cursor::{Cursor, END},
    merge::Merge,
    write::{PostingChange, change_list},
};
use crate::{
    Number, Step, Store,
    codec::{read_bytes, read_varint},
    error::Result,
    keys,
};

/// The head of a list.
#[derive(Clone, Copy, Default)]
pub struct Head<'a> {
    /// The number of documents in the whole list.
    pub length: u64,
    /// The postings up to this number are in blocks.
    pub blocks_end: Number,
    pub postings: &'a [u8],
}

impl<'a> Head<'a> {
    pub fn decode(mut bytes: &'a [u8]) -> Result<Self> {
        Ok(Self { length: read_varint(&mut bytes)?, blocks_end: read_varint(&mut bytes)?, postings: bytes })
    }

    /// Passes each posting of its `list` to `take`.
    pub fn each_posting(
        &self,
        store: &dyn Store,
        list: &[u8],
        take: &mut dyn FnMut(Number, &[u8]),
    ) -> Result<()> {
        let mut read = |bytes: &[u8]| {
            Postings::new(bytes)?
                .try_for_each(|posting| posting.map(|(number, payload)| take(number, payload)))
        };
        if self.blocks_end > 0 {
            let blocks = keys::blocks_of(list);
            store.scan(&blocks..&keys::after_prefix(&blocks), false, &mut |_, block| {
                read(block).map(|()| Step::Next)
            })?;
        }
        read(self.postings)
    }
}

/// Decodes the postings of a head or a block.
pub struct Postings<'a> {
    rest: &'a [u8],
    number: Number,
}

impl<'a> Postings<'a> {
    pub fn new(bytes: &'a [u8]) -> Result<Self> {
        Ok(Self { rest: &bytes[Skips::of_block(bytes)?.postings_start()..], number: 0 })
    }

    #[inline]
    fn read(&mut self) -> Result<(Number, &'a [u8])> {
        self.number = self.number.saturating_add(read_varint(&mut self.rest)?);
        let length = read_varint(&mut self.rest)?;
        Ok((self.number, read_bytes(&mut self.rest, length as usize)?))
    }
}

impl<'a> Iterator for Postings<'a> {
    type Item = Result<(Number, &'a [u8])>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        (!self.rest.is_empty()).then(|| self.read())
    }
}

/// Collects the documents that have one of several terms.
pub struct Union<'s> {
    store: &'s dyn Store,
    numbers: Vec<Number>,
}

impl<'s> Union<'s> {
    pub fn new(store: &'s dyn Store) -> Self {
        Self { store, numbers: Vec::new() }
    }

    pub fn add(&mut self, number: Number) {
        self.numbers.push(number);
    }

    /// Adds the list with this key and this value of its head.
    pub fn add_head(&mut self, key: &[u8], head: &[u8]) -> Result<()> {
        Head::decode(head)?.each_posting(self.store, &key[1..], &mut |number, _| self.numbers.push(number))
    }

    /// Adds the lists of `terms` in `field`, as long as the `budget` of lists lasts. Returns whether it has added all.
    pub fn add_range(&mut self, field: &[u8], terms: &Range<Vec<u8>>, budget: &mut usize) -> Result<bool> {
        let [start, end] =
            [&terms.start, &terms.end].map(|term| keys::key(keys::HEADS, &keys::list(field, term)));
        let store = self.store;
        if end.strip_suffix(&[0]) == Some(&start) {
            store.check()?;
            return store.get(&start)?.map_or(Ok(()), |head| self.add_head(&start, &head)).map(|()| true);
        }
        let mut is_complete = true;
        if start < end {
            store.scan(&start..&end, false, &mut |key, head| {
                is_complete = *budget > 0;
                *budget = budget.saturating_sub(1);
                if is_complete { self.add_head(key, head).map(|()| Step::Next) } else { Ok(Step::Stop) }
            })?;
        }
        Ok(is_complete)
    }

    /// Ascending.
    pub fn finish(mut self) -> Vec<Number> {
        self.numbers.sort();
        self.numbers.dedup();
        self.numbers
    }
}

/// Whether a document has several values at `path`. If none has, two bounds on the path are one range of terms.
pub fn has_several_values(store: &dyn Store, path: &str) -> Result<bool> {
    Ok(store.get(&keys::key(keys::HEADS, &keys::field(keys::ROOT, path, keys::Role::Several, "")))?.is_some())
}
