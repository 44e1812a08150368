//! Snapshots that are being sent or received.
//!
//! After receiving a view, a peer needs the log from there on. If it were purged meanwhile, the peer would need another
//! snapshot, possibly forever.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long the log is kept after the last message, for the peer to install the view and request entries.
const AFTERWARDS: Duration = Duration::from_secs(60);

/// The views that are being or were recently sent. Cheap to clone; all clones share it.
#[derive(Clone, Default)]
pub struct Sending(Arc<Mutex<Vec<SentView>>>);

struct SentView {
    index: u64,
    /// `None` while it is being sent.
    until: Option<Instant>,
}

/// Ends the transfer when it is dropped.
pub struct SendingGuard {
    sending: Sending,
    index: u64,
}

impl Sending {
    /// Starts sending a view with this applied index.
    pub fn begin(&self, index: u64) -> SendingGuard {
        self.views().push(SentView { index, until: None });
        SendingGuard { sending: self.clone(), index }
    }

    /// The lowest index of all views being sent.
    pub fn lowest(&self) -> Option<u64> {
        let now = Instant::now();
        let mut views = self.views();
        views.retain(|view| view.until.is_none_or(|until| until > now));
        views.iter().map(|view| view.index).min()
    }

    fn views(&self) -> parking_lot::MutexGuard<'_, Vec<SentView>> {
        self.0.lock()
    }
}

impl Drop for SendingGuard {
    fn drop(&mut self) {
        let mut views = self.sending.views();
        if let Some(view) = views.iter_mut().find(|view| view.index == self.index && view.until.is_none()) {
            view.until = Some(Instant::now() + AFTERWARDS);
        }
    }
}

/// Whether a generation is being staged, or waits to be installed. Two would share a directory and key versions.
#[derive(Clone, Default)]
pub struct StagingPlace(Arc<AtomicBool>);

/// Reserves the place until it is dropped.
pub struct StagingGuard(StagingPlace);

impl StagingPlace {
    /// Reserves the place, if it is free.
    pub fn take(&self) -> Option<StagingGuard> {
        let free = self.0.compare_exchange(false, true, Ordering::AcqRel, Ordering::Acquire).is_ok();
        free.then(|| StagingGuard(self.clone()))
    }
}

impl Drop for StagingGuard {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_view_counts_also_for_a_while_afterwards() {
        let sending = Sending::default();
        assert_eq!(sending.lowest(), None);
        let first = sending.begin(10);
        let second = sending.begin(20);
        drop(first);
        assert_eq!(sending.lowest(), Some(10));
        drop(second);
        assert_eq!(sending.lowest(), Some(10));
    }
}
