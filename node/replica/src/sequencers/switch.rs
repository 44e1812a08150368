//! The last step of a restore: borrows the sequencers of the restored databases, and proposes the one entry
//! that switches all of them to their restored collections.

use coffer_keyring::DatabaseId;
use coffer_memory::Consumer;
use coffer_proto::internal::v1::Command;
use coffer_storage::StorageError;
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::sequencer::Switch;
use tokio::time::timeout_at;

use super::{Loan, Sequenced, Work};
use crate::Boxed;
use crate::error::ServiceError;
use crate::proposal_queue::Queued;
use crate::propose::skips_events;
use crate::serving::Serving;
use crate::submission::{applied, sequenced};
use crate::time::Deadline;

/// The borrowed sequencers of some databases. All earlier writes to those databases are applied, and later writes wait until this is
/// dropped or has [switched](Self::switch).
pub struct PausedWrites<'a> {
    serving: &'a Serving,
    loans: Vec<Loan>,
}

impl Serving {
    /// Pauses the writes to `databases` in `term`, and waits until Raft has answered their earlier proposals.
    ///
    /// `databases` must be in ascending order. Commits borrow sequencers in that order too, so the two can't deadlock.
    ///
    /// # Errors
    /// The term has ended, or the earlier writes are not applied by `deadline`.
    pub fn pause_writes<'a>(
        &'a self,
        databases: Vec<DatabaseId>,
        term: u64,
        deadline: &'a Deadline,
    ) -> Boxed<'a, Result<PausedWrites<'a>, ServiceError>> {
        assert!(databases.is_sorted(), "sequencers are borrowed in the order of their databases' ids");
        let borrow = async move {
            let mut loans = Vec::with_capacity(databases.len());
            for database in databases {
                match sequenced(self.sequencers.submit(database, Work::Lend(term), None)?).await? {
                    Sequenced::Lent(loan) => loans.push(*loan),
                    _ => unreachable!("a task lends or refuses"),
                }
            }
            for loan in &loans {
                loan.in_flight.closed().await;
            }
            Ok::<_, ServiceError>(PausedWrites { serving: self, loans })
        };
        Box::pin(async move {
            let paused = timeout_at(deadline.at(), borrow).await;
            paused.map_err(|_| {
                ServiceError::Deadline("the earlier writes to the restored databases were applied")
            })?
        })
    }
}

impl<'a> PausedWrites<'a> {
    /// Proposes the entry that switches the paused databases to their restored collections, and waits until it is applied.
    ///
    /// # Errors
    /// After `OutcomeUnknown`, the next leader learns from the switch's
    /// [record](coffer_storage::sequencer::SwitchKind::record) whether the switch took effect. After any other error,
    /// nothing has changed.
    pub fn switch(self, switch: Switch) -> Boxed<'a, Result<(), ServiceError>> {
        let Self { serving, mut loans } = self;
        Box::pin(async move {
            let sequencers = &serving.sequencers;
            let command = Command {
                format: FORMAT,
                feature: serving.features().version(),
                now_ms: serving.engine.now_ms(),
                seed: rand::random(),
                skips_events: skips_events(serving),
                ..Command::default()
            };
            let sequence = || {
                let mut borrowed = Vec::from_iter(loans.iter_mut().map(|loan| &mut loan.sequencer));
                switch.sequence(serving.engine.transactions(), &command, &mut borrowed)
            };
            let proposal = match sequencers.evaluate(Consumer::MEMBER, sequence).await {
                Ok(Some(proposal)) => proposal,
                Err(StorageError::Document(error) | StorageError::Locked(error)) => return Err(error.into()),
                Ok(None) | Err(_) => return Err(sequencers.not_leader()),
            };
            let (mut queued, answer) = Queued::new(proposal.dated_by_log(), switch.term, None);
            loans.iter().for_each(|loan| queued.count_in(&loan.in_flight));
            sequencers.proposals.push(queued).await;
            // The switch is now a barrier in each sequencer, so later writes still wait until it is applied.
            drop(loans);
            applied(answer).await.map(drop)
        })
    }
}
