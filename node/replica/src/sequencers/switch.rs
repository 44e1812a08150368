//! The last step of a tenant's restore: borrows the sequencers of the tenant's databases, and proposes the one entry
//! that switches all of them to their restored collections.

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

impl Serving {
    /// Proposes the entry that switches a tenant's databases to their restored collections, and waits until it is
    /// applied. Writes to these databases wait meanwhile. `deadline` limits only the wait for earlier writes.
    ///
    /// # Errors
    /// After `OutcomeUnknown`, the next leader learns from the record
    /// [`LAST_SWITCH`](coffer_storage::sequencer::LAST_SWITCH) whether the switch took effect. After any other error,
    /// nothing has changed.
    pub fn switch<'a>(
        &'a self,
        switch: &'a Switch,
        deadline: &'a Deadline,
    ) -> Boxed<'a, Result<(), ServiceError>> {
        Box::pin(async move {
            let sequencers = &self.sequencers;
            let lent = timeout_at(deadline.at(), self.borrow_sequencers(switch)).await;
            let mut loans =
                lent.map_err(|_| ServiceError::Deadline("the earlier writes of the tenant were applied"))??;
            let command = Command {
                format: FORMAT,
                feature: self.features().version(),
                now_ms: self.engine.now_ms(),
                seed: rand::random(),
                skips_events: skips_events(self),
                ..Command::default()
            };
            let sequence = || {
                let mut borrowed = Vec::from_iter(loans.iter_mut().map(|loan| &mut loan.sequencer));
                switch.sequence(self.engine.transactions(), &command, &mut borrowed)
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

    /// Borrows the sequencers of all databases of `switch`, and waits until Raft has answered all their earlier
    /// proposals. It borrows in ascending order of ids, as commits do, so that the two can't deadlock.
    async fn borrow_sequencers(&self, switch: &Switch) -> Result<Vec<Loan>, ServiceError> {
        let mut loans = Vec::with_capacity(switch.staged.len());
        for database in switch.staged.keys() {
            match sequenced(self.sequencers.submit(*database, Work::Lend(switch.term), None)?).await? {
                Sequenced::Lent(loan) => loans.push(*loan),
                _ => unreachable!("a task lends or refuses"),
            }
        }
        for loan in &loans {
            loan.in_flight.closed().await;
        }
        Ok(loans)
    }
}
