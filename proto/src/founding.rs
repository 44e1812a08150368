//! Tells apart replica sets that have the same id.
//!
//! The id is in the configuration, so members that start on empty directories can found a second replica set with that id. And the members
//! that a recovery from a survivor has left behind can come back. Both are told from the real replica set by their [`Founding`].

use std::cmp::Reverse;
use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

use tonic::metadata::MetadataMap;

/// The metadata that carries a [`Founding`]: in calls between members, and in the response to `Admin/Status`.
pub const FOUNDING_METADATA: &str = "coffer-founding";

/// Identifies one history of a replica set. The default stands for a replica set that was restored, or founded by release 0.3.0 or earlier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Founding {
    /// When the replica set was founded, in milliseconds since 1970.
    pub founded_ms: i64,
    /// A random number, drawn at the founding and again at each recovery.
    pub nonce: u64,
    /// How often the replica set was recovered from a survivor.
    pub recoveries: u32,
}

impl Founding {
    /// Whether this is the real replica set, and `other` must stop: this one was founded earlier, or was recovered from `other`. Of two
    /// different foundings, exactly one prevails.
    pub fn prevails_over(&self, other: &Self) -> bool {
        let rank = |founding: &Self| (founding.founded_ms, Reverse(founding.recoveries), founding.nonce);
        rank(self) < rank(other)
    }

    /// Reads the founding from `metadata`. Returns `None` if the sender belongs to no replica set yet, or is sealed.
    pub fn from_metadata(metadata: &MetadataMap) -> Option<Self> {
        let mut parts = metadata.get(FOUNDING_METADATA)?.to_str().ok()?.split('/');
        Some(Self {
            founded_ms: parts.next()?.parse().ok()?,
            nonce: parts.next()?.parse().ok()?,
            recoveries: parts.next()?.parse().ok()?,
        })
    }

    /// Adds the founding to `metadata`.
    pub fn add_to(&self, metadata: &mut MetadataMap) {
        let text = format!("{}/{}/{}", self.founded_ms, self.nonce, self.recoveries);
        metadata.insert(FOUNDING_METADATA, text.parse().expect("digits and slashes are valid in metadata"));
    }
}

impl fmt::Display for Founding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        /// The last second that RFC 3339 can express.
        const END_OF_9999: u64 = 253_402_300_799;
        match self.founded_ms {
            ..=0 => f.write_str("founded by an earlier release or a restore")?,
            ms => {
                let time = UNIX_EPOCH + Duration::from_secs((ms.unsigned_abs() / 1000).min(END_OF_9999));
                write!(f, "founded {}", humantime::format_rfc3339_seconds(time))?;
            }
        }
        match self.recoveries {
            0 => Ok(()),
            1 => f.write_str(" and recovered from a survivor"),
            count => write!(f, " and recovered from a survivor {count} times"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_founding_prevails_unless_it_was_recovered() {
        let first = Founding { founded_ms: 1_000, nonce: 9, recoveries: 0 };
        let second = Founding { founded_ms: 2_000, nonce: 1, recoveries: 3 };
        let recovered = Founding { nonce: 10, recoveries: 1, ..first };
        let recovered_elsewhere = Founding { nonce: 11, ..recovered };
        let order = [Founding::default(), recovered, recovered_elsewhere, first, second];
        for (place, one) in order.iter().enumerate() {
            for (other_place, other) in order.iter().enumerate() {
                assert_eq!(one.prevails_over(other), place < other_place, "{one:?} against {other:?}");
            }
        }
    }

    #[test]
    fn a_founding_travels_in_metadata() {
        let founding = Founding { founded_ms: 1_799_116_800_000, nonce: u64::MAX, recoveries: 1 };
        let mut metadata = MetadataMap::new();
        assert_eq!(Founding::from_metadata(&metadata), None);
        founding.add_to(&mut metadata);
        assert_eq!(Founding::from_metadata(&metadata), Some(founding));
        assert_eq!(founding.to_string(), "founded 2027-01-05T02:40:00Z and recovered from a survivor");
        metadata.insert(FOUNDING_METADATA, "1/2".parse().unwrap());
        assert_eq!(Founding::from_metadata(&metadata), None);
    }
}
