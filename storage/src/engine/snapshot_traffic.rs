//! Snapshots that are being sent or received.
//!
//! After receiving a view, a peer needs the log from there on. If it were purged meanwhile, the peer would need another
//! snapshot, possibly forever. So the log is kept for as long as the transfer, and then the peer's catching up, make progress.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

/// How long the log is kept after the last message, for the peer to install the view and request entries.
const AFTERWARDS: Duration = Duration::from_secs(60);

/// The views that are being or were recently sent. Cheap to clone; all clones share it.
#[derive(Clone, Default)]
pub struct Sending(Arc<Mutex<SentViews>>);

#[derive(Default)]
struct SentViews {
    views: BTreeMap<u64, SentView>,
    next_number: u64,
}

struct SentView {
    /// The peer needs the entries after this one.
    index: u64,
    /// What was sent of the view.
    bytes: u64,
    /// When the peer last took a part of the view, or of the entries after it.
    progressed: Option<Instant>,
    /// `None` while it is being sent.
    until: Option<Instant>,
}

/// Ends the transfer when it is dropped.
pub struct SendingGuard {
    sending: Sending,
    number: u64,
    /// How long the log is kept after that.
    afterwards: Duration,
}

impl Sending {
    /// Starts sending a view with this applied index.
    pub fn begin(&self, index: u64) -> SendingGuard {
        let mut sent = self.0.lock();
        let number = sent.next_number;
        sent.next_number += 1;
        sent.views.insert(number, SentView { index, bytes: 0, progressed: None, until: None });
        SendingGuard { sending: self.clone(), number, afterwards: AFTERWARDS }
    }

    /// Keeps the entries after this index for work on this member, and no longer than the guard.
    pub fn keep_log(&self, index: u64) -> SendingGuard {
        let mut guard = self.begin(index);
        guard.afterwards = Duration::ZERO;
        guard
    }

    /// The lowest index of all views being sent.
    pub fn lowest(&self) -> Option<u64> {
        self.views().values().map(|view| view.index).min()
    }

    /// Whether a peer that has made progress within `time` still needs the entry `index`.
    pub fn is_progressing_towards(&self, index: u64, time: Duration) -> bool {
        let views = self.views();
        views.values().any(|view| view.index < index && view.progressed.is_some_and(|at| at.elapsed() < time))
    }

    /// The bytes of the largest transfer. If a peer's link is faster than the writes, the log grows by less meanwhile.
    pub fn largest_bytes(&self) -> u64 {
        self.views().values().map(|view| view.bytes).max().unwrap_or(0)
    }

    /// Notes that the slowest peer has the entries up to `matched`, and still lags. The log after the finished snapshots is kept
    /// for it from there on.
    pub fn follow_lagging_peer(&self, matched: u64) {
        let now = Instant::now();
        for view in self.views().values_mut() {
            if view.until.is_some() && view.bytes > 0 && view.index < matched {
                *view = SentView {
                    index: matched,
                    progressed: Some(now),
                    until: Some(now + AFTERWARDS),
                    ..*view
                };
            }
        }
    }

    fn views(&self) -> MappedMutexGuard<'_, BTreeMap<u64, SentView>> {
        let now = Instant::now();
        let mut views = MutexGuard::map(self.0.lock(), |sent| &mut sent.views);
        views.retain(|_, view| view.until.is_none_or(|until| until > now));
        views
    }
}

impl SendingGuard {
    /// Notes that the peer no longer needs the entries up to `index`.
    pub fn advance(&self, index: u64) {
        self.sending.0.lock().views.entry(self.number).and_modify(|view| view.index = index);
    }

    /// Notes that the peer has taken so many more bytes.
    pub fn note_sent(&self, bytes: usize) {
        if let Some(view) = self.sending.0.lock().views.get_mut(&self.number) {
            view.bytes += bytes as u64;
            view.progressed = Some(Instant::now());
        }
    }
}

impl Drop for SendingGuard {
    fn drop(&mut self) {
        if let Some(view) = self.sending.0.lock().views.get_mut(&self.number) {
            view.until = Some(Instant::now() + self.afterwards);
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

    #[test]
    fn work_on_this_member_keeps_the_log_only_while_it_runs() {
        let sending = Sending::default();
        let kept = sending.keep_log(10);
        assert_eq!(sending.lowest(), Some(10));
        drop(kept);
        assert_eq!(sending.lowest(), None);
    }

    #[test]
    fn the_log_is_kept_while_a_peer_takes_its_snapshot_and_then_the_entries() {
        let sending = Sending::default();
        let transfer = sending.begin(10);
        assert!(!sending.is_progressing_towards(50, AFTERWARDS), "nothing was taken yet");
        transfer.note_sent(700);
        sending.follow_lagging_peer(40);
        assert_eq!(sending.lowest(), Some(10), "that is another peer");
        assert!(sending.is_progressing_towards(50, AFTERWARDS));
        assert!(!sending.is_progressing_towards(50, Duration::ZERO));
        drop(transfer);
        sending.follow_lagging_peer(30);
        assert_eq!((sending.lowest(), sending.largest_bytes()), (Some(30), 700));
        assert!(sending.is_progressing_towards(50, AFTERWARDS));
        sending.follow_lagging_peer(50);
        assert!(!sending.is_progressing_towards(50, AFTERWARDS));
    }
}
