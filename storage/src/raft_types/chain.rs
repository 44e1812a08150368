//! Keeps a proposal out of the log if one that it builds on didn't get there.
//!
//! The leader evaluates a write on the effects of earlier proposals, before Raft has taken them. Raft can refuse one and
//! accept the next in the same term, when the leader's lease lapses for a moment. So the log checks the order, and
//! stores a blank entry instead of a proposal that follows a gap.
//!
//! Invariant: the proposals of a chain in the log are its first ones, and a broken chain gets no more.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use coffer_keyring::planted;

/// Proposals of which each depends on all before it.
#[derive(Default)]
pub struct Chain(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    proposed: u64,
    appended: u64,
    is_broken: bool,
}

/// The position of a proposal in its chain. Dropping it before the log has admitted it breaks the chain.
pub struct Link {
    chain: Chain,
    number: u64,
    index: Arc<OnceLock<u64>>,
}

impl Chain {
    /// The link of the next proposal, and its log index once it has one.
    pub fn extend(&self) -> (Link, Arc<OnceLock<u64>>) {
        let mut progress = self.progress();
        let link = Link { chain: Self(self.0.clone()), number: progress.proposed, index: Arc::default() };
        progress.proposed += 1;
        let index = link.index.clone();
        (link, index)
    }

    /// Whether a proposal is missing. Those without a log index then never get one.
    pub fn is_broken(&self) -> bool {
        self.progress().is_broken
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Link {
    /// Whether the proposal may be the log's entry at `index`.
    pub fn admit(&self, index: u64) -> bool {
        let mut progress = self.chain.progress();
        progress.is_broken |= progress.appended != self.number;
        // Planted: a proposal is appended although an earlier one was refused.
        if progress.is_broken && !planted!(SkippedProposal) {
            return false;
        }
        progress.appended += 1;
        self.index.set(index).is_ok()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if self.index.get().is_none() {
            self.chain.progress().is_broken = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_admitted_after_a_gap() {
        let chain = Chain::default();
        let [(first, index), (late, late_index), (third, _)] = [(); 3].map(|()| chain.extend());
        assert!(first.admit(7) && !chain.is_broken());
        assert!(!third.admit(8) && !late.admit(9) && chain.is_broken());
        assert_eq!((index.get(), late_index.get()), (Some(&7), None));
    }

    #[test]
    fn only_a_link_without_an_index_breaks_its_chain_when_dropped() {
        let chain = Chain::default();
        assert!(chain.extend().0.admit(1));
        assert!(!chain.is_broken());
        drop(chain.extend());
        assert!(chain.is_broken());
    }
}
