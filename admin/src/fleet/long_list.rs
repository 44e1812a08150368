//! A list that takes the leader up to a second once it has thousands of entries, so that pages use an earlier copy.
//!
//! Only names are kept this way, never states. Like all names, they stay in memory, and only while the cluster has a leader.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_client::tenants::Tenant;
use parking_lot::Mutex;

/// How often a copy is read again while pages use it.
const REFRESH_PERIOD: Duration = Duration::from_secs(60);

pub struct LongList<T> {
    /// A list with at most so many entries is not kept, so pages always show it as it is now.
    short: usize,
    kept: Mutex<Option<Kept<T>>>,
}

struct Kept<T> {
    entries: Arc<[T]>,
    /// When it was read, or when a caller last took on reading it again.
    refreshed: Instant,
}

/// What a search knows of a tenant.
pub struct TenantEntry {
    pub name: String,
    /// Its name, its key and its databases, each in lower case and on a line of its own.
    lines: String,
}

impl<T> LongList<T> {
    pub fn new(short: usize) -> Self {
        Self { short, kept: Mutex::default() }
    }

    /// `None` if the list is short, or has not been read.
    pub fn kept(&self) -> Option<Arc<[T]>> {
        self.kept.lock().as_ref().map(|kept| kept.entries.clone())
    }

    /// Replaces the copy by a list that was read just now.
    pub fn replace(&self, entries: impl ExactSizeIterator<Item = T>) {
        let is_long = entries.len() > self.short;
        let kept = is_long.then(|| Kept { entries: entries.collect(), refreshed: Instant::now() });
        *self.kept.lock() = kept;
    }

    /// Whether the caller should read the list again in the background. Only one caller in each period should.
    pub fn claim_refresh(&self, now: Instant) -> bool {
        let mut kept = self.kept.lock();
        let due =
            kept.as_mut().filter(|kept| now.saturating_duration_since(kept.refreshed) >= REFRESH_PERIOD);
        due.map(|kept| kept.refreshed = now).is_some()
    }

    pub fn forget(&self) {
        *self.kept.lock() = None;
    }
}

impl TenantEntry {
    pub fn of(tenant: &Tenant) -> Self {
        let texts = [&tenant.name, &tenant.key].into_iter().chain(&tenant.databases);
        let lines = Vec::from_iter(texts.map(|text| text.to_lowercase())).join("\n");
        Self { name: tenant.name.clone(), lines }
    }

    /// Whether its name, its key or the name of a database contains `text`, which is in lower case.
    pub fn matches(&self, text: &str) -> bool {
        self.lines.contains(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_list_is_kept_and_one_caller_in_a_period_refreshes_it() {
        let list = LongList::new(2);
        list.replace(0..3);
        assert_eq!(list.kept().as_deref(), Some(&[0, 1, 2][..]));
        let later = Instant::now() + REFRESH_PERIOD;
        assert_eq!(
            [later - REFRESH_PERIOD / 2, later, later].map(|now| list.claim_refresh(now)),
            [false, true, false]
        );
        list.replace(0..2);
        assert!(list.kept().is_none() && !list.claim_refresh(later + REFRESH_PERIOD));
    }
}
