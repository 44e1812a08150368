//! Finds the vectors of one space that are closest to a query.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use coffer_keyring::planted;
use parking_lot::Mutex;

use super::{
    Block, Space, Tail,
    block::{SINGLE_COST, Scratch},
    partitions::{PartitionSearch, Placement},
    rescoring::Rescoring,
    rotation::rotated,
    write::BLOCK_VECTORS,
};
use crate::{
    Hit, Number, Step, Store, Totals,
    definition::VectorField,
    error::{Result, SearchError},
    keys,
    listing::BlockFinder,
    numbers::NumberSet,
    ranking::{Best, Shortlist},
};

/// A thread takes about so many bytes at a time. Reading these bytes takes far longer than waking the thread.
const MORSEL_BYTES: u64 = 8 << 20;

/// An exact search of more bytes doesn't fill the cache.
const CACHED_BYTES: u64 = 16 << 20;

/// A lookup costs about as much as passing this many vectors in a scan.
const LOOKUP_COST: u64 = 4;

/// A scan keeps so many more candidates than are asked for, so that few searches need a second scan.
const SPARE_CANDIDATES: usize = 150;

/// Each further scan keeps so many times more candidates.
const GROWTH: usize = 8;

/// If a filter leaves more documents, the search estimates before it reads vectors, even in the largest index.
const MAX_EXACT: usize = 2000;

/// A search without a filter takes about as long in the partitions as it would for some of the blocks: so many times the root of their number.
const PARTITIONS_COST: f64 = 4.0;

/// One search. The scores of its hits are [closenesses](VectorField::closeness).
pub struct Scan<'a> {
    store: &'a dyn Store,
    field: &'a VectorField,
    space: Space,
    query: Vec<f32>,
    totals: Totals,
}

impl<'a> Scan<'a> {
    pub fn new(store: &'a dyn Store, field: &'a VectorField, space: Space, query: &[u8]) -> Result<Self> {
        Ok(Self {
            store,
            field,
            space,
            query: field.prepared(space.element, query)?,
            totals: Totals::read(store)?,
        })
    }

    /// The `count` closest among `passing`.
    pub fn exact(&self, passing: &NumberSet, count: usize) -> Result<Vec<Hit>> {
        let numbers = 1..self.totals.last_number + 1;
        if let Some(few) = few_within(passing, &numbers, self.totals.documents) {
            let mut best = Best::new(count);
            return self.look_up_all(few, &mut best).map(|()| best.into_sorted());
        }
        let bytes = self.totals.documents * 4 * self.field.dimensions as u64;
        self.in_morsels(numbers, bytes, count, &|numbers, shortlist| {
            self.score_range(numbers, passing, bytes > CACHED_BYTES, &mut |hit| shortlist.offer(hit))
        })
    }

    /// The counts of the index.
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// The `count` closest among the newest vectors and the candidates, which are the vectors with the most promising codes.
    ///
    /// The search scores `least` candidates, and goes on while the next candidate may still be among the results. Codes tell little in
    /// few dimensions and among near duplicates, so such data needs many candidates. If scoring all vectors is quicker, the search does so.
    pub fn approximate(&self, passing: &NumberSet, least: usize, count: usize) -> Result<Vec<Hit>> {
        let members = passing.members().map_or(usize::MAX, <[_]>::len);
        // With a vector or less in each block, the vectors are quicker to read than their blocks.
        if members <= least.max(self.totals.documents as usize / BLOCK_VECTORS).min(MAX_EXACT.max(least)) {
            return self.exact(passing, count);
        }
        let query = rotated(self.query.clone());
        let has_quick_blocks = passing.members().is_some_and(|members| self.has_quick_blocks(members));
        let partitions = if has_quick_blocks { None } else { self.partitions(&query, passing)? };
        let placed_end = partitions.as_ref().map_or(0, |search| search.placement.placed_end);
        let blocks_end = Tail::read(self.store, self.space)?.blocks_end;
        let mut rescoring = Rescoring::new(count, least);
        let newest = blocks_end.max(placed_end) + 1..self.totals.last_number + 1;
        if !newest.is_empty() && !planted!(SearchSkipsTail) {
            match few_within(passing, &newest, newest.end - newest.start) {
                Some(few) => self.look_up_all(few, &mut rescoring.best)?,
                None => self.score_range(newest, passing, false, &mut |hit| rescoring.best.offer(hit))?,
            }
        }
        let mut kept = least + SPARE_CANDIDATES;
        loop {
            let mut candidates =
                self.estimate_blocks(&query, passing, placed_end + 1..blocks_end + 1, kept)?;
            if let Some(partitions) = &partitions {
                candidates.extend(partitions.candidates(kept, count, least)?);
                candidates.sort();
                candidates.truncate(kept);
            }
            if !self.rescore(&candidates, passing, &mut rescoring)? || candidates.len() < kept {
                return Ok(rescoring.best.into_sorted());
            }
            kept *= GROWTH;
            if kept as u64 > self.totals.documents / 2 {
                return self.exact(passing, count);
            }
        }
    }

    /// Whether reading the blocks with the codes of these passing documents is probably quicker than searching the partitions. That holds
    /// for few documents, and for documents that were inserted at about the same time.
    fn has_quick_blocks(&self, members: &[Number]) -> bool {
        let block_of = |number: &Number| (number - 1) / BLOCK_VECTORS as Number;
        let blocks = members.chunk_by(|first, second| block_of(first) == block_of(second)).count();
        // Half of the time for a whole block goes into preparing the query for the block's mean.
        let estimated_blocks = blocks.min(members.len() * SINGLE_COST / BLOCK_VECTORS);
        let documents = self.totals.documents as f64;
        // A filter that leaves a tenth of the documents makes a search read about twice the partitions.
        let growth = (documents / members.len() as f64).cbrt();
        (blocks + estimated_blocks) as f64 / 2.0
            <= PARTITIONS_COST * (documents / BLOCK_VECTORS as f64).sqrt() * growth
    }

    /// The search of the partitions, if the index has some that are worth reading.
    fn partitions<'s>(
        &'s self,
        query: &'s [f32],
        passing: &'s NumberSet,
    ) -> Result<Option<PartitionSearch<'s>>> {
        let Self { store, field, space, .. } = *self;
        let Some(sizes) = field.partition_sizes.filter(|sizes| self.totals.documents >= sizes.min_documents)
        else {
            return Ok(None);
        };
        let placement = Placement::read(store, space)?.filter(|placement| placement.suits(field.similarity));
        Ok(placement.map(|placement| PartitionSearch {
            store,
            field,
            space,
            sizes,
            placement,
            query,
            passing,
        }))
    }

    /// Scores the promising `candidates`, which are sorted. Returns whether all were promising.
    fn rescore(&self, candidates: &[Hit], passing: &NumberSet, rescoring: &mut Rescoring) -> Result<bool> {
        for candidate in candidates {
            let estimate = self.field.closeness_of_estimate(candidate.score);
            if !rescoring.wants(estimate) {
                return Ok(false);
            }
            let is_wanted = !planted!(SearchFiltersAfterStop) || passing.contains(candidate.number);
            if is_wanted && (rescoring.is_new(candidate.number) || planted!(SearchScoresTwice)) {
                self.look_up(candidate.number)?.into_iter().for_each(|hit| rescoring.note(estimate, hit));
            }
        }
        Ok(true)
    }

    /// `None` for a document without a vector, which can pass a filter.
    fn look_up(&self, number: Number) -> Result<Option<Hit>> {
        self.store.check()?;
        let vector = self.store.lend(&self.space.key(keys::VECTORS, number))?;
        vector.map(|vector| self.score(number, &vector)).transpose()
    }

    fn look_up_all(&self, numbers: &[Number], best: &mut Best) -> Result<()> {
        for number in numbers {
            self.look_up(*number)?.into_iter().for_each(|hit| best.offer(hit));
        }
        Ok(())
    }

    fn score(&self, number: Number, vector: &[u8]) -> Result<Hit> {
        Ok(Hit { score: self.field.closeness(self.space.element, vector, &self.query)?, number })
    }

    fn score_range(
        &self,
        numbers: Range<Number>,
        passing: &NumberSet,
        is_long: bool,
        take: &mut dyn FnMut(Hit),
    ) -> Result<()> {
        let [start, end] = [numbers.start, numbers.end].map(|number| self.space.key(keys::VECTORS, number));
        self.store.scan(&start..&end, is_long, &mut |key, vector| {
            let number = keys::number_of(key)?;
            if passing.contains(number) {
                take(self.score(number, vector)?);
            }
            Ok(Step::Next)
        })
    }

    /// The `kept` best estimates of the passing vectors with these `numbers`, which must end with a block.
    fn estimate_blocks(
        &self,
        query: &[f32],
        passing: &NumberSet,
        numbers: Range<Number>,
        kept: usize,
    ) -> Result<Vec<Hit>> {
        if numbers.is_empty() || numbers.start > 1 && planted!(SearchSkipsUnplaced) {
            return Ok(Vec::new());
        }
        let bytes = self.totals.documents.min(numbers.end - numbers.start) * (16 + query.len() as u64 / 8);
        let first = numbers.start;
        let prefix = self.space.prefix(keys::CODES);
        // Returns the next passing number after the block.
        let offer = |block: &[u8], block_end: Number, scratch: &mut Scratch, shortlist: &mut Shortlist| {
            let block = Block::decode(block, self.field)?;
            block.offer_passing((self.field, query), (passing, first), scratch, shortlist);
            Ok::<_, SearchError>(passing.first_from(block_end + 1))
        };
        if let Some(mut finder) = BlockFinder::new(self.store, &prefix, numbers.end - 1, bytes) {
            let mut scratch = Scratch::default();
            let mut shortlist = Shortlist::new(kept);
            let mut next = passing.first_from(first);
            while let Some((block_end, block)) = next.map_or(Ok(None), |next| finder.block_from(next))? {
                next = offer(&block, block_end, &mut scratch, &mut shortlist)?;
            }
            return Ok(shortlist.first(kept).to_vec());
        }
        // Each block is read for the morsel that has the number in its key.
        self.in_morsels(numbers, bytes, kept, &|numbers, shortlist| {
            let Some(start) = passing.first_from(first).map(|next| next.max(numbers.start)) else {
                return Ok(());
            };
            let [start, end] =
                [start.min(numbers.end), numbers.end].map(|number| keys::numbered(&prefix, number));
            let mut scratch = Scratch::default();
            self.store.scan(&start..&end, false, &mut |key, block| {
                let block_end = keys::number_of(key)?;
                Ok(
                    match offer(block, block_end, &mut scratch, shortlist)?.filter(|next| *next < numbers.end)
                    {
                        None => Step::Stop,
                        Some(next) if next - block_end <= BLOCK_VECTORS as u64 => Step::Next,
                        Some(next) => Step::SkipTo(keys::numbered(&prefix, next)),
                    },
                )
            })
        })
    }

    /// The best `count` that `read` offers for `numbers`, which have about `bytes`. Idle processors help with large ranges, and the
    /// result is the same whoever reads which part.
    fn in_morsels(
        &self,
        numbers: Range<Number>,
        bytes: u64,
        count: usize,
        read: &(dyn Fn(Range<Number>, &mut Shortlist) -> Result<()> + Sync),
    ) -> Result<Vec<Hit>> {
        let morsels = (bytes / MORSEL_BYTES).max(1);
        let size = (numbers.end - numbers.start).div_ceil(morsels).max(1);
        let next = AtomicU64::new(numbers.start);
        let all = Mutex::new(Ok(Vec::new()));
        self.store.share(morsels as usize - 1, &|| {
            let mut own = Shortlist::new(count);
            let mut starts = std::iter::repeat_with(|| next.fetch_add(size, Relaxed))
                .take_while(|start| *start < numbers.end);
            let result = starts.try_for_each(|start| read(start..numbers.end.min(start + size), &mut own));
            let mut all = all.lock();
            match (&mut *all, result) {
                (Ok(all), Ok(())) => all.extend_from_slice(own.first(count)),
                (Ok(_), Err(error)) => {
                    next.store(numbers.end, Relaxed);
                    *all = Err(error);
                }
                (Err(_), _) => {}
            }
        });
        let mut all = all.into_inner()?;
        // The stable sort merges the sorted runs.
        all.sort();
        all.truncate(count);
        Ok(all)
    }
}

/// The passing documents with these `numbers`, if looking up their vectors is quicker than a scan of all `scanned` vectors.
fn few_within<'p>(passing: &'p NumberSet, numbers: &Range<Number>, scanned: u64) -> Option<&'p [Number]> {
    passing
        .members_within(numbers.start, numbers.end - 1)
        .filter(|few| few.len() as u64 * LOOKUP_COST <= scanned)
}
