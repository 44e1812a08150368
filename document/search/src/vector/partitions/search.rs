//! Finds the candidates for a query in the partitions whose centres are closest.
//!
//! No number of partitions suits all data, queries and filters. But a vector has two copies, so the reading itself shows what is still
//! missing: while many of the best candidates have appeared only once, other good vectors have not appeared at all.

use std::{cmp::Reverse, collections::BinaryHeap};

use ahash::AHashSet;
use coffer_keyring::planted;

use super::{
    super::{
        Space,
        block::{Block, Scratch},
    },
    Id, Placement, ROOT, Sizes,
    centres::Row,
    copies_of,
    directory::MISSING_CENTRE,
    patch::Patch,
    position_of, vector_of,
    write::MISSING_PARTITION,
};
use crate::{
    Hit, Number, Store, definition::VectorField, error::Result, keys, numbers::NumberSet, ranking::Shortlist,
};

/// The partitions of the first round. Each later round adds a quarter.
const FIRST_ROUND: usize = 8;

/// So many centres are compared for each partition that is read.
const CENTRES_PER_READ: usize = 16;

/// The candidates that decide whether the search goes on: so many for each result, and so many at least.
const JUDGED_PER_RESULT: usize = 4;
const MIN_JUDGED: usize = 40;

/// The largest share of the judged candidates that may have appeared only once.
const MAX_SINGLE_SHARE: f32 = 0.4;

/// The most bits that note which copies have appeared. Beyond that, copies share bits, and a few count as seen too early.
const MAX_SEEN_BITS: u64 = 1 << 23;

/// The search of one query in the partitions of a space.
pub struct PartitionSearch<'a> {
    pub store: &'a dyn Store,
    pub field: &'a VectorField,
    pub space: Space,
    pub sizes: Sizes,
    pub placement: Placement,
    /// The rotated query.
    pub query: &'a [f32],
    pub passing: &'a NumberSet,
}

/// The partitions that a search has not read yet, the closest first.
struct Unread {
    position: Vec<f32>,
    /// The groups whose centres were not compared yet, the closest last. Scores are negative squared distances.
    groups: Vec<Hit>,
    partitions: BinaryHeap<Reverse<Hit>>,
    compared: usize,
}

/// The copies whose partitions a search has read.
struct Seen(Vec<u64>);

impl PartitionSearch<'_> {
    /// The passing vectors with the best estimates, best first: `kept` vectors, unless fewer pass. `count` is the number of
    /// results, and a higher `effort` misses fewer.
    pub fn candidates(&self, kept: usize, count: usize, effort: usize) -> Result<Vec<Hit>> {
        let judged = MIN_JUDGED.max(JUDGED_PER_RESULT * count);
        // A fifth for 100 candidates, and a tenth for 400.
        let allowed = (judged as f32 * MAX_SINGLE_SHARE.min(2.0 / (effort as f32).sqrt())) as usize;
        let mut unread = self.unread()?;
        let mut seen = Seen::new(self.placement.placed_end);
        let mut copies = Shortlist::new(2 * kept.max(judged));
        let mut scratch = Scratch::default();
        let mut read = 0;
        loop {
            let round_end = FIRST_ROUND.max(read + read / 4);
            self.compare_centres(&mut unread, self.sizes.compared_centres.max(CENTRES_PER_READ * round_end))?;
            for Reverse(partition) in std::iter::from_fn(|| unread.partitions.pop()).take(round_end - read) {
                self.read(partition.number, &mut scratch, &mut seen, &mut copies)?;
            }
            read = round_end;
            let best = distinct_vectors(copies.first(2 * judged), judged);
            let single = best.iter().filter(|hit| !seen.has_both_copies(hit.number)).count();
            let is_enough = best.len() == judged && single <= allowed || planted!(SearchReadsFixedPartitions);
            if is_enough || unread.partitions.is_empty() && unread.groups.is_empty() {
                return Ok(distinct_vectors(copies.first(2 * kept), kept));
            }
        }
    }

    fn unread(&self) -> Result<Unread> {
        let position = position_of(self.field, self.query.to_vec());
        let mut groups = Vec::new();
        self.measure(ROOT, &position, &mut |group| groups.push(group))?;
        groups.sort_unstable_by_key(|group| Reverse(*group));
        Ok(Unread { position, groups, partitions: BinaryHeap::new(), compared: 0 })
    }

    /// Adds the partitions of the closest groups, until `wanted` centres have been compared.
    fn compare_centres(&self, unread: &mut Unread, wanted: usize) -> Result<()> {
        while let Some(group) = unread.groups.pop_if(|_| unread.compared < wanted) {
            self.measure(group.number, &unread.position, &mut |partition| {
                unread.compared += 1;
                unread.partitions.push(Reverse(partition));
            })?;
        }
        Ok(())
    }

    /// Passes the id of each centre in a table to `take`, with the negative squared distance from `position`.
    fn measure(&self, table: Id, position: &[f32], take: &mut dyn FnMut(Hit)) -> Result<()> {
        let table = self.store.lend(&self.space.key(keys::CENTRES, table))?.ok_or(MISSING_CENTRE)?;
        for row in Row::all(&table, position.len())? {
            take(Hit { score: -row.squared_distance(position), number: row.id });
        }
        Ok(())
    }

    /// Offers the passing copies of a partition to `copies`.
    fn read(&self, id: Id, scratch: &mut Scratch, seen: &mut Seen, copies: &mut Shortlist) -> Result<()> {
        self.store.check()?;
        let passes = |copy| self.passing.contains(vector_of(copy)) || planted!(SearchFiltersAfterStop);
        let block = self.store.lend(&self.space.key(keys::PARTITIONS, id))?.ok_or(MISSING_PARTITION)?;
        let patch = self.store.lend(&self.space.key(keys::PATCHES, id))?;
        let block = Block::decode(&block, self.field)?;
        let patch = patch.as_deref().filter(|_| !planted!(SearchSkipsPatches));
        let patch = Patch::decode(patch.unwrap_or_default(), &block)?;
        scratch.aim(self.field, block.mean, self.query);
        block.offer_all(scratch, |copy| passes(copy) && !patch.removes(copy), copies);
        patch.added.offer_all(scratch, passes, copies);
        seen.add(&block);
        seen.add(&patch.added);
        Ok(())
    }
}

/// The first `count` different vectors of sorted `copies`, each with its better estimate.
fn distinct_vectors(copies: &[Hit], count: usize) -> Vec<Hit> {
    let mut known = AHashSet::with_capacity(copies.len());
    let vectors = copies.iter().map(|copy| Hit { number: vector_of(copy.number), ..*copy });
    vectors.filter(|hit| known.insert(hit.number)).take(count).collect()
}

impl Seen {
    fn new(placed_end: Number) -> Self {
        let bits = copies_of(placed_end + 1)[0].clamp(64, MAX_SEEN_BITS).next_power_of_two();
        Self(vec![0; bits as usize / 64])
    }

    /// The place of the word with the bit of `copy`. The number of words is a power of two.
    #[inline]
    fn word_of(&self, copy: Number) -> usize {
        (copy / 64) as usize & (self.0.len() - 1)
    }

    fn add(&mut self, block: &Block<'_>) {
        for copy in block.numbers() {
            let word = self.word_of(copy);
            self.0[word] |= 1 << (copy % 64);
        }
    }

    fn has_both_copies(&self, number: Number) -> bool {
        copies_of(number).into_iter().all(|copy| self.0[self.word_of(copy)] >> (copy % 64) & 1 == 1)
    }
}
