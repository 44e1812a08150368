//! Keeps the partitions of one space in step with its vectors.

use std::collections::BTreeMap;

use coffer_keyring::planted;

use super::{
    super::{
        Space,
        block::{Block, Code},
        kernels::Encoded,
        rotation::rotated,
        write::VectorsAfter,
    },
    Id, Placement, Sizes,
    bisection::bisect,
    copies_of,
    directory::Directory,
    is_at_home,
    patch::Patch,
    position_of, vector_of,
};
use crate::{
    KeyChanges, Number, Totals,
    codec::{read_varints, varints},
    definition::VectorField,
    error::{Result, SearchError},
    keys,
};

/// While older vectors wait to be placed, a command places one older vector for each vector that the command writes, up to this number.
const MAX_CAUGHT_UP: usize = 1024;

pub const MISSING_PARTITION: SearchError = SearchError::Damaged("a partition is missing");

/// Applies the changes of `vectors` to their partitions. `removed` has the numbers of the changed vectors that were stored before, and
/// `totals` already count the command's changes.
pub fn change_partitions(
    vectors: &VectorsAfter<'_>,
    field: &VectorField,
    removed: &[Number],
    totals: Totals,
    out: &mut KeyChanges,
) -> Result<()> {
    let Some(sizes) = field.partition_sizes else { return Ok(()) };
    let VectorsAfter { store, space, changed } = *vectors;
    let stored = Placement::read(store, space)?;
    let is_large = totals.documents >= sizes.min_documents;
    if stored.is_none() && !is_large {
        return Ok(());
    }
    let mut writer = Writer {
        vectors,
        field,
        space,
        sizes,
        placement: stored.unwrap_or_default(),
        directory: Directory::new(store, field, space, sizes),
        partitions: BTreeMap::new(),
        written: BTreeMap::new(),
    };
    let placed_end = writer.placement.placed_end;
    for number in removed.iter().filter(|number| **number <= placed_end) {
        writer.remove(*number)?;
    }
    for (number, vector) in changed.range(..=placed_end) {
        vector.as_ref().map_or(Ok(()), |vector| writer.place(*number, vector))?;
    }
    let written = changed.values().flatten().count();
    if written > 0 && totals.last_number - placed_end >= sizes.batch as u64 {
        writer.place_next(sizes.batch.max(written + written.min(MAX_CAUGHT_UP)))?;
    }
    if !planted!(SearchNeverMerges) {
        writer.dissolve_small()?;
    }
    writer.finish(stored.is_some(), out)
}

struct Writer<'a> {
    vectors: &'a VectorsAfter<'a>,
    field: &'a VectorField,
    space: Space,
    sizes: Sizes,
    placement: Placement,
    directory: Directory<'a>,
    /// The partitions that the command has changed.
    partitions: BTreeMap<Id, Partition>,
    /// The blocks and the keys of the kind [`keys::HOMES`] that the command has written, and the deleted patches.
    written: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

/// A changed partition, without its block. A large command changes too many partitions to keep their blocks in memory.
struct Partition {
    mean: Vec<Encoded>,
    /// The number of codes, after the patch.
    count: usize,
    removed: Vec<Number>,
    added: Vec<Code>,
}

impl Writer<'_> {
    fn get(&self, kind: u8, number: u64) -> Result<Option<Vec<u8>>> {
        let key = self.space.key(kind, number);
        self.written.get(&key).map_or_else(|| self.vectors.store.get(&key), |value| Ok(value.clone()))
    }

    fn set(&mut self, kind: u8, number: u64, value: Option<Vec<u8>>) {
        self.written.insert(self.space.key(kind, number), value);
    }

    fn partition(&mut self, id: Id) -> Result<&mut Partition> {
        if !self.partitions.contains_key(&id) {
            self.partitions.insert(id, self.read_partition(id)?);
        }
        self.partitions.get_mut(&id).ok_or(MISSING_PARTITION)
    }

    fn read_partition(&self, id: Id) -> Result<Partition> {
        let block = self.get(keys::PARTITIONS, id)?.ok_or(MISSING_PARTITION)?;
        let block = Block::decode(&block, self.field)?;
        let patch = self.get(keys::PATCHES, id)?.unwrap_or_default();
        let patch = Patch::decode(&patch, &block)?;
        let removed = patch.removed();
        let added = patch.added.codes();
        let count = (block.count() + added.len()).saturating_sub(removed.len());
        Ok(Partition { mean: block.mean.to_vec(), count, removed, added })
    }

    /// Deletes a partition's block and its patch, and returns the partition's codes in the order of their numbers, with their mean.
    fn take(&mut self, id: Id) -> Result<(Vec<Code>, Vec<Encoded>)> {
        let Partition { mean, removed, added, .. } =
            self.partitions.remove(&id).map_or_else(|| self.read_partition(id), Ok)?;
        let block = self.get(keys::PARTITIONS, id)?.ok_or(MISSING_PARTITION)?;
        let mut codes = Block::decode(&block, self.field)?.codes();
        codes.retain(|code| !removed.contains(&code.number));
        codes.extend(added);
        codes.sort_by_key(|code| code.number);
        self.set(keys::PARTITIONS, id, None);
        self.set(keys::PATCHES, id, None);
        Ok((codes, mean))
    }

    fn rotated(&self, vector: &[u8]) -> Result<Vec<f32>> {
        self.field.prepared(self.space.element, vector).map(rotated)
    }

    fn vector(&self, number: Number) -> Result<Vec<u8>> {
        self.vectors.get(number)?.ok_or(SearchError::Damaged("a partition has a deleted vector"))
    }

    /// Takes both codes of a vector out of their partitions.
    fn remove(&mut self, number: Number) -> Result<()> {
        let copies = copies_of(number);
        let count = if planted!(SearchKeepsOldCopy) { 1 } else { copies.len() };
        copies[..count].iter().try_for_each(|copy| self.remove_copy(*copy))
    }

    fn remove_copy(&mut self, copy: Number) -> Result<()> {
        // An index that has lost a vector must not block the writes of its document. A validation reports the loss.
        let Some(home) = self.get(keys::HOMES, copy)? else { return Ok(()) };
        self.set(keys::HOMES, copy, None);
        let [id] = read_varints(Some(&home))?;
        let partition = self.partition(id)?;
        partition.count = partition.count.saturating_sub(1);
        match partition.added.iter().position(|code| code.number == copy) {
            Some(place) => drop(partition.added.remove(place)),
            None => partition.removed.push(copy),
        }
        Ok(())
    }

    /// Places up to `count` vectors after the placed ones.
    fn place_next(&mut self, count: usize) -> Result<()> {
        let mut next = self.vectors.range(self.placement.placed_end + 1..=Number::MAX - 1, count)?;
        let Some((last, _)) = next.last() else { return Ok(()) };
        let last = *last;
        if self.placement.partitions == 0 {
            if next.len() < self.sizes.min_codes {
                return Ok(());
            }
            let later = next.split_off(next.len().min(self.sizes.max_codes));
            self.begin(&std::mem::replace(&mut next, later))?;
        }
        self.placement.placed_end = last;
        next.iter().try_for_each(|(number, vector)| self.place(*number, vector))
    }

    /// Makes the first two partitions, each with all of `vectors`.
    fn begin(&mut self, vectors: &[(Number, Vec<u8>)]) -> Result<()> {
        let points = vectors.iter().map(|(_, vector)| self.rotated(vector)).collect::<Result<Vec<_>>>()?;
        points.iter().for_each(|point| self.placement.note_length(point));
        let halves = bisect(&self.positions(&points), |_| true);
        let centres = halves.map(|half| {
            let id = self.placement.new_id();
            let copy = |place: usize| {
                copies_of(vectors[place].0)[usize::from(half.places.binary_search(&place).is_err())]
            };
            let copies = Vec::from_iter((0..points.len()).map(copy));
            copies.iter().for_each(|copy| self.set(keys::HOMES, *copy, Some(varints(&[id]))));
            self.set(keys::PARTITIONS, id, Some(Block::pack_rotated(self.field, &copies, &points)));
            (id, position_of(self.field, half.centre))
        });
        self.placement.partitions = 2;
        self.directory.begin(&mut self.placement, centres);
        Ok(())
    }

    fn positions(&self, points: &[Vec<f32>]) -> Vec<Vec<f32>> {
        points.iter().map(|point| position_of(self.field, point.clone())).collect()
    }

    /// Adds the two codes of a vector that has none in a partition.
    fn place(&mut self, number: Number, vector: &[u8]) -> Result<()> {
        self.vectors.store.check()?;
        let field = self.field;
        let point = self.rotated(vector)?;
        self.placement.note_length(&point);
        let chosen = self.directory.choose(&position_of(field, point.clone()))?;
        for (id, copy) in chosen.into_iter().zip(copies_of(number)) {
            self.set(keys::HOMES, copy, Some(varints(&[id])));
            let partition = self.partition(id)?;
            partition.added.push(Code::new(field, &partition.mean, copy, &point));
            partition.count += 1;
            if partition.count > self.sizes.max_codes {
                self.split(id)?;
            }
        }
        Ok(())
    }

    fn split(&mut self, id: Id) -> Result<()> {
        let copies = Vec::from_iter(self.take(id)?.0.iter().map(|code| code.number));
        let points = copies.iter().map(|copy| self.rotated(&self.vector(vector_of(*copy))?));
        let mut points = points.collect::<Result<Vec<_>>>()?;
        let halves = bisect(&self.positions(&points), |place| is_at_home(copies[place]));
        let mut centres = Vec::new();
        for (own, half) in [id, self.placement.new_id()].into_iter().zip(halves) {
            let copies = Vec::from_iter(half.places.iter().map(|place| copies[*place]));
            let points = Vec::from_iter(half.places.iter().map(|place| std::mem::take(&mut points[*place])));
            if own != id && !planted!(SearchSplitForgetsHomes) {
                copies.iter().for_each(|copy| self.set(keys::HOMES, *copy, Some(varints(&[own]))));
            }
            self.set(keys::PARTITIONS, own, Some(Block::pack_rotated(self.field, &copies, &points)));
            centres.push((own, position_of(self.field, half.centre)));
        }
        self.placement.partitions += 1;
        self.directory.replace(&mut self.placement, (id, &centres[0].1), &centres)
    }

    /// Dissolves the partitions with too few codes, and places their vectors again. Every vector needs two partitions, so the
    /// last two partitions are dissolved together.
    fn dissolve_small(&mut self) -> Result<()> {
        while let Some((&id, _)) =
            self.partitions.iter().find(|(_, partition)| partition.count < self.sizes.min_codes)
        {
            if self.placement.partitions <= 2 {
                return self.dissolve_all();
            }
            let (codes, mean) = self.take(id)?;
            let position = position_of(self.field, mean.into_iter().map(f32::from_le_bytes).collect());
            self.placement.partitions -= 1;
            self.directory.replace(&mut self.placement, (id, &position), &[])?;
            codes.iter().for_each(|code| self.set(keys::HOMES, code.number, None));
            for number in codes.iter().map(|code| vector_of(code.number)) {
                self.remove(number)?;
                self.place(number, &self.vector(number)?)?;
            }
        }
        Ok(())
    }

    fn dissolve_all(&mut self) -> Result<()> {
        for id in self.directory.clear()? {
            self.take(id)?.0.iter().for_each(|code| self.set(keys::HOMES, code.number, None));
        }
        self.placement = Placement::default();
        Ok(())
    }

    fn finish(mut self, had_partitions: bool, out: &mut KeyChanges) -> Result<()> {
        if self.written.is_empty() {
            return Ok(());
        }
        while let Some((&id, Partition { removed, added, count, .. })) = self.partitions.first_key_value() {
            if removed.len() + added.len() > self.sizes.max_patch && *count > 0 {
                let (codes, mean) = self.take(id)?;
                self.set(keys::PARTITIONS, id, Some(Block::encode(&mean, &codes, 0)));
            } else {
                let patch = Patch::encode(removed, added);
                self.set(keys::PATCHES, id, patch);
                self.partitions.remove(&id);
            }
        }
        let placement = (self.placement.partitions > 0).then(|| self.placement.encode());
        if placement.is_some() || had_partitions {
            out.push((self.space.prefix(keys::PLACEMENTS).to_vec(), placement));
        }
        self.directory.finish(out);
        out.extend(self.written);
        Ok(())
    }
}
