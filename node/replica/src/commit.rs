//! Commits a transaction: takes the sequencers of all its databases, and proposes its changes as one log entry.

use std::sync::Arc;

use coffer_memory::Consumer;
use coffer_proto::internal::v1::Command;
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::sequencer::Commit;
use coffer_storage::transaction::Transaction;

use crate::Boxed;
use crate::error::{LeaderHint, ServiceError};
use crate::feature::record_first_feature;
use crate::propose::RetryToken;
use crate::sequencers::{Sequenced, Work};
use crate::serving::Serving;
use crate::submission::{applied, sequenced};
use crate::time::Deadline;

impl Serving {
    /// Runs `work`, a part of a transaction's statement, on a thread that may block, within the memory limit and the
    /// deadline of the current request.
    pub async fn evaluate<T>(&self, work: impl FnOnce() -> T) -> T {
        self.sequencers.evaluate_statement(work).await
    }

    /// Commits the transaction `id`, which began in `term` and has written something. Returns the log index of its
    /// entry once that is applied.
    ///
    /// `deadline` is ignored once the commit has been submitted to a sequencer, so that the outcome of a commit is
    /// never left open within one term.
    ///
    /// # Errors
    /// After `OutcomeUnknown`, only the next leader can say whether the transaction has committed. After any other
    /// error, it has not committed and never will.
    pub fn commit<'a>(
        &'a self,
        (id, term): (&'a RetryToken, u64),
        mut transaction: Transaction,
        deadline: &'a Deadline,
    ) -> Boxed<'a, Result<u64, ServiceError>> {
        Box::pin(async move {
            let stamp = self.log_clock.stamp(&self.raft, &self.engine, deadline).await?;
            if stamp.term != term {
                return Err(ServiceError::NotLeader(LeaderHint::default()));
            }
            record_first_feature(self, deadline).await;
            // If the names of databases have changed since the transaction's snapshot, preparing can block.
            let databases = match transaction.has_older_names(self.engine.transactions()) {
                true => {
                    self.sequencers
                        .evaluate(Consumer::current(), || {
                            transaction.prepare_commit(self.engine.transactions())
                        })
                        .await
                }
                false => transaction.prepare_commit(self.engine.transactions()),
            };
            let databases = databases.map_err(|error| ServiceError::in_transaction("commit", &error))?;
            let (last, others) = databases.split_last().ok_or(ServiceError::Internal)?;
            let time_ms = stamp.time_ms;
            let retry = Some(id.part(0));
            let command = Command {
                format: FORMAT,
                feature: self.features().version(),
                time_ms,
                retry,
                now_ms: self.engine.now_ms(),
                seed: rand::random(),
                ..Command::default()
            };
            // This reference keeps the transaction's locks until the entry is applied, because whoever gets a lock next
            // needs a snapshot that includes the commit.
            let commit = Arc::new(Commit { term, transaction, command });
            // Every commit takes its sequencers in ascending order of database ids, so commits can't deadlock.
            let mut loans = Vec::with_capacity(others.len());
            for database in others {
                match sequenced(self.sequencers.submit(*database, Work::Lend(term), None)?).await? {
                    Sequenced::Lent(loan) => loans.push(*loan),
                    _ => unreachable!("a task lends or refuses"),
                }
            }
            let work = Work::Commit(commit.clone(), loans);
            let trace = Some(self.log.trace_write());
            match sequenced(self.sequencers.submit(*last, work, trace)?).await? {
                Sequenced::Proposed(answer, _) => Ok(applied(answer).await?.applied_index),
                _ => unreachable!("a commit is proposed or refused"),
            }
        })
    }
}
