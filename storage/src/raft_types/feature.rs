//! What the members of a replica set may use: the one place that compares feature versions.
//!
//! A release has one version, which covers all that it adds. Rolling upgrades come from 4, 5, 11, 12 and 13; data of every version opens.

use crate::error::StorageError;

/// The feature version of this program. A command that requires more is not applied, because members would diverge.
pub const FEATURE: u32 = 14;

/// Before a feature version: the id of the parameter which records that all members know it.
const RECORD_PREFIX: &str = "featureVersion.";

/// Something that older programs would refuse, or do differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// Users and their logins.
    Users,
    /// Backups.
    Backups,
    /// Collations, and filters and updates above 16 MiB.
    Collations,
    /// Key settings that require a private network.
    PrivateNetworks,
    /// Results of inserts with the time of their `_id`s.
    TimedIds,
    /// The leader evaluates commands, and the log contains their effects.
    Effects,
    /// New collections keep the order of insertion.
    InsertionOrder,
    /// Transactions, `$$CLUSTER_TIME`, and parameters of the replica set.
    Transactions,
    /// Events, images and capped collections.
    Streams,
    /// Members can continue a command with whichever plan a leader has begun it.
    Trials,
    /// Snapshots are checked by CRC-32.
    SnapshotCrc,
    /// Views, time series and clustered collections; text, geospatial and wildcard indexes.
    Kinds,
    /// All of a MongoDB dump: custom roles, restrictions, SCRAM-SHA-1, UUIDs and buckets.
    Dumps,
    /// Snapshots with packed entries.
    PackedSnapshots,
    /// Streams hand out no token at the event of another collection.
    OwnTokens,
    /// The record of backups has deletions, which any leader finishes.
    BackupDeletion,
    /// An effect that is too large for one entry spans several.
    SpanningEffects,
    /// Customer keys in other services than AWS, and standby keys.
    KeyServices,
    /// Tenants: encrypted sections, and images in snapshots and backups.
    Tenants,
    /// Cluster times have the seconds of the wall clock.
    ClusterClock,
    /// Documents of more than 100 levels, and `<>:|?` in the names of databases.
    WiderLimits,
    /// Members report their stored votes to a leader.
    StoredVotes,
    /// Large inserts into a time series store buckets.
    Buckets,
    /// Managed keys, quotas, logins, restores and erasure of tenants; their wraps are objects of their own in backups.
    TenantLifecycle,
    /// A member gets a copy one database at a time, with the log beside it.
    Copies,
    /// Indexes for vector and text search.
    Search,
    /// The log records its founding, and calls between members name it.
    Foundings,
    /// Members report their clocks, disks and priorities to each other.
    Vitals,
    /// A restore of a tenant records its copies and its undo point.
    PrivateRestores,
    /// Users' `customData` is in objects of its own in backups, which an erasure destroys.
    DetachedCustomData,
    /// Backup stores in Google Cloud Storage and Azure Blob Storage.
    CloudStores,
    /// The leader executes the gRPC calls that followers forward.
    ForwardedCalls,
    /// The unflushed writes of small databases are stored in shared files, and followers leave such databases closed.
    SharedBacklogs,
    /// Search indexes have their second format, and an insert can leave documents for a further entry.
    SecondSearchFormat,
}

impl Feature {
    /// The first version that has it.
    pub const fn since(self) -> u32 {
        match self {
            Self::Users | Self::Backups | Self::Collations | Self::PrivateNetworks | Self::TimedIds => 5,
            Self::Effects | Self::InsertionOrder => 7,
            Self::Transactions => 8,
            Self::Streams | Self::Trials | Self::SnapshotCrc => 9,
            Self::Kinds => 10,
            Self::Dumps | Self::PackedSnapshots => 11,
            Self::OwnTokens
            | Self::BackupDeletion
            | Self::SpanningEffects
            | Self::KeyServices
            | Self::Tenants
            | Self::ClusterClock
            | Self::WiderLimits
            | Self::StoredVotes
            | Self::Buckets => 12,
            Self::TenantLifecycle | Self::Copies | Self::Search => 13,
            Self::Foundings
            | Self::Vitals
            | Self::PrivateRestores
            | Self::DetachedCustomData
            | Self::CloudStores
            | Self::ForwardedCalls
            | Self::SharedBacklogs
            | Self::SecondSearchFormat => 14,
        }
    }
}

/// The features of a version: of a program, of a command, or the one in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Features(u32);

impl Features {
    /// Those of this program.
    pub const OWN: Self = Self(FEATURE);

    /// Those of the oldest programs that can be in a replica set with this one. They don't report their version.
    pub const OLDEST: Self = Self(4);

    /// The features of each release.
    pub const RELEASES: [Self; 4] = [Self::OLDEST, Self(12), Self(13), Self::OWN];

    /// The features of the releases that a member can hold in force, so that the replica set can go back to them.
    pub const HOLDABLE: [Self; 2] = [Self(13), Self::OWN];

    /// Those of `version`.
    pub const fn of(version: u32) -> Self {
        Self(version)
    }

    /// The number in commands, snapshots and messages.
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

    /// The id of the parameter which records that all members have them; `None` if they have no parameters.
    pub fn record_id(self) -> Option<String> {
        self.has(Feature::Transactions).then(|| format!("{RECORD_PREFIX}{}", self.0))
    }

    /// The ids of the parameters that each record that all members know `feature`. A new replica set has only that of its own version.
    pub(crate) fn record_ids_with(feature: Feature) -> impl Iterator<Item = String> {
        (feature.since()..=FEATURE).filter_map(|version| Self(version).record_id())
    }

    /// Those that the parameter `id` records, if it is such a one.
    pub(crate) fn of_record(id: &str) -> Option<Self> {
        id.strip_prefix(RECORD_PREFIX)?.parse().ok().map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_features_are_those_of_this_release() {
        let minor = |release: &str| release.rsplit_once('.').unwrap().0.to_owned();
        assert_eq!(minor(Features::of(u32::MAX).release()), minor(env!("CARGO_PKG_VERSION")));
        assert_eq!([12, 13, 14].map(|version| Features::of(version).release()), ["0.2.0", "0.3.0", "0.4.0"]);
        assert_eq!([4, 5, 11].map(|version| Features::of(version).release()), ["0.1.0"; 3]);
    }
}
