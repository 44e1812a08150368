//! The way of a transaction through the sequencers of its databases to the log.

use std::sync::Arc;

use coffer_memory::Consumer;
use coffer_proto::internal::v1::Command;
use coffer_storage::Feature;
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::sequencer::Commit;
use coffer_storage::transaction::Transaction;

use crate::Boxed;
use crate::error::{LeaderHint, ServiceError};
use crate::feature::{record_first_feature, require};
use crate::member::Serving;
use crate::propose::RetryToken;
use crate::sequencers::{Sequenced, Work};
use crate::submission::{applied, sequenced};
use crate::time::Deadline;

impl Serving {
    /// Runs an evaluation of a transaction where it may block, within the limits of its request.
    pub async fn evaluate<T>(&self, work: impl FnOnce() -> T) -> T {
        self.sequencers.evaluate_statement(work).await
    }

    /// Commits the transaction `id`, which has begun in `term` and has written something. Returns its log index.
    ///
    /// Once it is submitted, it ignores the deadline: within one term its outcome is never left open.
    ///
    /// # Errors
    /// After `OutcomeUnknown` the next leader knows. After all others it has not committed, and never will.
    pub fn commit<'a>(
        &'a self,
        (id, term): (&'a RetryToken, u64),
        mut transaction: Transaction,
        deadline: &'a Deadline,
    ) -> Boxed<'a, Result<u64, ServiceError>> {
        Box::pin(async move {
            let features = self.features();
            require(features, Feature::Transactions)?;
            let stamp = self.log_clock.stamp(&self.raft, &self.engine, deadline).await?;
            if stamp.term != term {
                return Err(ServiceError::NotLeader(LeaderHint::default()));
            }
            record_first_feature(self, deadline).await;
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
                feature: features.version(),
                time_ms,
                retry,
                now_ms: self.engine.now_ms(),
                seed: rand::random(),
                ..Command::default()
            };
            // Kept until it is applied: who waits for its locks needs a snapshot with it.
            let commit = Arc::new(Commit { term, transaction, command });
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
