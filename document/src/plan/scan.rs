//! A scan of a collection or an index.

use std::sync::Arc;

use super::{KeyRange, jumps::Jumps};
use crate::Filter;

/// Where keys are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The documents themselves: by the key of their `_id`, or in [`KeyRange::insertion_order`].
    Collection,
    /// The index at this position among the candidates.
    Index(usize),
}

/// Consecutive ranges of keys.
#[derive(Clone, Debug)]
pub struct Scan {
    /// Where.
    pub source: Source,
    /// Ascending ranges that don't overlap. A backward scan starts with the last one.
    pub ranges: Vec<KeyRange>,
    /// The direction of each range.
    pub direction: Direction,
    /// Bytes of the prefix that all keys of the scan share and that is ignored when several scans are merged.
    pub(super) fixed: usize,
    /// The condition on an entry before its document is read.
    pub(super) entry_filter: Option<Arc<Filter>>,
    pub(super) jumps: Option<Arc<Jumps>>,
}

/// The direction of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// Ascending keys.
    #[default]
    Forward,
    /// Descending keys.
    Backward,
}

impl Direction {
    /// MongoDB's name of it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Forward => "forward",
            Self::Backward => "backward",
        }
    }
}
