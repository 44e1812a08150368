//! The operating system's file system with faults, and a journal of unsynced changes.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::control::kill_self;
use super::disk_faults::{DiskFaults, Operation};
use super::recorder::Recorder;

/// A disk with faults; clones share it.
#[derive(Clone)]
pub struct ChaosDisk(Arc<Shared>);

struct Shared {
    recorder: Mutex<Recorder>,
    faults: RwLock<DiskFaults>,
    /// Wakes the operations that wait for a hung disk.
    faults_changed: Condvar,
    /// The mutex of `faults_changed`.
    waiting: Mutex<()>,
    struck: AtomicU64,
    rng: Mutex<ChaCha8Rng>,
    /// Power is lost: all operations fail.
    off: AtomicBool,
    /// After a power loss, calls don't return.
    holds: AtomicBool,
    /// Number of changes so far, and the one at which the process ends.
    changes: AtomicU64,
    kill_at: AtomicU64,
}

impl ChaosDisk {
    /// A disk without faults, whose journal is in `journal_dir`. This directory is created if needed, and must be on
    /// the same file system as all files of this disk. Unsynced changes of an earlier process are loaded.
    ///
    /// # Errors
    /// If the directory can't be created or written.
    pub fn with_journal(journal_dir: &Path) -> io::Result<Self> {
        Ok(Self(Arc::new(Shared {
            recorder: Mutex::new(Recorder::open(journal_dir)?),
            faults: RwLock::default(),
            faults_changed: Condvar::new(),
            waiting: Mutex::new(()),
            struck: AtomicU64::new(0),
            rng: Mutex::new(ChaCha8Rng::seed_from_u64(u64::from(std::process::id()))),
            off: AtomicBool::new(false),
            holds: AtomicBool::new(false),
            changes: AtomicU64::new(0),
            kill_at: AtomicU64::new(u64::MAX),
        })))
    }

    /// Makes the process kill itself instead of executing the change with this number; the first is 0.
    pub fn kill_at(&self, number: u64) {
        self.0.kill_at.store(number, Ordering::SeqCst);
    }

    /// What is wrong with it.
    pub fn faults(&self) -> DiskFaults {
        self.0.faults.read().clone()
    }

    /// Changes the active faults.
    pub fn set_faults(&self, change: impl FnOnce(&mut DiskFaults)) {
        change(&mut self.0.faults.write());
        // With this lock, no operation is between reading the old faults and beginning to wait.
        let _waiting = self.0.waiting.lock();
        self.0.faults_changed.notify_all();
    }

    /// Blocks while the disk hangs. The lock of the journal must not be held, because the control socket needs that lock.
    pub(super) fn wait_while_hung(&self) {
        let is_hung = || self.0.faults.read().hung;
        if is_hung() {
            let mut waiting = self.0.waiting.lock();
            while is_hung() {
                self.0.faults_changed.wait(&mut waiting);
            }
        }
    }

    /// Number of operations that failed because of a fault.
    pub fn struck(&self) -> u64 {
        self.0.struck.load(Ordering::Relaxed)
    }

    /// Number of unsynced name changes, and of files with a second name.
    ///
    /// # Errors
    /// After a power loss.
    pub fn unsynced(&self) -> io::Result<(usize, usize)> {
        let recorder = self.recorder()?;
        Ok((recorder.journal.names.pending(), recorder.journal.held_files()))
    }

    /// Returns an error if a fault applies. The lock of the journal must not be held.
    pub(super) fn strike(&self, operation: Operation, path: &Path) -> io::Result<()> {
        self.wait_while_hung();
        self.check_power()?;
        if operation != Operation::Read
            && self.0.changes.fetch_add(1, Ordering::SeqCst) >= self.0.kill_at.load(Ordering::SeqCst)
        {
            kill_self();
            loop {
                std::thread::park();
            }
        }
        let rng = || self.0.rng.lock().random_range(0..100_u64);
        let faults = self.0.faults.read();
        faults.strike(operation, path, rng).inspect_err(|_| {
            self.0.struck.fetch_add(1, Ordering::Relaxed);
        })
    }

    /// Whether to write only a part.
    pub(super) fn shortens(&self) -> bool {
        self.faults().short_writes && self.0.rng.lock().random_ratio(50, 100)
    }

    /// The duration of a sync on a slow disk.
    #[expect(clippy::disallowed_methods, reason = "a disk that is slow is what is injected")]
    pub(super) fn pause(&self) {
        let pause = self.faults().slow_sync;
        if !pause.is_zero() {
            std::thread::sleep(pause);
            self.0.struck.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Locks the journal. It must be held from before a change of the disk until the change is recorded.
    pub(super) fn recorder(&self) -> io::Result<MutexGuard<'_, Recorder>> {
        let recorder = self.0.recorder.lock();
        self.check_power()?;
        Ok(recorder)
    }

    pub(super) fn switch_off(&self) {
        self.0.off.store(true, Ordering::SeqCst);
    }

    /// After the power loss, all users of the disk block forever instead of getting an error: the process is about to
    /// be killed, and must not send anything.
    pub fn hold_when_off(&self) {
        self.0.holds.store(true, Ordering::SeqCst);
    }

    /// The error after a power loss.
    pub(super) fn check_power(&self) -> io::Result<()> {
        if !self.0.off.load(Ordering::SeqCst) {
            return Ok(());
        }
        while self.0.holds.load(Ordering::SeqCst) {
            std::thread::park();
        }
        Err(io::Error::other("the power is off"))
    }
}
