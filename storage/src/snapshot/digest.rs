//! The checksum of a database in a snapshot: over its packed entries, in key order. It finds mistakes; TLS prevents
//! forgery.

use coffer_proto::internal::v1::SnapshotDatabase;
use sha2::{Digest, Sha256};

use super::entries;
use crate::Feature;
use crate::Features;

/// Counts and hashes the entries of one database.
pub struct DatabaseDigest {
    database: u64,
    entries: u64,
    hasher: Hasher,
}

enum Hasher {
    Crc32(crc32fast::Hasher),
    /// What older members expect; it takes a tenth of a snapshot's time.
    Sha256(Sha256),
}

impl Hasher {
    fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc32(hasher) => hasher.update(bytes),
            Self::Sha256(hasher) => hasher.update(bytes),
        }
    }

    fn finish(self) -> Vec<u8> {
        match self {
            Self::Crc32(hasher) => hasher.finalize().to_be_bytes().to_vec(),
            Self::Sha256(hasher) => hasher.finalize().to_vec(),
        }
    }
}

impl DatabaseDigest {
    /// Begins with a database of a snapshot that has this `feature` version.
    pub fn new(database: u64, feature: u32) -> Self {
        let hasher = match Features::of(feature).has(Feature::SnapshotCrc) {
            true => Hasher::Crc32(crc32fast::Hasher::new()),
            false => Hasher::Sha256(Sha256::new()),
        };
        Self { database, entries: 0, hasher }
    }

    /// The database.
    pub fn database(&self) -> u64 {
        self.database
    }

    /// Takes an entry in.
    pub fn add(&mut self, key: &[u8], value: &[u8]) {
        self.entries += 1;
        entries::pack(key, value, |part| self.hasher.update(part));
    }

    /// Takes `count` entries in.
    pub(super) fn add_packed(&mut self, packed: &[u8], count: u64) {
        self.entries += count;
        self.hasher.update(packed);
    }

    /// The line of the trailer.
    pub fn finish(self) -> SnapshotDatabase {
        SnapshotDatabase {
            database_id: self.database,
            entries: self.entries,
            hash: self.hasher.finish().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_members_get_the_hash_that_they_know() {
        let of = |feature| {
            let mut digest = DatabaseDigest::new(1, feature);
            digest.add(b"k", b"v");
            digest.finish().hash
        };
        let hashed = b"\0\0\0\0\0\0\0\x01k\0\0\0\x01v";
        assert_eq!(of(8), Sha256::digest(hashed)[..]);
        assert_eq!(of(9), crc32fast::hash(hashed).to_be_bytes()[..]);
    }
}
