//! Ranges that hold only deleted keys. RocksDB steps over each until a compaction removes it, so the head of a queue
//! would take longer to find with every finished job. Scans start behind the known gaps instead.
//!
//! RocksDB's own `min_tombstones_for_range_conversion` is experimental, and lets reads write deletions.
//!
//! Invariant: no write after the version `since` of a gap has put a key into it. So if it was seen empty in that version,
//! it is empty in all later ones. Versions are named by their `writes_end`.

use std::ops::{Range, RangeInclusive};

use parking_lot::Mutex;

/// Each costs every write batch a search among its keys. The oldest are forgotten.
const MAX_GAPS: usize = 32;

type Keys = Range<Vec<u8>>;

/// Those of one instance.
#[derive(Default)]
pub struct Gaps(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The version of the last write, which may be in progress.
    newest: u64,
    gaps: Vec<Gap>,
}

struct Gap {
    keys: Keys,
    since: u64,
    /// Otherwise it was seen empty only in an earlier version, and is watched until a scan sees it again.
    is_empty: bool,
}

impl Gaps {
    /// Before the write of `version`. `put_in` gives the first and the last key that it puts into a range.
    pub fn announce<'k>(&self, version: u64, put_in: impl Fn(&Keys) -> Option<RangeInclusive<&'k [u8]>>) {
        let known = &mut *self.0.lock();
        known.newest = version;
        let mut behind = Vec::new();
        for gap in &mut known.gaps {
            if let Some(put) = put_in(&gap.keys) {
                let end = std::mem::replace(&mut gap.keys.end, put.start().to_vec());
                behind.push(Gap { keys: [*put.end(), &[0]].concat()..end, ..*gap });
            }
        }
        // As the oldest: every new job of a queue splits off a piece, which must not displace its head.
        known.gaps.splice(..0, behind);
        known.trim();
    }

    /// Notes that `version` has nothing in `keys`.
    pub fn note(&self, keys: Keys, version: u64) {
        let known = &mut *self.0.lock();
        let is_within = |gap: &Gap, keys: &Keys| keys.start <= gap.keys.start && gap.keys.end <= keys.end;
        let is_newest = version == known.newest;
        let watched = known
            .gaps
            .extract_if(.., |gap| !gap.is_empty && gap.since <= version && overlap(&gap.keys, &keys));
        let common = |gap: Gap| gap.keys.start.max(keys.start.clone())..gap.keys.end.min(keys.end.clone());
        let mut empty: Vec<Keys> = watched.map(common).collect();
        if is_newest {
            empty = vec![keys];
        } else if !known.gaps.iter().any(|gap| !gap.is_empty && overlap(&gap.keys, &keys)) {
            known.gaps.push(Gap { keys, since: known.newest, is_empty: false });
        }
        for keys in empty {
            known.gaps.retain(|gap| !(gap.is_empty && is_within(gap, &keys)));
            known.gaps.push(Gap { keys, since: version, is_empty: true });
        }
        known.trim();
    }

    /// The gaps of `version` that overlap `keys`, sorted by their starts.
    pub fn within(&self, keys: &Keys, version: u64) -> Vec<Keys> {
        let is_valid = |gap: &&Gap| gap.is_empty && gap.since <= version && overlap(&gap.keys, keys);
        let mut gaps: Vec<Keys> =
            self.0.lock().gaps.iter().filter(is_valid).map(|gap| gap.keys.clone()).collect();
        gaps.sort_by(|a, b| a.start.cmp(&b.start));
        gaps
    }
}

impl Known {
    fn trim(&mut self) {
        self.gaps.retain(|gap| !gap.keys.is_empty());
        self.gaps.drain(..self.gaps.len().saturating_sub(MAX_GAPS));
    }
}

fn overlap(a: &Keys, b: &Keys) -> bool {
    a.start < b.end && b.start < a.end
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::RngExt;

    use super::*;

    #[test]
    fn a_gap_hides_no_key_of_any_version() {
        let mut random = coffer_testkit::seeded();
        let gaps = Gaps::default();
        let mut versions = vec![BTreeSet::<Vec<u8>>::new()];
        let mut used = 0;
        for version in 1..5000 {
            let put: BTreeSet<Vec<u8>> =
                (0..random.random_range(0..3)).map(|_| vec![random.random_range(0..200)]).collect();
            gaps.announce(version as u64, |keys| {
                Some(&put.range(keys.clone()).next()?[..]..=&put.range(keys.clone()).next_back()?[..])
            });
            let kept = versions[version - 1].iter().filter(|_| random.random_ratio(4, 5)).cloned();
            versions.push(kept.chain(put).collect());
            // Never the newest, as under a steady load.
            let read = version.saturating_sub(random.random_range(1..4));
            let start = vec![random.random_range(0..4) * 50];
            let end = versions[read].range(start.clone()..).next().cloned().unwrap_or(vec![255]);
            gaps.note(start..end, read as u64);
            for (read, keys) in versions.iter().enumerate().rev().take(5) {
                for gap in gaps.within(&(vec![]..vec![255]), read as u64) {
                    assert_eq!(keys.range(gap).next(), None);
                    used += 1;
                }
            }
        }
        assert!(used > 5000, "{used}");
    }
}
