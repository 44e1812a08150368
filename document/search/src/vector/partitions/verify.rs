//! Checks the invariants of partitions, one key at a time.

use super::{
    super::{Space, block::Block, rotation::padded},
    Id, Placement, ROOT,
    centres::Row,
    copies_of,
    patch::Patch,
    vector_of,
    write::MISSING_PARTITION,
};
use crate::{
    Definition, Number, Store,
    codec::read_varints,
    definition::VectorField,
    error::{Result, SearchError},
    keys,
};

/// Gets a kind of key, a statement about keys of that kind, and a count: 1 if a key demands the statement, or -1 if a key fulfils the
/// statement.
pub type Count<'c> = &'c mut dyn FnMut(u8, ([u8; 3], [u64; 2]), i64);

/// Checks the partitions of one space. The partitions are intact if the counts of every statement add up to zero.
pub struct PartitionVerifier<'a> {
    store: &'a dyn Store,
    field: &'a VectorField,
    space: Space,
    count: Count<'a>,
}

impl<'a> PartitionVerifier<'a> {
    /// For the space of `key`.
    pub fn new(
        store: &'a dyn Store,
        definition: &'a Definition,
        key: &[u8],
        count: Count<'a>,
    ) -> Result<Self> {
        let space = Space::of_key(key)?;
        Ok(Self { store, field: space.field(definition)?, space, count })
    }

    fn count(&mut self, kind: u8, statement: [u64; 2], times: i64) {
        (self.count)(kind, (self.space.prefix(kind), statement), times);
    }

    /// Takes a vector, or a key of the partitions.
    pub fn take_key(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let placement = Placement::read(self.store, self.space)?;
        if key[0] == keys::PLACEMENTS {
            self.count(keys::CENTRES, [ROOT, 0], 1);
            self.count(keys::PLACEMENTS, [0, 0], placement.unwrap_or_default().partitions.cast_signed());
            return Ok(());
        }
        let number = keys::number_of(key)?;
        match key[0] {
            keys::VECTORS if number <= placement.unwrap_or_default().placed_end => self.take_placed(number),
            keys::HOMES => {
                self.count(keys::HOMES, [number, 0], -1);
                self.count(keys::PARTITIONS, [number, read_varints::<1>(Some(value))?[0]], 1);
                Ok(())
            }
            keys::CENTRES => self.take_table(number, value),
            keys::PARTITIONS => self.take_partition(number, value),
            keys::PATCHES => {
                self.store.get(&self.space.key(keys::PARTITIONS, number))?.map(drop).ok_or(MISSING_PARTITION)
            }
            _ => Ok(()),
        }
    }

    fn take_placed(&mut self, number: Number) -> Result<()> {
        let [home, second] = copies_of(number).map(|copy| {
            self.count(keys::HOMES, [copy, 0], 1);
            self.store.get(&self.space.key(keys::HOMES, copy))
        });
        match home? == second? {
            true => Err(SearchError::Damaged("a vector is not in two partitions")),
            false => Ok(()),
        }
    }

    /// The second number of a statement about a centre is 0 for a table, and 1 for a partition.
    fn take_table(&mut self, id: Id, table: &[u8]) -> Result<()> {
        self.count(keys::CENTRES, [id, 0], -1);
        for row in Row::all(table, padded(self.field.dimensions))? {
            self.count(keys::CENTRES, [row.id, u64::from(id != ROOT)], 1);
        }
        Ok(())
    }

    fn take_partition(&mut self, id: Id, block: &[u8]) -> Result<()> {
        self.count(keys::CENTRES, [id, 1], -1);
        self.count(keys::PLACEMENTS, [0, 0], -1);
        let block = Block::decode(block, self.field)?;
        let patch = self.store.get(&self.space.key(keys::PATCHES, id))?.unwrap_or_default();
        let patch = Patch::decode(&patch, &block)?;
        let kept = block.codes().into_iter().filter(|code| !patch.removes(code.number));
        for code in kept.chain(patch.added.codes()) {
            self.count(keys::PARTITIONS, [code.number, id], -1);
            let vector = self.store.get(&self.space.key(keys::VECTORS, vector_of(code.number)))?;
            let expected = vector.map(|vector| block.code_of(self.field, self.space, code.number, &vector));
            if expected.transpose()? != Some(code) {
                return Err(SearchError::Damaged("a code in a partition differs from its vector"));
            }
        }
        Ok(())
    }
}
