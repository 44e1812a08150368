//! Chooses how an approximate search applies its filter.
//!
//! Usually the search first reads the lists of the passing documents. But a range has a list for each of its values, and can have
//! millions. The search can instead test the closest documents, which takes longer the fewer documents pass. A sample of the documents
//! shows which way is quicker. Either way finds the closest passing documents, so a misleading sample only costs time.

use coffer_keyring::planted;

use super::{Fetch, filter::Filter, scan::Scan};
use crate::{
    Definition, Hit, Number, Store, entries::Entries, error::Result, numbers::NumberSet,
    ranking::find_record_key, record_key,
};

/// Finding and testing one more of the closest documents takes as long as reading so many lists of a range.
const LISTS_PER_TEST: usize = 400;

/// A search that tests the closest documents takes so many times the number of documents that will probably be needed.
const OVERSAMPLING: usize = 3;

/// The documents in a sample.
const SAMPLE: usize = 32;

/// Testing a sample takes as long as reading so many lists, so a range with fewer values is read at once.
const LISTS_PER_SAMPLE: usize = 16 * SAMPLE;

/// A sample tries at most so many numbers, because the documents of most numbers may have been deleted.
const MAX_SAMPLED_NUMBERS: u64 = 8 * SAMPLE as u64;

/// The golden ratio's fraction of 2⁶⁴. The multiples of this step spread evenly, however many are taken, and have no period.
const GOLDEN_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// An approximate search with a filter, which may be empty.
pub struct FilteredSearch<'a> {
    pub store: &'a dyn Store,
    pub definition: &'a Definition,
    pub fetch: Fetch<'a>,
    pub scan: &'a Scan<'a>,
    pub filter: &'a Filter,
    pub candidates: usize,
    pub limit: usize,
}

impl FilteredSearch<'_> {
    /// The closest passing documents, best first.
    pub fn run(&self) -> Result<Vec<Hit>> {
        if planted!(SearchFiltersAfterLimit) {
            return self.test_closest(&NumberSet::all(), self.limit);
        }
        let mut passing = self.filter.passing(self.store, &mut { LISTS_PER_SAMPLE })?;
        if !passing.is_exact {
            // For a range of `break_even` values, both ways take about as long.
            let documents = self.scan.totals().documents as usize;
            let break_even = (LISTS_PER_TEST * self.limit).saturating_mul(documents).isqrt().max(1);
            let most_tested = OVERSAMPLING * self.limit * documents.div_ceil(break_even);
            let needed = (OVERSAMPLING * self.limit) as f64 / self.passing_share(&passing.set)?;
            if needed <= most_tested as f64 {
                let found = self.test_closest(&passing.set, needed as usize)?;
                if found.len() == self.limit {
                    return Ok(found);
                }
            }
            passing = self.filter.passing(self.store, &mut (2 * break_even))?;
            if !passing.is_exact {
                // The range is long, but the filter negates the range, or few of the documents near the query are in the range.
                let found = self.test_closest(&passing.set, 2 * most_tested)?;
                if found.len() == self.limit {
                    return Ok(found);
                }
                passing.set = self.filter.all_passing(self.store)?;
            }
        }
        self.scan.approximate(&passing.set, self.candidates, self.limit)
    }

    /// Estimates which share of the `possible` documents passes.
    fn passing_share(&self, possible: &NumberSet) -> Result<f64> {
        let members = possible.members();
        let count = members.map_or(self.scan.totals().last_number, |members| members.len() as u64);
        let places = (1..=MAX_SAMPLED_NUMBERS.min(count)).map(|step| step.wrapping_mul(GOLDEN_STEP));
        let places =
            places.map(|fraction| ((u128::from(fraction) * u128::from(count)) >> u64::BITS) as usize);
        let numbers = places.map(|place| members.map_or(place as Number + 1, |members| members[place]));
        let mut tested = 0;
        let mut passed = 0;
        for number in numbers.filter(|number| possible.contains(*number)) {
            if let Some(key) = find_record_key(self.store, number)? {
                tested += 1;
                passed += usize::from(self.passes(&key)?);
            }
            if tested == SAMPLE {
                break;
            }
        }
        Ok(passed as f64 / tested.max(1) as f64)
    }

    /// The first passing documents among the `count` closest of the `possible` documents.
    fn test_closest(&self, possible: &NumberSet, count: usize) -> Result<Vec<Hit>> {
        let mut found = Vec::new();
        for hit in self.scan.approximate(possible, self.candidates.max(count), count)? {
            if found.len() < self.limit && self.passes(&record_key(self.store, hit)?)? {
                found.push(hit);
            }
        }
        Ok(found)
    }

    fn passes(&self, record_key: &[u8]) -> Result<bool> {
        let document = (self.fetch)(record_key)?;
        let is_filtered = |path: &str| self.filter.reads(path);
        let entries = Entries::of_paths(self.definition, &document, &is_filtered, &|| self.store.check())?;
        Ok(self.filter.matches(&entries))
    }
}
