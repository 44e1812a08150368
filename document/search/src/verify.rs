//! Compares an index with its documents, in constant memory.
//!
//! Blocks depend on the history of an index, so it can't be compared key by key. Instead, what the documents give and what the index has
//! are each summed as hashes.

use std::hash::{BuildHasher, Hash};

use ahash::RandomState;

use crate::{
    Definition, Number, Step, Store, Totals,
    codec::read_varints,
    counters::FieldTotals,
    entries::{Entries, Posting, number_in_list},
    error::{Result, SearchError},
    keys,
    postings::Head,
    vector::{Block, PartitionVerifier, Space, Tail},
};

/// Compares an index with its documents.
pub struct Verifier<'a> {
    store: &'a dyn Store,
    definition: &'a Definition,
    hasher: RandomState,
    /// For each kind of key, the hashes of what the documents give, minus those of what the index has.
    balances: [u64; 256],
    expected: Totals,
}

impl<'a> Verifier<'a> {
    /// Begins without documents.
    pub fn new(store: &'a dyn Store, definition: &'a Definition) -> Self {
        Self {
            store,
            definition,
            hasher: RandomState::new(),
            balances: [0; 256],
            expected: Totals::default(),
        }
    }

    fn count(&mut self, kind: u8, entry: impl Hash, times: i64) {
        let balance = &mut self.balances[usize::from(kind)];
        *balance = balance
            .wrapping_add(BuildHasher::hash_one(&self.hasher, entry).wrapping_mul(times.cast_unsigned()));
    }

    /// Notes a document that the index must have.
    ///
    /// # Errors
    /// `Damaged` if it lacks the document; the store fails.
    pub fn add_document(&mut self, record_key: &[u8], document: &[u8]) -> Result<()> {
        let stored = self.store.get(&keys::key(keys::NUMBERS, record_key))?;
        let [number] = read_varints(Some(&stored.ok_or(SearchError::Damaged("a document is missing"))?))?;
        let entries = Entries::of(self.definition, document, &|| self.store.check())?;
        self.expected.documents += 1;
        self.expected.unfit += u64::from(entries.is_unfit);
        self.expected.last_number = self.expected.last_number.max(number);
        self.count(keys::NUMBERS, (), 1);
        self.count(keys::RECORD_KEYS, (number, record_key), 1);
        for Posting { list, ordinal, payload } in &entries.postings {
            self.count(keys::HEADS, (&list[..], number_in_list(number, *ordinal), &payload[..]), 1);
        }
        for (field, length) in &entries.lengths {
            self.count_field(field, FieldTotals { documents: 1, words: (*length).into() }, 1);
        }
        for (place, vector) in &entries.vectors {
            let key = Space::of(*place, vector).key(keys::VECTORS, number);
            self.count(keys::VECTORS, (&key[..], &vector.bytes[..]), 1);
        }
        Ok(())
    }

    fn count_field(&mut self, field: &[u8], totals: FieldTotals, sign: i64) {
        self.count(keys::FIELDS, (field, "documents"), sign.wrapping_mul(totals.documents.cast_signed()));
        self.count(keys::FIELDS, (field, "words"), sign.wrapping_mul(totals.words.cast_signed()));
    }

    /// Reads the whole index, after all documents.
    ///
    /// # Errors
    /// `Damaged` with the first difference; the store fails.
    pub fn finish(mut self) -> Result<()> {
        let store = self.store;
        store.scan(&[0][..]..&[u8::MAX][..], true, &mut |key, value| {
            self.take_key(key, value).map(|()| Step::Next)
        })?;
        let totals = Totals::read(store)?;
        let Totals { documents, unfit, last_number } = self.expected;
        let problems = [
            (keys::NUMBERS, "it has deleted documents"),
            (keys::RECORD_KEYS, "its numbers name other documents"),
            (keys::HEADS, "its terms differ from those of the documents"),
            (keys::FIELDS, "its counts of words are wrong"),
            (keys::VECTORS, "its vectors differ from those of the documents"),
            (keys::CODES, "its blocks have other vectors than it has"),
            (keys::TAILS, "its count of the newest vectors is wrong"),
            (keys::HOMES, "its partitions have other vectors than it has placed"),
            (keys::PARTITIONS, "a vector is in another partition than it notes"),
            (keys::CENTRES, "its centres are not those of its partitions"),
            (keys::PLACEMENTS, "its count of partitions is wrong"),
        ];
        match problems.into_iter().find(|(kind, _)| self.balances[usize::from(*kind)] != 0) {
            Some((_, problem)) => Err(SearchError::Damaged(problem)),
            None if (totals.documents, totals.unfit) != (documents, unfit)
                || totals.last_number < last_number =>
            {
                Err(SearchError::Damaged("its count of documents is wrong"))
            }
            None => Ok(()),
        }
    }

    fn take_key(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let store = self.store;
        match key[0] {
            keys::NUMBERS => self.count(keys::NUMBERS, (), -1),
            keys::RECORD_KEYS => self.count(keys::RECORD_KEYS, (keys::number_of(key)?, value), -1),
            keys::FIELDS => self.count_field(&key[1..], FieldTotals::decode(Some(value))?, -1),
            keys::HEADS => {
                let head = Head::decode(value)?;
                let mut length = 0;
                head.each_posting(store, &key[1..], &mut |number, payload| {
                    length += 1;
                    self.count(keys::HEADS, (&key[1..], number, payload), -1);
                })?;
                if length != head.length {
                    return Err(SearchError::Damaged("its count of a term's documents is wrong"));
                }
            }
            keys::VECTORS => {
                self.count(keys::VECTORS, (key, value), -1);
                self.take_key_of_partitions(key, value)?;
                let space = Space::of_key(key)?;
                match keys::number_of(key)? <= Tail::read(store, space)?.blocks_end {
                    true => self.count(keys::CODES, key, 1),
                    false => self.count(keys::TAILS, space.prefix(keys::TAILS), 1),
                }
            }
            keys::TAILS => {
                let space = Space::of_key(key)?;
                self.count(
                    keys::TAILS,
                    space.prefix(keys::TAILS),
                    Tail::read(store, space)?.count.cast_signed().wrapping_neg(),
                );
            }
            keys::CODES => self.take_codes(Space::of_key(key)?, keys::number_of(key)?, value)?,
            keys::PLACEMENTS | keys::PARTITIONS | keys::PATCHES | keys::CENTRES | keys::HOMES => {
                self.take_key_of_partitions(key, value)?;
            }
            // The totals are compared at the end, and the blocks of a list with its head.
            keys::BLOCKS => {}
            _ if key == keys::TOTALS => {}
            _ => return Err(SearchError::Damaged("it has an unknown key")),
        }
        Ok(())
    }

    fn take_key_of_partitions(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let Self { store, definition, .. } = *self;
        PartitionVerifier::new(store, definition, key, &mut |kind, statement, times| {
            self.count(kind, statement, times)
        })?
        .take_key(key, value)
    }

    fn take_codes(&mut self, space: Space, end: Number, block: &[u8]) -> Result<()> {
        let field = space.field(self.definition)?;
        let block = Block::decode(block, field)?;
        for code in block.codes() {
            let key = space.key(keys::VECTORS, code.number);
            self.count(keys::CODES, &key[..], -1);
            let expected = self
                .store
                .get(&key)?
                .map(|vector| block.code_of(field, space, code.number, &vector))
                .transpose()?;
            if code.number > end || expected != Some(code) {
                return Err(SearchError::Damaged("a code differs from its vector"));
            }
        }
        Ok(())
    }
}
