//! Keeps a proposal out of the log if one that it builds on didn't get there.
//!
//! The leader evaluates a write on the effects of earlier proposals, before Raft has taken them. Raft can refuse one and
//! accept the next in the same term, when the leader's lease lapses for a moment. So the log checks the order, and
//! stores a blank entry instead of a proposal that follows a gap.
//!
//! Invariant: the proposals of a chain in the log are its first ones, and a broken chain gets no more.

use std::sync::{Arc, OnceLock};

use coffer_keyring::planted;
use parking_lot::{Mutex, MutexGuard};

/// Proposals of which each depends on all before it.
#[derive(Default)]
pub struct Chain(Arc<Mutex<Progress>>);

#[derive(Default)]
struct Progress {
    proposed: u64,
    appended: u64,
    is_broken: bool,
}

/// Where a proposal is in the log, once that is decided. Clones share it.
#[derive(Clone, Default)]
pub struct Position(Arc<OnceLock<Option<u64>>>);

/// The place of a proposal in the chains of its databases. Dropping it before the log has admitted it breaks them.
pub struct Link {
    /// Each with the number of the proposal, in the order of the databases.
    chains: Vec<(Chain, u64)>,
    position: Position,
}

impl Position {
    /// Its log index, if the log has admitted it.
    pub fn index(&self) -> Option<u64> {
        self.0.get().copied().flatten()
    }

    /// Whether both are of the same proposal.
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Whether it will never be in the log.
    pub fn is_void(&self) -> bool {
        self.0.get() == Some(&None)
    }

    /// Whether it has, or may get, an index above `index`.
    pub fn is_after(&self, index: u64) -> bool {
        self.0.get().is_none_or(|own| own.is_some_and(|own| own > index))
    }
}

impl Chain {
    /// Whether a proposal is missing. Those without a log index then never get one.
    pub fn is_broken(&self) -> bool {
        self.progress().is_broken
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.lock()
    }
}

impl Link {
    /// For a proposal that is in no chain yet.
    pub fn new() -> Self {
        Self { chains: Vec::new(), position: Position::default() }
    }

    /// Makes it the next proposal of `chain`.
    pub fn extend(&mut self, chain: &Chain) {
        let mut progress = chain.progress();
        self.chains.push((Chain(chain.0.clone()), progress.proposed));
        progress.proposed += 1;
    }

    pub fn position(&self) -> &Position {
        &self.position
    }

    /// Whether the proposal may be the log's entry at `index`.
    pub fn admit(&self, index: u64) -> bool {
        let mut all: Vec<_> = self.chains.iter().map(|(chain, number)| (chain.progress(), *number)).collect();
        let follows =
            all.iter().all(|(progress, number)| !progress.is_broken && progress.appended == *number);
        all.iter_mut().for_each(|(progress, _)| progress.is_broken |= !follows);
        // Planted: a proposal is appended although an earlier one was refused.
        if !follows && !planted!(SkippedProposal) {
            return false;
        }
        all.iter_mut().for_each(|(progress, _)| progress.appended += 1);
        self.position.0.set(Some(index)).is_ok()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if self.position.0.set(None).is_ok() {
            self.chains.iter().for_each(|(chain, _)| chain.progress().is_broken = true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(chains: &[&Chain]) -> Link {
        let mut link = Link::new();
        chains.iter().for_each(|chain| link.extend(chain));
        link
    }

    #[test]
    fn nothing_is_admitted_after_a_gap() {
        let chain = Chain::default();
        let [first, late, third] = [(); 3].map(|()| link(&[&chain]));
        assert!(first.admit(7) && !chain.is_broken());
        assert!(!third.admit(8) && !late.admit(9) && chain.is_broken());
        assert_eq!((first.position().index(), late.position().index()), (Some(7), None));
    }

    #[test]
    fn only_a_link_without_an_index_breaks_its_chain_when_dropped() {
        let chain = Chain::default();
        assert!(link(&[&chain]).admit(1));
        assert!(!chain.is_broken());
        let position = link(&[&chain]).position().clone();
        assert!(chain.is_broken() && position.is_void() && !position.is_after(0));
    }

    #[test]
    fn a_gap_in_one_chain_of_a_proposal_breaks_the_others() {
        let one = Chain::default();
        let other = Chain::default();
        let refused = link(&[&one]);
        let both = link(&[&one, &other]);
        let later = link(&[&other]);
        drop(refused);
        assert!(!both.admit(1) && other.is_broken() && !later.admit(2));
    }
}
