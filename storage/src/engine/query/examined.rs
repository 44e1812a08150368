//! Counts what reads have examined, for explain and for the [meter] of their operation.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::meter;

/// The counts of one operation, over all its scans.
#[derive(Debug, Default)]
pub struct Examined {
    keys: AtomicU64,
    documents: AtomicU64,
    matches: AtomicU64,
}

impl Examined {
    /// Adds index entries and documents.
    pub fn add(&self, keys: u64, documents: u64) {
        meter::examined(keys, documents);
        self.keys.fetch_add(keys, Ordering::Relaxed);
        self.documents.fetch_add(documents, Ordering::Relaxed);
    }

    /// Adds matching documents.
    pub fn found(&self, matches: u64) {
        meter::matched(matches);
        self.matches.fetch_add(matches, Ordering::Relaxed);
    }

    /// Matches passed to pipelines.
    pub fn matches(&self) -> u64 {
        self.matches.load(Ordering::Relaxed)
    }

    /// Index entries that were read.
    pub fn keys(&self) -> u64 {
        self.keys.load(Ordering::Relaxed)
    }

    /// Documents that were read.
    pub fn documents(&self) -> u64 {
        self.documents.load(Ordering::Relaxed)
    }
}
