//! Learns from some documents of a scan which conditions to test first: those that reject most for their cost.
//!
//! Invariant: wherever [`Filter::cheapest_first`] has a result for a document, this has the same.

use std::sync::{Mutex, OnceLock, PoisonError};

use super::{Filter, clauses::paths_of, condition::Condition, encoded::holds, predicate::Predicate};
use crate::{
    DocumentError,
    path::first_name,
    raw::{Elements, Row},
    thresholds::Thresholds,
    work,
};

/// Later conditions keep their places.
const MAX_CONDITIONS: usize = 8;

/// A condition that takes more for a document is expensive, whatever its result.
const MAX_STEPS: u64 = 64;

/// In fields that are passed: a step, and a search for a pattern.
const STEP_COST: u64 = 4;
const PATTERN_COST: u64 = 16;

/// The filter of one scan, for all its threads.
#[derive(Debug)]
pub struct ScanFilter {
    initial: Filter,
    /// `None` within if the initial order is the best.
    learned: OnceLock<Option<Filter>>,
    sample: Mutex<Sample>,
}

#[derive(Debug, Default)]
struct Sample {
    documents: u64,
    tallies: Vec<Tally>,
}

/// What a condition has done in the sample.
#[derive(Clone, Debug, Default)]
struct Tally {
    cost: u64,
    rejected: u64,
}

impl ScanFilter {
    /// Only for reads, as [`Filter::cheapest_first`].
    pub fn new(filter: &Filter) -> Self {
        Self { initial: filter.cheapest_first(), learned: OnceLock::new(), sample: Mutex::default() }
    }

    /// In the order that needs no sample.
    pub fn initial(&self) -> &Filter {
        &self.initial
    }

    /// As [`Filter::matches_encoded`].
    ///
    /// # Errors
    /// The same.
    #[inline]
    pub fn matches_encoded(&self, bytes: &[u8]) -> Result<bool, DocumentError> {
        match self.learned.get() {
            Some(Some(learned)) if let Ok(matches) = learned.matches_encoded(bytes) => return Ok(matches),
            // A condition that has moved ahead may have lost its guard.
            Some(_) => {}
            None => self.learn_from(bytes),
        }
        self.initial.matches_encoded(bytes)
    }

    /// As [`Filter::matches_lightly`]. It learns nothing.
    #[inline]
    pub fn matches_lightly(&self, bytes: &[u8]) -> Option<bool> {
        self.learned.get().and_then(Option::as_ref).unwrap_or(&self.initial).matches_lightly(bytes)
    }

    fn learn_from(&self, bytes: &[u8]) {
        let mut sample = self.sample.lock().unwrap_or_else(PoisonError::into_inner);
        let Thresholds { unsampled_documents, sampled_documents, .. } = *self.initial.variables.thresholds;
        sample.documents += 1;
        if sample.documents <= unsampled_documents {
            return;
        }
        let conditions = self.initial.conjuncts();
        if sample.tallies.is_empty() {
            let tally = |condition: &&Condition| {
                Some(Tally { cost: sampled_documents * fixed_cost(condition, bytes)?, rejected: 0 })
            };
            sample.tallies = conditions.iter().take(MAX_CONDITIONS).map_while(tally).collect();
        }
        if sample.tallies.len() < 2 || sample.documents > unsampled_documents + sampled_documents {
            self.learned.get_or_init(|| self.in_order(&conditions, &sample.tallies));
            return;
        }
        let row = Row::light(bytes, &self.initial.variables);
        for (condition, tally) in conditions.iter().zip(&mut sample.tallies) {
            let before = work::steps_taken();
            tally.rejected += u64::from(work::within(MAX_STEPS, || holds(condition, &row)) == Ok(false));
            tally.cost += STEP_COST * (work::steps_taken() - before);
        }
    }

    /// The filter of these `conditions`, of which the first have `tallies`; `None` if they are in order.
    fn in_order(&self, conditions: &[&Condition], tallies: &[Tally]) -> Option<Filter> {
        let mut order = Vec::from_iter(0..conditions.len());
        order[..tallies.len()].sort_by_key(|&at| tallies[at].cost / (tallies[at].rejected + 1));
        if order.is_sorted() {
            return None;
        }
        let root = Condition::And(order.into_iter().map(|at| conditions[at].clone()).collect());
        Some(Filter { defers_arrays: true, ..Filter::new(root, self.initial.variables.clone()) })
    }
}

/// What its steps don't show: above all the way to its fields in `document`. `None` unless it only tests fields.
fn fixed_cost(condition: &Condition, document: &[u8]) -> Option<u64> {
    let mut names = Vec::from_iter(paths_of(condition)?.iter().map(|path| first_name(path.text())));
    names.truncate(MAX_CONDITIONS);
    let mut fields = Elements::of(document).ok()?;
    let mut passed = 0;
    while !names.is_empty()
        && let Some(field) = fields.take().ok()?
    {
        names.retain(|name| name.as_bytes() != field.name);
        passed += 1;
    }
    let searches = matches!(condition, Condition::Field { predicate: Predicate::Regex(_), .. });
    Some(passed + PATTERN_COST * u64::from(searches))
}

#[cfg(test)]
mod tests {
    use bson::{Bson, Document, doc};
    use coffer_testkit::seeded;

    use super::*;
    use crate::testing::{random_document, random_filter, random_value};

    fn taught(filter: &Document, document: &Document) -> ScanFilter {
        let filter = ScanFilter::new(&Filter::parse(filter).unwrap());
        while filter.learned.get().is_none() {
            filter.matches_encoded(&document.to_vec().unwrap()).unwrap();
        }
        filter
    }

    fn first_path(filter: &ScanFilter) -> &str {
        paths_of(filter.learned.get().unwrap().as_ref().unwrap_or(&filter.initial).conjuncts()[0]).unwrap()[0]
            .text()
    }

    #[test]
    fn the_condition_that_rejects_most_for_its_cost_comes_first() {
        let mut document = doc! {"long": Vec::from_iter(0..100)};
        document.extend((0..100).map(|number| (format!("f{number}"), Bson::Int32(0))));
        for (filter, first) in [
            (doc! {"f1": 0, "f2": 1}, "f2"),
            (doc! {"f90": 1, "f2": 1}, "f2"),
            (doc! {"long": -1, "f20": 1}, "f20"),
            (doc! {"$expr": {"$divide": [1, "$f0"]}, "f1": 0, "f2": {"$ne": 0}}, "f2"),
        ] {
            assert_eq!(first_path(&taught(&filter, &document)), first, "{filter}");
        }
    }

    #[test]
    fn a_pattern_that_has_moved_ahead_of_its_guard_causes_no_error() {
        let mut document = doc! {"text": "a"};
        document.extend((0..200).map(|number| (format!("f{number}"), Bson::Int32(0))));
        let filter = taught(&doc! {"f199": 0, "text": {"$regex": "b(?=c)"}}, &document);
        assert_eq!(first_path(&filter), "text");
        let text = "a".repeat(crate::limits::MAX_BACKTRACKED_BYTES + 1);
        let result = |guard| filter.matches_encoded(&doc! {"text": &text, "f199": guard}.to_vec().unwrap());
        assert_eq!(result(1), Ok(false));
        assert!(result(0).is_err());
    }

    #[test]
    fn learning_changes_no_result() {
        let mut random = seeded();
        let mut reordered = 0;
        let variables = std::sync::Arc::new(crate::Variables::default().with_small_thresholds());
        for _ in 0..2000 {
            let pool: Vec<Bson> = (0..4).map(|_| random_value(&mut random, 2)).collect();
            let text = doc! {"$and": Vec::from_iter((0..2).map(|_| random_filter(&mut random, &pool, 1)))};
            let filter = ScanFilter::new(&Filter::parse_with(&text, variables.clone()).unwrap());
            for value in pool.iter().cycle().take(12) {
                let mut document = random_document(&mut random, 2);
                document.insert("a", value);
                let bytes = document.to_vec().unwrap();
                let found = filter.matches_encoded(&bytes);
                let expected = filter.initial.matches_encoded(&bytes);
                assert!(expected.is_err() || found == expected, "{text} and {document}");
            }
            reordered += usize::from(!std::sync::Arc::ptr_eq(
                &filter.learned.get().unwrap().as_ref().unwrap_or(&filter.initial).root,
                &filter.initial.root,
            ));
        }
        assert!(reordered > 100, "{reordered}");
    }
}
