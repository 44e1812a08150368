//! MongoDB's cluster time, by which causally consistent sessions read their own writes from any member.
//!
//! It is the index of a log entry, written as a timestamp: the same on all members, across restarts, and independent of
//! clocks. Its seconds are far below those of any wall clock, so a time that follows the clock can continue it.

use bson::Timestamp;
use coffer_document::Variables;

/// Drivers treat a timestamp of 0 as missing.
const FIRST_SECOND: u32 = 1;

/// Enough for 2^52 entries. Greater timestamps come from another kind of server.
const SECONDS: u32 = 1 << 20;

/// The cluster time of the log entry at `index`.
pub fn of_index(index: u64) -> Timestamp {
    Timestamp { time: ((index >> 32) as u32).saturating_add(FIRST_SECOND), increment: index as u32 }
}

/// Defines `$$CLUSTER_TIME` as the time of the entry at `index`.
pub fn define(variables: Variables, index: u64) -> Variables {
    variables.with("CLUSTER_TIME", Some(of_index(index).into()))
}

/// The log index of a cluster time; `None` if no member can have returned it.
pub fn to_index(time: Timestamp) -> Option<u64> {
    match time.time.checked_sub(FIRST_SECOND) {
        None => Some(0),
        Some(high) => (high < SECONDS).then_some((u64::from(high) << 32) | u64::from(time.increment)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_ordered_like_indexes_and_wall_clocks_are_refused() {
        let indexes = [0, 1, u64::from(u32::MAX), 1 << 32, 1 << 48];
        assert!(indexes.map(of_index).is_sorted_by(|earlier, later| earlier < later));
        assert_eq!(indexes.map(|index| to_index(of_index(index))), indexes.map(Some));
        assert_eq!(to_index(Timestamp { time: 0, increment: 7 }), Some(0));
        assert_eq!(to_index(Timestamp { time: 1_800_000_000, increment: 1 }), None);
    }
}
