//! Cancels reads whose caller has disconnected.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// A flag that reads check for each document. Cheap to clone; all clones share it.
#[derive(Clone, Debug, Default)]
pub struct Cancel(Arc<Flag>);

#[derive(Debug, Default)]
struct Flag {
    is_set: AtomicBool,
    /// Sets the flag after this many checks, so that tests can cancel a read in progress deterministically.
    #[cfg(test)]
    set_after: Option<std::sync::atomic::AtomicI64>,
}

impl Cancel {
    /// A flag that is set after `looks` checks.
    #[cfg(test)]
    pub(crate) fn after(looks: i64) -> Self {
        Self(Arc::new(Flag { set_after: Some(looks.into()), ..Flag::default() }))
    }

    /// Cancels the reads that use a clone, with [`crate::StorageError::Cancelled`].
    pub fn cancel(&self) {
        self.0.is_set.store(true, Ordering::Relaxed);
    }

    /// Whether it was called.
    pub fn is_cancelled(&self) -> bool {
        #[cfg(test)]
        if self.0.set_after.as_ref().is_some_and(|left| left.fetch_sub(1, Ordering::Relaxed) <= 0) {
            self.cancel();
        }
        self.0.is_set.load(Ordering::Relaxed)
    }
}
