//! Accounts for the memory of the stages of an execution.
//!
//! Invariant: a stage must spill when all stages together exceed the limit and it uses at least its equal share. So
//! some stage spills whenever the limit is exceeded, and the total never exceeds twice the limit plus one record. Stages
//! that may spill do so earlier when the member's memory is scarce.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use super::ExecutionOptions;
use crate::DocumentError;
use crate::ErrorCode;

/// The smallest run that a stage writes because the member's memory is scarce: smaller ones would mostly add merges.
const MIN_EARLY_SPILL: usize = 2 << 20;

/// The memory accounting of an execution. Clones share it.
#[derive(Clone)]
pub(super) struct Memory {
    held: Arc<AtomicUsize>,
    limit: usize,
    share: usize,
    spills: bool,
}

impl Memory {
    /// For this many stages that can use much memory at the same time.
    pub(super) fn new(options: ExecutionOptions, stages: usize) -> Self {
        Self {
            held: Arc::default(),
            limit: options.memory_bytes,
            share: options.memory_bytes / stages.max(1),
            spills: options.allow_disk_use,
        }
    }

    /// What all stages hold.
    pub(super) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// Whether excess data may be written to temporary records.
    pub(super) fn may_spill(&self) -> bool {
        self.spills
    }

    /// What a stage may take only to be faster: it leaves the others half of the limit.
    pub(super) fn spare(&self) -> usize {
        (self.limit / 2).saturating_sub(self.held())
    }

    /// Creates an account for one stage.
    pub(super) fn reserve(&self) -> Reservation {
        Reservation { memory: self.clone(), bytes: 0 }
    }
}

/// The memory of one stage; released when it is dropped.
pub(super) struct Reservation {
    memory: Memory,
    bytes: usize,
}

impl Reservation {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the memory of the stage.
    pub(super) fn set(&mut self, bytes: usize) {
        // This is only a count, which needs no memory ordering. A decrease wraps around.
        if bytes != self.bytes {
            self.memory.held.fetch_add(bytes.wrapping_sub(self.bytes), Ordering::Relaxed);
            self.bytes = bytes;
        }
    }

    /// Increases the memory of the stage.
    pub(super) fn add(&mut self, bytes: usize) {
        self.set(self.bytes.saturating_add(bytes));
    }

    /// Decreases the memory of the stage.
    pub(super) fn release(&mut self, bytes: usize) {
        self.set(self.bytes.saturating_sub(bytes));
    }

    /// Whether the stage uses no more than its equal share, which is always allowed.
    pub(super) fn is_within_share(&self) -> bool {
        self.bytes <= self.memory.share
    }

    /// Whether the stage must write to temporary records now.
    ///
    /// # Errors
    ///
    /// `QueryExceededMemoryLimitNoDiskUseAllowed` if it must but is not allowed to.
    pub(super) fn must_spill(&self, stage: &str) -> Result<bool, DocumentError> {
        if self.memory.held.load(Ordering::Relaxed) <= self.memory.limit || self.bytes < self.memory.share {
            return Ok(self.memory.spills && self.bytes >= MIN_EARLY_SPILL && coffer_memory::is_scarce());
        }
        if self.memory.spills {
            return Ok(true);
        }
        Err(DocumentError::new(
            ErrorCode::QueryExceededMemoryLimitNoDiskUseAllowed,
            format!(
                "Exceeded memory limit of {} bytes for {stage}, but didn't allow external spilling; pass allowDiskUse:true to \
             opt in",
                self.memory.limit
            ),
        ))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_has_its_share_gives_way() {
        let memory = Memory::new(ExecutionOptions { memory_bytes: 100, allow_disk_use: true }, 2);
        let mut a = memory.reserve();
        let mut b = memory.reserve();
        a.add(100);
        assert!(!a.must_spill("$sort").unwrap(), "the limit itself is free to use");
        b.add(49);
        assert!(b.is_within_share() && !a.is_within_share());
        assert!(a.must_spill("$sort").unwrap() && !b.must_spill("$group").unwrap());
        b.add(1);
        assert!(b.must_spill("$group").unwrap());
        a.release(60);
        assert!(!b.must_spill("$group").unwrap());
        drop(a);
        drop(b);
        assert_eq!(memory.held.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn without_disk_use_it_is_an_error() {
        let memory = Memory::new(ExecutionOptions { memory_bytes: 10, allow_disk_use: false }, 1);
        let mut held = memory.reserve();
        held.add(11);
        assert_eq!(held.must_spill("$sort").unwrap_err().code, 292);
    }
}
