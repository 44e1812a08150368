//! Defines the feature versions. No other module compares version numbers.
//!
//! A release has one version, which covers all the formats that the release adds. Members of this release and of the
//! [previous one](Features::PREVIOUS) can form a replica set, and stored data of every version opens.

use crate::error::StorageError;

/// The feature version of this program. A command that requires more is not applied, because members would diverge.
pub const FEATURE: u32 = 15;

/// Before a feature version: the id of the parameter which records that all members know it.
const RECORD_PREFIX: &str = "featureVersion.";

/// A difference between feature versions.
///
/// A feature that the previous release has is always in force. Such a feature stays here only while stored data from before the
/// feature must be read as it was written, and its comment names that data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Scans test their matches in place. The updates and deletions in earlier logs end their windows by another count of steps.
    Effects,
    /// New collections keep the order of insertion. The commands in earlier logs create collections in the order of `_id`.
    InsertionOrder,
    /// Writes record events. The commands in earlier logs record none.
    Streams,
    /// The limit of databases is 10,000. The creations in earlier logs were refused from 1,024 databases on.
    Tenants,
    /// Cluster times have the seconds of the wall clock. Earlier entries have no tick, and their times are in 1970.
    ClusterClock,
    /// Streams hand out no token at the event of another collection. Tokens for earlier entries can name such an event.
    OwnTokens,
    /// Users don't count against the limit of system records. In earlier logs, users were refused at that limit.
    TenantLifecycle,
    /// Users' `customData` is in objects of its own in backups. The archived form of earlier entries contains that data.
    DetachedCustomData,
    /// Search indexes have their second format. The commands in earlier logs build the first format.
    SecondSearchFormat,
    /// The privileges of roles on collections are in objects of their own in backups.
    DetachedPrivileges,
    /// A new store of backups gets an id, which is a part of the id of its place in the ledger.
    StoreIds,
    /// New search indexes have the third format of their entries.
    ThirdSearchFormat,
}

impl Feature {
    /// The first version that has this feature.
    pub const fn since(self) -> u32 {
        match self {
            Self::Effects | Self::InsertionOrder => 7,
            Self::Streams => 9,
            Self::Tenants | Self::ClusterClock | Self::OwnTokens => 12,
            Self::TenantLifecycle => 13,
            Self::DetachedCustomData | Self::SecondSearchFormat => 14,
            Self::DetachedPrivileges | Self::StoreIds | Self::ThirdSearchFormat => 15,
        }
    }
}

/// The features of a version: of a program, of a command, or the one in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Features(u32);

impl Features {
    /// The features of this program.
    pub const OWN: Self = Self(FEATURE);

    /// The features of the previous release, the only other release whose members can be in a replica set with this program. The
    /// version in force is never lower.
    pub const PREVIOUS: Self = Self(14);

    /// The features of the releases that can be in force.
    pub const SUPPORTED: [Self; 2] = [Self::PREVIOUS, Self::OWN];

    /// The features of `version`.
    pub const fn of(version: u32) -> Self {
        Self(version)
    }

    /// The number in commands, copies and messages.
    pub const fn version(self) -> u32 {
        self.0
    }

    /// Whether `feature` may be used.
    pub const fn has(self, feature: Feature) -> bool {
        self.covers(feature.since())
    }

    /// Whether all of `version` may be used.
    pub const fn covers(self, version: u32) -> bool {
        self.0 >= version
    }

    /// The release whose rules these are, as users know it.
    pub const fn release(self) -> &'static str {
        match self.0 {
            ..12 => "0.1.0",
            12 => "0.2.0",
            13 => "0.3.0",
            14 => "0.4.0",
            15.. => "0.5.0",
        }
    }

    /// Refuses data of a `version` that is newer than this program.
    ///
    /// # Errors
    /// `Feature`.
    pub fn check_known(version: u32) -> Result<(), StorageError> {
        match Self::OWN.covers(version) {
            true => Ok(()),
            false => Err(StorageError::Feature { needed: version, known: FEATURE }),
        }
    }

    /// The id of the parameter which records that all members have these features.
    pub fn record_id(self) -> String {
        format!("{RECORD_PREFIX}{}", self.0)
    }

    /// The ids of the parameters that each record that all members know `feature`. A new replica set has only that of its own version.
    pub(crate) fn record_ids_with(feature: Feature) -> impl Iterator<Item = String> {
        (feature.since()..=FEATURE).map(|version| Self(version).record_id())
    }

    /// The features that the parameter `id` records; `None` for any other parameter.
    pub fn of_record(id: &str) -> Option<Self> {
        id.strip_prefix(RECORD_PREFIX)?.parse().ok().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_features_are_those_of_this_release() {
        let minor = |release: &str| release.rsplit_once('.').unwrap().0.to_owned();
        assert_eq!(minor(Features::OWN.release()), minor(env!("CARGO_PKG_VERSION")));
        assert_eq!(Features::PREVIOUS.version() + 1, FEATURE);
        assert_eq!([12, 13, 14].map(|version| Features::of(version).release()), ["0.2.0", "0.3.0", "0.4.0"]);
        assert_eq!([4, 5, 11].map(|version| Features::of(version).release()), ["0.1.0"; 3]);
    }
}
