//! Finds the best matches of a query, in rounds.
//!
//! Later stages can reject any number of matches, so nobody knows how many are needed. Each round scores the matches again, and
//! keeps several times as many as the round before, from those that are worse than its last one.

use std::vec;

use super::{
    TextQuery,
    plan::Planner,
    scorer::{Pace, Scorer},
};
use crate::{Definition, Hit, Number, Store, error::Result, postings::END, ranking::Best};

/// The size of the first round, if nothing says how many rows are needed.
const FIRST_ROUND: usize = 32;

const GROWTH: usize = 8;

/// An idle cursor keeps the hits of a round.
const MAX_ROUND: usize = 1 << 16;

/// A search under way. Every call must get the same state of the store.
pub struct TextSearch {
    query: TextQuery,
    hits: vec::IntoIter<Hit>,
    last: Option<Hit>,
    /// The size of the next round; `None` after the last one.
    round: Option<usize>,
}

impl TextSearch {
    /// Runs the first round. `wanted` is how many matches will probably be needed.
    ///
    /// # Errors
    /// The query doesn't fit the definition, the store fails, or the index is damaged.
    pub fn start(
        store: &dyn Store,
        definition: &Definition,
        query: TextQuery,
        wanted: Option<u64>,
    ) -> Result<Self> {
        let round = wanted.map_or(FIRST_ROUND, |rows| rows.clamp(1, MAX_ROUND as u64) as usize);
        let mut search = Self { query, hits: Vec::new().into_iter(), last: None, round: Some(round) };
        search.run_round(store, definition).map(|()| search)
    }

    /// The next best match.
    ///
    /// # Errors
    /// As [`TextSearch::start`].
    pub fn next_hit(&mut self, store: &dyn Store, definition: &Definition) -> Result<Option<Hit>> {
        if self.hits.len() == 0 {
            self.run_round(store, definition)?;
        }
        Ok(self.hits.next())
    }

    fn run_round(&mut self, store: &dyn Store, definition: &Definition) -> Result<()> {
        let Some(size) = self.round else { return Ok(()) };
        let mut best = Best::new(size);
        let mut threshold = best.threshold();
        each_match(store, definition, &self.query, |number, scorer| {
            let hit = Hit { score: scorer.score()?, number };
            if self.last.is_none_or(|last| last < hit) {
                best.offer(hit);
            }
            if best.threshold() > threshold {
                threshold = best.threshold();
                scorer.skip_below(threshold);
            }
            // A later match with an equal score would lose.
            Ok(threshold < scorer.max_score())
        })?;
        let hits = best.into_sorted();
        self.round = (hits.len() == size).then(|| MAX_ROUND.min(GROWTH * size));
        self.last = hits.last().copied();
        self.hits = hits.into_iter();
        Ok(())
    }
}

impl TextQuery {
    /// The number of its matches.
    ///
    /// # Errors
    /// As [`TextSearch::start`].
    pub fn count(&self, store: &dyn Store, definition: &Definition) -> Result<u64> {
        let mut count = 0;
        each_match(store, definition, self, |_, _| {
            count += 1;
            Ok(true)
        })?;
        Ok(count)
    }
}

/// Passes the matches to `take` until that returns false.
fn each_match(
    store: &dyn Store,
    definition: &Definition,
    query: &TextQuery,
    mut take: impl FnMut(Number, &mut dyn Scorer) -> Result<bool>,
) -> Result<()> {
    let mut scorer = Planner::plan(store, definition, &query.operator)?;
    let mut pace = Pace::default();
    let mut number = scorer.advance(1)?;
    while number != END && take(number, &mut *scorer)? {
        pace.step(store)?;
        number = scorer.advance(number + 1)?;
    }
    Ok(())
}
