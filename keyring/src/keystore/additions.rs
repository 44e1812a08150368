//! The databases that have gained keys since a large keystore was last replaced.
//!
//! ```text
//! keyring/keystore.added.json
//! {"base":HEX,"databases":[DATABASE,…],"tag":HEX}
//! ```
//!
//! Invariants:
//! - They count only beside the keystore whose tag is `base`. Its next replacement has them all, and deletes this file.
//! - No key is destroyed through them.

use serde::{Deserialize, Serialize};

use super::{DatabaseEntry, KeystoreBody};
use crate::secret::MacKey;

/// When a keystore gets additions instead of being replaced.
#[derive(Clone, Copy)]
pub(crate) struct AdditionLimits {
    /// A keystore with fewer databases is replaced in a few milliseconds. Releases without this file can't have more than the default.
    from_databases: usize,
    /// After so many additions, the keystore is replaced.
    max_databases: usize,
}

impl Default for AdditionLimits {
    fn default() -> Self {
        Self { from_databases: 1026, max_databases: 256 }
    }
}

const PURPOSE: &[u8] = b"coffer keystore additions v1";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Additions {
    #[serde(with = "hex::serde")]
    pub(super) base: [u8; 32],
    /// Sorted by id. Each replaces the keystore's entry, if that has one.
    databases: Vec<DatabaseEntry>,
    #[serde(with = "hex::serde")]
    tag: [u8; 32],
}

impl Additions {
    /// None yet, for the keystore with the tag `base`.
    pub(crate) fn none(base: [u8; 32]) -> Self {
        Self { base, databases: Vec::new(), tag: [0; 32] }
    }

    /// These with `entry`, if that is worth it for a keystore with so many `databases`.
    pub(crate) fn with(
        &self,
        databases: usize,
        entry: &DatabaseEntry,
        key: &MacKey,
        limits: AdditionLimits,
    ) -> Option<Self> {
        if databases < limits.from_databases || self.databases.len() >= limits.max_databases {
            return None;
        }
        let mut more = self.clone();
        put(&mut more.databases, entry);
        more.tag = key.tag(&[PURPOSE, &more.base, &more.canonical()]);
        Some(more)
    }

    pub(super) fn verify(&self, key: &MacKey) -> bool {
        key.verify(&[PURPOSE, &self.base, &self.canonical()], &self.tag)
    }

    pub(super) fn add_to(&self, body: &mut KeystoreBody) {
        self.databases.iter().for_each(|entry| put(&mut body.databases, entry));
    }

    fn canonical(&self) -> Vec<u8> {
        serde_json::to_vec(&self.databases).expect("entries are plain data")
    }
}

pub(super) fn put(databases: &mut Vec<DatabaseEntry>, entry: &DatabaseEntry) {
    match databases.binary_search_by_key(&entry.id, |database| database.id) {
        Ok(at) => databases[at] = entry.clone(),
        Err(at) => databases.insert(at, entry.clone()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;
    use std::sync::Arc;

    use coffer_disk::RealDisk;

    use super::AdditionLimits;
    use crate::doubles::TestCmk;
    use crate::{ClusterId, DatabaseId, KeyOwner, Keyring, MemberId};

    async fn open(dir: &Path) -> Result<Keyring, String> {
        let cluster = ClusterId::parse("6a4d2f0e-5b1c-4e7a-9f3d-2c8b7a6e5d4c").unwrap();
        let cmk = TestCmk::in_dir(&dir.join("kms"));
        let path = dir.join("keystore.json");
        cmk.keyring(&path, cluster, MemberId(1), Arc::new(RealDisk)).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_new_database_rewrites_no_other_key_and_a_dropped_one_does_not_come_back() {
        let dir = tempfile::tempdir().unwrap();
        let [keystore, added] = ["keystore.json", "keystore.added.json"].map(|name| dir.path().join(name));
        let keyring = open(dir.path()).await.unwrap();
        keyring.set_addition_limits(AdditionLimits { from_databases: 3, max_databases: 4 });
        let mut rewrites = Vec::new();
        for id in 1..=10 {
            let before = fs::read(&keystore).unwrap();
            keyring.create_database(DatabaseId(id), id).unwrap();
            rewrites.extend((fs::read(&keystore).unwrap() != before).then_some(id));
            assert_eq!(open(dir.path()).await.unwrap().databases(), keyring.databases());
        }
        assert_eq!(rewrites, [1, 2, 7]);
        keyring.add_database_key(DatabaseId(1), 5).unwrap();
        assert_eq!(open(dir.path()).await.unwrap().versions(KeyOwner::Database(DatabaseId(1))).len(), 2);

        let left = fs::read_to_string(&added).unwrap();
        fs::write(&added, left.replace("\"round\":5", "\"round\":6")).unwrap();
        assert!(open(dir.path()).await.unwrap_err().contains("MAC"));
        keyring.drop_database(DatabaseId(9), 20).unwrap();
        assert!(!added.exists());
        // As after a crash between the two steps.
        fs::write(&added, left).unwrap();
        let again = open(dir.path()).await.unwrap();
        assert_eq!(again.databases(), keyring.databases());
        again.next_incarnation().unwrap();
        assert!(!added.exists());
    }
}
