//! Tells the databases of different *histories* apart.
//!
//! The id of a database is the log index of its creation. A restore of the whole replica set, and a recovery without the backups, *fork* the
//! log: the running replica set uses the later indexes again, for other databases. So an id from the backups means nothing to the running
//! replica set until a [`History`] has turned it into a [`HistoricId`].

use coffer_archive::{Chain, ListedChain};
use coffer_keyring::{DatabaseId, planted};

use crate::error::Result;
use crate::shipped_log::last_term_from;

/// The first entry that a recovery from a survivor has added to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recovery {
    /// Higher than any term of the lost members.
    pub term: u64,
    /// The lost members may have had other entries from this index on.
    pub log_index: u64,
}

/// The identity of a database across all histories of one replica set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HistoricId {
    /// A database that the running replica set has, or has had.
    Live(DatabaseId),
    /// A database that a predecessor created after the restored moment.
    Predecessor(u64),
    /// A database that only the members had which a recovery has given up.
    Lost {
        /// The term of that recovery.
        recovery_term: u64,
        /// The database's id among the members of the history.
        id: u64,
    },
}

/// How a sequence of log entries relates to the log of the running replica set. The default is that log itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct History {
    /// For a predecessor's entries: the first log index that the running replica set doesn't share.
    left_at: Option<u64>,
    /// The recoveries that have not continued these entries.
    abandoned_by: Vec<Recovery>,
}

impl History {
    /// The history of a state whose last entry has the term `term`, in a replica set that has had these `recoveries`.
    pub fn of_term(term: u64, recoveries: &[Recovery]) -> Self {
        let abandoned_by = recoveries.iter().copied().filter(|recovery| term < recovery.term).collect();
        Self { left_at: None, abandoned_by }
    }

    /// The history of all entries in a chain of a replica set that has had these `recoveries`. Blocks.
    pub(crate) fn of_chain(listed: &ListedChain, chain: &Chain, recoveries: &[Recovery]) -> Result<Self> {
        let mut history = Self::default();
        for recovery in recoveries {
            let last_term = last_term_from(listed, recovery.log_index, || Ok(chain.clone()))?;
            history.abandoned_by.extend(last_term.filter(|term| *term < recovery.term).map(|_| *recovery));
        }
        Ok(history)
    }

    /// The same entries in a predecessor, with which the running replica set shares no entry from `log_index` on.
    #[must_use]
    pub fn left_at(self, log_index: u64) -> Self {
        Self { left_at: Some(log_index), ..self }
    }

    /// The identity of the database that has the id `id` in this history.
    pub fn identify(&self, id: u64) -> HistoricId {
        // Planted: ids are compared across the fork of a recovery.
        let earlier =
            self.abandoned_by.iter().filter(|recovery| recovery.log_index <= id && !planted!(IdsAcrossForks));
        match earlier.min() {
            Some(recovery) => HistoricId::Lost { recovery_term: recovery.term, id },
            None if self.left_at.is_some_and(|index| index <= id) => HistoricId::Predecessor(id),
            None => HistoricId::Live(DatabaseId(id)),
        }
    }

    /// The id that `database` has in this history; `None` if the database belongs to another history.
    pub fn id_of(&self, database: HistoricId) -> Option<u64> {
        let (HistoricId::Live(DatabaseId(id)) | HistoricId::Predecessor(id) | HistoricId::Lost { id, .. }) =
            database;
        (self.identify(id) == database).then_some(id)
    }

    /// The last log index that this history shares with the running replica set; `u64::MAX` if there is no fork.
    pub fn last_shared_index(&self) -> u64 {
        let forks = self.abandoned_by.iter().map(|recovery| recovery.log_index).chain(self.left_at);
        forks.min().map_or(u64::MAX, |index| index.saturating_sub(1))
    }

    /// Whether a recovery has given up entries of this history.
    pub(crate) fn is_abandoned(&self) -> bool {
        !self.abandoned_by.is_empty()
    }
}

impl HistoricId {
    /// The database's id in the running replica set; `None` if that replica set has never had the database.
    pub fn live(self) -> Option<DatabaseId> {
        match self {
            Self::Live(id) => Some(id),
            Self::Predecessor(_) | Self::Lost { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_share_only_the_databases_from_before_their_fork() {
        // The second recovery was from an older snapshot than the first.
        let recoveries = [Recovery { term: 100, log_index: 50 }, Recovery { term: 200, log_index: 30 }];
        let [first, second, running] = [1, 100, 200].map(|term| History::of_term(term, &recoveries));
        let known_to = |id| [&first, &second, &running].map(|history| history.id_of(id).is_some());
        assert_eq!(known_to(first.identify(29)), [true, true, true]);
        assert_eq!(known_to(first.identify(30)), [true, true, false]);
        assert_eq!(known_to(first.identify(50)), [true, false, false]);
        assert_eq!(known_to(second.identify(50)), [false, true, false]);
        assert_eq!(known_to(running.identify(50)), [false, false, true]);
        assert_eq!([first.last_shared_index(), running.last_shared_index()], [29, u64::MAX]);
    }

    #[test]
    fn a_predecessors_later_databases_are_not_live() {
        let predecessor = History::default().left_at(20);
        assert_eq!([19, 20].map(|id| predecessor.identify(id).live()), [Some(DatabaseId(19)), None]);
        assert_eq!(predecessor.id_of(HistoricId::Live(DatabaseId(20))), None);
    }
}
