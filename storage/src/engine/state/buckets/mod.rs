//! Buckets: many consecutive keys of a time series under one key of RocksDB, so that a member pays for each only its bytes.
//!
//! A [`State`] shows their keys like any other. So plans, updates and checks know nothing of buckets.
//!
//! Invariants:
//! - A key is in one bucket, or plain, never both. Plain keys can lie between those of a bucket.
//! - The spans of buckets, from their first key to their *bound*, don't overlap. A bucket is stored under its bound.
//! - A bucket only shrinks, so a late measurement costs no rewrite: it stays plain.

mod bucket;
mod finder;
mod removals;
mod scan;
#[cfg(test)]
mod tests;

pub use self::{
    bucket::{Bucket, NewBucket},
    finder::BucketFinder,
    removals::Removals,
    scan::BucketScan,
};
use super::State;
use crate::{error::StorageError, raft_types::wire::WireError};

fn damaged(state: &State) -> StorageError {
    let why = "it is corrupted: replace this member".to_owned();
    state.instance.record(WireError::Inconsistent { what: "a bucket of a time series", why })
}
