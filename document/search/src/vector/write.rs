//! Changes the vectors of one space, and their blocks of codes.
//!
//! Invariant: a vector up to [`Tail::blocks_end`] has its code in the first block whose key has its number or a higher one.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{Block, Space, Vector, partitions::change_partitions};
use crate::{
    KeyChanges, Number, Step, Store, Totals,
    codec::{read_varints, varints},
    definition::VectorField,
    error::Result,
    keys,
};

/// The vectors of a new block.
pub(super) const BLOCK_VECTORS: usize = 256;

/// A block with more is split, and one with fewer is merged with the next.
const BLOCK_LIMITS: RangeInclusive<usize> = BLOCK_VECTORS / 4..=2 * BLOCK_VECTORS;

/// The vectors behind the last block.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Tail {
    /// The vectors up to this number are in blocks.
    pub blocks_end: Number,
    pub count: u64,
}

impl Tail {
    pub fn read(store: &dyn Store, space: Space) -> Result<Self> {
        let [blocks_end, count] = read_varints(store.lend(&space.prefix(keys::TAILS))?.as_deref())?;
        Ok(Self { blocks_end, count })
    }
}

/// What a command does to the vectors of one space.
#[derive(Default)]
pub struct VectorChanges {
    /// `None` for one that is deleted.
    after: BTreeMap<Number, Option<Vec<u8>>>,
    /// The numbers of the changed vectors that are stored now.
    stored: Vec<Number>,
}

impl VectorChanges {
    pub fn remove(&mut self, number: Number) {
        self.stored.push(number);
        self.after.insert(number, None);
    }

    /// A vector that replaces another must follow its removal.
    pub fn put(&mut self, number: Number, vector: Vector) {
        self.after.insert(number, Some(vector.bytes));
    }
}

/// Applies `changes`. `totals` already count the command's changes.
pub fn change_vectors(
    store: &dyn Store,
    field: &VectorField,
    space: Space,
    (changes, totals): (VectorChanges, Totals),
    out: &mut KeyChanges,
) -> Result<()> {
    let before = Tail::read(store, space)?;
    let vectors = VectorsAfter { store, space, changed: &changes.after };
    change_partitions(&vectors, field, &changes.stored, totals, out)?;
    let mut writer = BlockWriter { vectors, field, blocks: BTreeMap::new() };
    let mut done = 0;
    while let Some((first, _)) =
        changes.after.range(done + 1..).next().filter(|(first, _)| **first <= before.blocks_end)
    {
        done = writer.change_block(*first, before.blocks_end)?;
    }
    let added = changes.after.range(before.blocks_end + 1..).filter(|(_, vector)| vector.is_some()).count();
    let removed = changes.stored.iter().filter(|number| **number > before.blocks_end).count();
    let mut tail = Tail { count: (before.count + added as u64).saturating_sub(removed as u64), ..before };
    if tail.count >= BLOCK_VECTORS as u64 {
        let vectors = vectors.range(before.blocks_end + 1..=Number::MAX - 1, usize::MAX)?;
        for block in vectors.as_chunks::<BLOCK_VECTORS>().0 {
            tail.blocks_end = block[BLOCK_VECTORS - 1].0;
            writer.blocks.insert(tail.blocks_end, Some(Block::pack(field, space, block)?));
        }
        tail.count = (vectors.len() % BLOCK_VECTORS) as u64;
    }
    if tail != before {
        out.push((space.prefix(keys::TAILS).to_vec(), Some(varints(&[tail.blocks_end, tail.count]))));
    }
    out.extend(writer.blocks.into_iter().map(|(end, block)| (space.key(keys::CODES, end), block)));
    out.extend(changes.after.into_iter().map(|(number, vector)| (space.key(keys::VECTORS, number), vector)));
    Ok(())
}

/// The vectors of one space as they are after a command.
#[derive(Clone, Copy)]
pub(super) struct VectorsAfter<'a> {
    pub store: &'a dyn Store,
    pub space: Space,
    /// `None` for a vector that the command deletes.
    pub changed: &'a BTreeMap<Number, Option<Vec<u8>>>,
}

impl VectorsAfter<'_> {
    pub fn get(&self, number: Number) -> Result<Option<Vec<u8>>> {
        let stored = || self.store.get(&self.space.key(keys::VECTORS, number));
        self.changed.get(&number).map_or_else(stored, |vector| Ok(vector.clone()))
    }

    /// The first `most` vectors with these numbers.
    pub fn range(&self, numbers: RangeInclusive<Number>, most: usize) -> Result<Vec<(Number, Vec<u8>)>> {
        let [start, end] =
            [*numbers.start(), numbers.end() + 1].map(|number| self.space.key(keys::VECTORS, number));
        let mut vectors = Vec::new();
        self.store.scan(&start..&end, true, &mut |key, vector| {
            let number = keys::number_of(key)?;
            vectors.extend((!self.changed.contains_key(&number)).then(|| (number, vector.to_vec())));
            Ok(if vectors.len() < most { Step::Next } else { Step::Stop })
        })?;
        let changed =
            self.changed.range(numbers).filter_map(|(number, vector)| Some((*number, vector.clone()?)));
        vectors.extend(changed.take(most));
        vectors.sort_by_key(|(number, _)| *number);
        vectors.truncate(most);
        Ok(vectors)
    }
}

struct BlockWriter<'a> {
    vectors: VectorsAfter<'a>,
    field: &'a VectorField,
    /// The changed blocks, by the numbers in their keys.
    blocks: BTreeMap<Number, Option<Vec<u8>>>,
}

impl BlockWriter<'_> {
    /// The stored block in which `number` belongs, with the number in its key.
    fn block_of(&self, number: Number) -> Result<Option<(Number, Vec<u8>)>> {
        let prefix = self.vectors.space.prefix(keys::CODES);
        let found =
            self.vectors.store.first(&keys::numbered(&prefix, number)..&keys::after_prefix(&prefix))?;
        found.map(|(key, block)| Ok((keys::number_of(&key)?, block))).transpose()
    }

    /// Applies the changes from `first` on that belong in the block of `first`. Returns the number up to which all changes are applied.
    fn change_block(&mut self, first: Number, blocks_end: Number) -> Result<Number> {
        let Some((end, stored)) = self.block_of(first)? else {
            // The last blocks have been emptied.
            return self.pack_again(first..=blocks_end).map(|()| blocks_end);
        };
        let block = Block::decode(&stored, self.field)?;
        let own = self.vectors.changed.range(first..=end);
        let changes = block.changes + own.clone().count();
        let mut codes = block.codes();
        codes.retain(|code| !self.vectors.changed.contains_key(&code.number));
        let count = codes.len() + own.clone().filter(|(_, vector)| vector.is_some()).count();
        if BLOCK_LIMITS.contains(&count) && 2 * changes <= count {
            for (number, vector) in own.filter_map(|(number, vector)| Some((*number, vector.as_ref()?))) {
                codes.push(block.code_of(self.field, self.vectors.space, number, vector)?);
            }
            codes.sort_by_key(|code| code.number);
            self.blocks.insert(end, Some(Block::encode(block.mean, &codes, changes)));
            return Ok(end);
        }
        self.blocks.insert(end, None);
        let next = if (1..*BLOCK_LIMITS.start()).contains(&count) { self.block_of(end + 1)? } else { None };
        let end = next.map_or(end, |(end, _)| end);
        self.pack_again(first.min(block.number(0))..=end).map(|()| end)
    }

    /// Makes blocks of about equal size, with new means, of the vectors with these numbers.
    fn pack_again(&mut self, numbers: RangeInclusive<Number>) -> Result<()> {
        let end = *numbers.end();
        let vectors = self.vectors.range(numbers, usize::MAX)?;
        self.blocks.insert(end, None);
        let size = vectors.len().div_ceil((vectors.len() / BLOCK_VECTORS).max(1)).max(1);
        let mut blocks = vectors.chunks(size).peekable();
        while let Some(block) = blocks.next() {
            let end = if blocks.peek().is_some() { block[size - 1].0 } else { end };
            self.blocks.insert(end, Some(Block::pack(self.field, self.vectors.space, block)?));
        }
        Ok(())
    }
}
