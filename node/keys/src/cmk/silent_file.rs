//! `keyring/silent.json`: since when the home Region has been unreachable, if `health.max_unreachable` limits that.
//!
//! ```json
//! { "format": 1, "key": "mrk-…", "region": "eu-central-1", "since": "2026-01-01T00:00:00Z" }
//! ```
//!
//! Without this file, each restart of a member would reset the time limit. Like the stored denials, the file is no
//! protection against anyone who can write to the directory.

use std::path::Path;
use std::time::Duration;

use coffer_keyring::Timestamp;
use coffer_keyring::kms::{KeyName, Region};
use serde::{Deserialize, Serialize};

use super::small_file::SmallFile;
use super::state_file::StateFile;

const FORMAT: u32 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HomeOutage {
    format: u32,
    key: String,
    region: Region,
    since: Timestamp,
}

impl StateFile<HomeOutage> {
    /// Opens the file in the keyring directory `dir`.
    pub(super) fn of_home_outage(dir: &Path) -> Self {
        Self::open(SmallFile::new(dir.join("silent.json")), "since when the home Region has been unreachable")
    }

    /// Returns how long the Region `home` of `key` has been unreachable; zero if no such outage is stored.
    pub(super) fn lasts(&self, key: &KeyName, home: &Region) -> Duration {
        let outage = self.outage_of(key, home);
        let seconds = outage.map_or(0, |outage| Timestamp::now().unix().saturating_sub(outage.since.unix()));
        Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
    }

    /// Notes that `home` has been unreachable for `lasts`, or with `None` that the Region has answered. An outage that is known
    /// already keeps its start time.
    pub(super) fn set_outage(&self, key: &KeyName, home: &Region, lasts: Option<Duration>) {
        self.set(lasts.and_then(|lasts| {
            let since =
                Timestamp::from_unix(Timestamp::now().unix().saturating_sub_unsigned(lasts.as_secs()))?;
            let fresh = HomeOutage { format: FORMAT, key: key.id().to_owned(), region: home.clone(), since };
            Some(self.outage_of(key, home).unwrap_or(fresh))
        }));
    }

    fn outage_of(&self, key: &KeyName, home: &Region) -> Option<HomeOutage> {
        self.get().filter(|outage| outage.key == key.id() && outage.region == *home)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_is_kept_from_its_beginning_until_an_answer() {
        let dir = tempfile::tempdir().unwrap();
        let arn = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";
        let key = KeyName::parse(arn).unwrap();
        let home = key.region().clone();
        let away = Region::parse("eu-west-1").unwrap();
        let secs = Duration::from_secs;
        let file = StateFile::of_home_outage(dir.path());
        assert_eq!(file.lasts(&key, &home), secs(0));
        file.set_outage(&key, &home, Some(secs(500)));
        file.set_outage(&key, &home, Some(secs(3)));
        file.save();
        let again = StateFile::of_home_outage(dir.path());
        assert!((secs(500)..secs(600)).contains(&again.lasts(&key, &home)));
        assert_eq!(again.lasts(&key, &away), secs(0), "it is about one Region");
        again.set_outage(&key, &home, None);
        again.save();
        assert!(!dir.path().join("silent.json").exists());
        assert_eq!(again.lasts(&key, &home), secs(0));
    }
}
