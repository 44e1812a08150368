//! MongoDB's cluster time, by which sessions read their own writes from any member, and streams find their start.
//!
//! It names a log entry: the seconds are those of the replica set's [clock](crate::ClusterClock), and the increment is the lower
//! half of the index. An entry that the clock doesn't cover is *undated*: its seconds hold the upper half, and lie in January 1970.

use bson::Timestamp;
use coffer_document::Variables;

/// Drivers treat a timestamp of 0 as missing, so seconds start at 1.
const SECOND: u64 = 1 << 32;

/// Undated times are below this.
const FIRST_DATED: u64 = 1 << 52;

/// A timestamp as one number, which for an undated entry is its index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterTime(pub u64);

impl ClusterTime {
    /// That of the entry `index` in a `second` since 1970.
    pub(crate) fn dated(second: u32, index: u64) -> Self {
        Timestamp { time: second, increment: index as u32 }.into()
    }

    /// Whether its seconds are those of a wall clock.
    pub fn is_dated(self) -> bool {
        self.0 >= FIRST_DATED
    }

    /// The index of its entry, if that is less than two billion entries from `near`.
    pub fn index(self, near: u64) -> u64 {
        let ahead = (self.0 as u32).wrapping_sub(near as u32).cast_signed();
        if self.is_dated() { near.saturating_add_signed(ahead.into()) } else { self.0 }
    }

    /// As clients see it.
    pub fn timestamp(self) -> Timestamp {
        Timestamp { time: (self.0.saturating_add(SECOND) >> 32) as u32, increment: self.0 as u32 }
    }

    /// Defines `$$CLUSTER_TIME`.
    pub fn define(self, variables: Variables) -> Variables {
        variables.with("CLUSTER_TIME", Some(self.timestamp().into()))
    }
}

impl From<Timestamp> for ClusterTime {
    fn from(Timestamp { time, increment }: Timestamp) -> Self {
        Self((u64::from(time) * SECOND + u64::from(increment)).saturating_sub(SECOND))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_names_its_entry_with_and_without_a_date() {
        for index in [0, 1, u64::from(u32::MAX), 1 << 32, 1 << 48] {
            for time in [ClusterTime(index), ClusterTime::dated(1_800_000_000, index)] {
                let back = ClusterTime::from(time.timestamp());
                assert_eq!(
                    [index.saturating_sub(1000), index + 1000].map(|near| back.index(near)),
                    [index; 2]
                );
            }
        }
        assert_eq!(ClusterTime(7).timestamp(), Timestamp { time: 1, increment: 7 });
        assert_eq!(ClusterTime::from(Timestamp { time: 0, increment: 7 }), ClusterTime(0));
    }
}
