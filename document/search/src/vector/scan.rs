//! Finds the vectors of one space that are closest to a query, on all idle processors.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use coffer_keyring::planted;
use parking_lot::Mutex;

use super::{Block, Space, Tail, block::Scratch, rotation::rotated};
use crate::{
    Hit, Number, Step, Store, Totals, definition::VectorField, error::Result, keys, numbers::NumberSet,
    ranking::Best,
};

/// A thread takes about so many bytes at a time. Reading them takes longer than waking it.
const MORSEL_BYTES: u64 = 2 << 20;

/// An exact search of more bytes doesn't fill the cache.
const CACHED_BYTES: u64 = 16 << 20;

/// A lookup costs about as much as passing this many vectors in a scan.
const LOOKUP_COST: u64 = 4;

/// A scan keeps so many more candidates than are asked for, so that few searches need a second scan.
const SPARE_CANDIDATES: usize = 150;

/// Beyond so many candidates, a search asks for no more by itself.
const MAX_RESCORED: usize = 5000;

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
        if let Some(few) =
            passing.members().filter(|all| all.len() as u64 * LOOKUP_COST <= self.totals.documents)
        {
            let mut best = Best::new(count);
            few.iter().try_for_each(|number| self.look_up(*number, &mut best))?;
            return Ok(best.into_sorted());
        }
        let bytes = self.totals.documents * 4 * self.field.dimensions as u64;
        self.in_morsels(self.totals.last_number, bytes, count, &|numbers, best| {
            self.score_range(numbers, passing, bytes > CACHED_BYTES, best)
        })
    }

    /// The `count` closest among the tail and the vectors with the most promising codes.
    ///
    /// It scores `least` of those, and goes on while the next one may still be among the results. That takes many where codes tell
    /// little: in few dimensions, and among near duplicates.
    pub fn approximate(&self, passing: &NumberSet, least: usize, count: usize) -> Result<Vec<Hit>> {
        if passing.members().is_some_and(|all| all.len() <= least) {
            return self.exact(passing, count);
        }
        let tail = Tail::read(self.store, self.space)?;
        let query = rotated(self.query.clone());
        let bytes = self.totals.documents * (16 + query.len() as u64 / 8);
        let mut best = Best::new(count);
        if tail.count > 0 && !planted!(SearchSkipsTail) {
            self.score_range(tail.blocks_end + 1..Number::MAX, passing, false, &mut best)?;
        }
        let mut scored = 0;
        let mut kept = least + SPARE_CANDIDATES;
        loop {
            let candidates = self.in_morsels(tail.blocks_end, bytes, kept, &|numbers, best| {
                self.estimate_range(&query, numbers, passing, best)
            })?;
            for candidate in &candidates[scored..] {
                if scored >= least && self.field.closeness_of_estimate(candidate.score) <= best.threshold() {
                    return Ok(best.into_sorted());
                }
                self.look_up(candidate.number, &mut best)?;
                scored += 1;
            }
            if scored < kept || scored >= MAX_RESCORED {
                return Ok(best.into_sorted());
            }
            kept = MAX_RESCORED.min(8 * kept);
        }
    }

    fn look_up(&self, number: Number, best: &mut Best) -> Result<()> {
        self.store.check()?;
        // A document that passes a filter can lack a vector.
        if let Some(vector) = self.store.get(&keys::numbered(&self.space.prefix(keys::VECTORS), number))? {
            best.offer(Hit {
                score: self.field.closeness(self.space.element, &vector, &self.query)?,
                number,
            });
        }
        Ok(())
    }

    fn score_range(
        &self,
        numbers: Range<Number>,
        passing: &NumberSet,
        is_long: bool,
        best: &mut Best,
    ) -> Result<()> {
        let [start, end] = [numbers.start, numbers.end]
            .map(|number| keys::numbered(&self.space.prefix(keys::VECTORS), number));
        self.store.scan(&start..&end, is_long, &mut |key, vector| {
            let number = keys::number_of(key)?;
            if passing.contains(number) {
                best.offer(Hit {
                    score: self.field.closeness(self.space.element, vector, &self.query)?,
                    number,
                });
            }
            Ok(Step::Next)
        })
    }

    /// Offers the vectors of the blocks whose keys have these numbers.
    fn estimate_range(
        &self,
        query: &[f32],
        numbers: Range<Number>,
        passing: &NumberSet,
        best: &mut Best,
    ) -> Result<()> {
        let [start, end] = [numbers.start, numbers.end]
            .map(|number| keys::numbered(&self.space.prefix(keys::CODES), number));
        let mut scratch = Scratch::default();
        self.store.scan(&start..&end, false, &mut |_, block| {
            Block::decode(block, self.field)?.offer_estimates(self.field, query, passing, &mut scratch, best);
            Ok(Step::Next)
        })
    }

    /// The best `count` that `read` offers for the numbers up to `last`, which have about `bytes`. It is the same whoever reads which.
    fn in_morsels(
        &self,
        last: Number,
        bytes: u64,
        count: usize,
        read: &(dyn Fn(Range<Number>, &mut Best) -> Result<()> + Sync),
    ) -> Result<Vec<Hit>> {
        let morsels = (bytes / MORSEL_BYTES).max(1);
        let size = last.div_ceil(morsels).max(1);
        let next = AtomicU64::new(1);
        let all = Mutex::new(Ok(Best::new(count)));
        self.store.share(morsels as usize - 1, &|| {
            let mut own = Best::new(count);
            let mut starts =
                std::iter::repeat_with(|| next.fetch_add(size, Relaxed)).take_while(|start| *start <= last);
            let result = starts.try_for_each(|start| read(start..start + size, &mut own));
            let mut all = all.lock();
            match (&mut *all, result) {
                (Ok(all), Ok(())) => own.into_sorted().into_iter().for_each(|hit| all.offer(hit)),
                (Ok(_), Err(error)) => {
                    next.store(last + 1, Relaxed);
                    *all = Err(error);
                }
                (Err(_), _) => {}
            }
        });
        all.into_inner().map(Best::into_sorted)
    }
}
