//! `keyring/denied.json`: denials that must survive a restart.
//!
//! ```json
//! { "format": 1, "denied": [ { "key": "mrk-…", "region": "eu-central-1", "since": "2026-01-01T00:00:00Z" } ] }
//! ```
//!
//! Without this file, a member that was denied access and then restarted without a network would not know of the
//! denial, and would use another Region. A Region that the member depends on is added at its first denial, and removed
//! when it grants access. The file contains no secrets, and is no protection against anyone who can write to the
//! directory.

use std::collections::BTreeSet;
use std::path::Path;

use coffer_keyring::Timestamp;
use coffer_keyring::kms::{KeyName, Region};
use serde::{Deserialize, Serialize};

use super::small_file::SmallFile;
use super::state_file::StateFile;

const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Denials {
    format: u32,
    denied: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Entry {
    key: String,
    region: Region,
    since: Timestamp,
}

impl StateFile<Denials> {
    /// Opens the file in the keyring directory `dir`.
    pub(super) fn of_denials(dir: &Path) -> Self {
        Self::open(SmallFile::new(dir.join("denied.json")), "the stored denials")
    }

    /// The Regions in which `key` was denied.
    pub(super) fn denials_of(&self, key: &KeyName) -> BTreeSet<Region> {
        self.entries_of(key).into_iter().map(|entry| entry.region).collect()
    }

    /// Makes `regions` the denials of `key`, and forgets those of other keys. A denial that is known already keeps its time.
    pub(super) fn set_denials(&self, key: &KeyName, regions: &BTreeSet<Region>) {
        if self.denials_of(key) == *regions {
            return;
        }
        let known = self.entries_of(key);
        let entry = |region: &Region| {
            let since = known.iter().find(|entry| entry.region == *region).map(|entry| entry.since);
            Entry {
                key: key.id().to_owned(),
                region: region.clone(),
                since: since.unwrap_or_else(Timestamp::now),
            }
        };
        let denied = Vec::from_iter(regions.iter().map(entry));
        self.set((!denied.is_empty()).then_some(Denials { format: FORMAT, denied }));
    }

    fn entries_of(&self, key: &KeyName) -> Vec<Entry> {
        self.get()
            .into_iter()
            .flat_map(|denials| denials.denied)
            .filter(|entry| entry.key == key.id())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(digit: char) -> KeyName {
        let id = "0123456789abcdef0123456789abcdef".replacen('0', &digit.to_string(), 1);
        KeyName::parse(&format!("arn:aws:kms:eu-central-1:111122223333:key/mrk-{id}")).unwrap()
    }

    #[test]
    fn a_denial_survives_until_access() {
        let dir = tempfile::tempdir().unwrap();
        let home = Region::parse("eu-central-1").unwrap();
        let away = Region::parse("eu-west-1").unwrap();
        let both: BTreeSet<_> = [home.clone(), away].into();
        let stored = || StateFile::of_denials(dir.path());
        let store = |regions: &BTreeSet<Region>| {
            let file = stored();
            file.set_denials(&key('0'), regions);
            file.save();
        };
        assert!(stored().denials_of(&key('0')).is_empty());
        store(&both);
        assert_eq!(stored().denials_of(&key('0')), both);
        assert!(stored().denials_of(&key('1')).is_empty(), "a denial is about one key");
        store(&[home.clone()].into());
        assert_eq!(stored().denials_of(&key('0')), [home].into());
        store(&BTreeSet::new());
        assert!(!dir.path().join("denied.json").exists());
    }
}
