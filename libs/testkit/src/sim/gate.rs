//! Blocks syncs, to simulate a slow disk.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// How often a blocked sync checks whether the power is off.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Closed for logs whose path contains a text, or open. Other files pass, because RocksDB syncs them on
/// threads shared by all databases of the process.
#[derive(Debug, Default)]
pub(super) struct Gate {
    closed_for: Mutex<Option<String>>,
    opened: Condvar,
    waiting: AtomicUsize,
}

impl Gate {
    pub(super) fn close(&self, path_contains: &str) {
        *self.closed_for.lock() = Some(path_contains.to_owned());
    }

    pub(super) fn open(&self) {
        *self.closed_for.lock() = None;
        self.opened.notify_all();
    }

    /// The number of blocked syncs.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Blocks while it is closed for `path` and `powered` returns true.
    pub(super) fn pass(&self, path: &Path, powered: impl Fn() -> bool) {
        let mut closed_for = self.closed_for.lock();
        let path = path.to_string_lossy();
        let held = |part: &String| path.contains(part.as_str()) && path.ends_with(".log");
        let is_held = |closed_for: &Option<String>| closed_for.as_ref().is_some_and(held) && powered();
        if !is_held(&closed_for) {
            return;
        }
        self.waiting.fetch_add(1, Ordering::Relaxed);
        while is_held(&closed_for) {
            self.opened.wait_for(&mut closed_for, POLL_INTERVAL);
        }
        self.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
