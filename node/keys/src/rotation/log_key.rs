//! Whether the log's key was rotated together with the master key.
//!
//! The keystore contains the creation time of each key in seconds of wall clock time. That suffices for rotations by an
//! earlier process; for this one it is too coarse, and after a clock was set back it would cause repeated rotations.

use coffer_keyring::KeyVersion;
use parking_lot::Mutex;

/// The last try of this process, and the master key that it was for.
#[derive(Debug, Default)]
pub(super) struct LogKey(Mutex<Option<(KeyVersion, bool)>>);

impl LogKey {
    /// The log has a key that belongs to the master key of `master`.
    pub(super) fn made(&self, master: KeyVersion) {
        self.note(master, true);
    }

    /// It could not be created.
    pub(super) fn failed(&self, master: KeyVersion) {
        self.note(master, false);
    }

    /// Whether the log needs a new key under the master key of `master`; `is_older` is what the dates of the two say.
    pub(super) fn is_due(&self, master: KeyVersion, is_older: bool) -> bool {
        match *self.0.lock() {
            Some((tried, made)) if tried == master => !made,
            _ => is_older,
        }
    }

    fn note(&self, master: KeyVersion, made: bool) {
        *self.0.lock() = Some((master, made));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_due_until_it_is_made_whatever_the_clock_says() {
        let key = LogKey::default();
        let old = KeyVersion::FIRST;
        let new = KeyVersion(2);
        // Left by an earlier process.
        assert!(key.is_due(old, true) && !key.is_due(old, false));
        key.failed(old);
        assert!(key.is_due(old, false), "both were made in one second");
        key.made(old);
        assert!(!key.is_due(old, true), "the clock was set back in between");
        assert!(key.is_due(new, true), "the next rotation");
    }
}
