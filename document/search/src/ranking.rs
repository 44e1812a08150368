//! Keeps the best matches.

use std::{cmp::Ordering, collections::BinaryHeap};

use coffer_memory::SharedBytes;

use crate::{
    Number, Store,
    error::{Result, SearchError},
    keys,
};

/// A match. Better ones sort first; among equal scores, the document that has entered the index first.
#[derive(Clone, Copy, Debug)]
pub struct Hit {
    /// Higher is better.
    pub score: f32,
    pub(crate) number: Number,
}

impl Ord for Hit {
    fn cmp(&self, other: &Self) -> Ordering {
        other.score.total_cmp(&self.score).then(self.number.cmp(&other.number))
    }
}

impl PartialOrd for Hit {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Hit {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Hit {}

/// The record key of a match.
///
/// # Errors
/// The store fails, or the index is damaged.
pub fn record_key(store: &dyn Store, hit: Hit) -> Result<SharedBytes> {
    find_record_key(store, hit.number)?.ok_or(SearchError::Damaged("an entry has no document"))
}

/// The record key of the document with this `number`; `None` if the document has left the index.
pub(crate) fn find_record_key(store: &dyn Store, number: Number) -> Result<Option<SharedBytes>> {
    store.lend(&keys::numbered(&[keys::RECORD_KEYS], number))
}

/// The best of the hits that it has been offered.
pub(crate) struct Best {
    /// The worst is on top.
    hits: BinaryHeap<Hit>,
    capacity: usize,
}

impl Best {
    pub fn new(capacity: usize) -> Self {
        Self { hits: BinaryHeap::new(), capacity }
    }

    /// No hit with a lower score can enter.
    #[inline]
    pub fn threshold(&self) -> f32 {
        self.hits
            .peek()
            .filter(|_| self.hits.len() == self.capacity)
            .map_or(f32::NEG_INFINITY, |worst| worst.score)
    }

    #[inline]
    pub fn offer(&mut self, hit: Hit) {
        if self.hits.len() < self.capacity {
            self.hits.push(hit);
        } else if let Some(mut worst) = self.hits.peek_mut().filter(|worst| hit < **worst) {
            *worst = hit;
        }
    }

    /// The best first.
    pub fn into_sorted(self) -> Vec<Hit> {
        self.hits.into_sorted_vec()
    }
}

/// The best of the hits that it has been offered, for many more offers than places. It collects hits, and drops the worse half when full.
pub(crate) struct Shortlist {
    hits: Vec<Hit>,
    capacity: usize,
    threshold: f32,
}

impl Shortlist {
    pub fn new(capacity: usize) -> Self {
        Self { hits: Vec::new(), capacity, threshold: f32::NEG_INFINITY }
    }

    /// No hit with a lower score is among the best.
    #[inline]
    pub fn threshold(&self) -> f32 {
        self.threshold
    }

    #[inline]
    pub fn offer(&mut self, hit: Hit) {
        if hit.score < self.threshold {
            return;
        }
        self.hits.push(hit);
        if self.hits.len() >= 2 * self.capacity {
            self.threshold = self.hits.select_nth_unstable(self.capacity - 1).1.score;
            self.hits.truncate(self.capacity);
        }
    }

    /// The best `count` so far, which must not exceed the capacity, with the best first.
    pub fn first(&mut self, count: usize) -> &[Hit] {
        if count < self.hits.len() {
            self.hits.select_nth_unstable(count);
        }
        let count = count.min(self.hits.len());
        self.hits[..count].sort_unstable();
        &self.hits[..count]
    }
}
