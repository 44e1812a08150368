//! Writes the record of a tenant. If the record refuses the tenant's requests, no write of a client follows it in the log.
//!
//! A removal relies on this order: it notes a log index after the refusing record as the tenant's last state, and a restore brings
//! back that state. A write that reached the log later would be acknowledged, and then lost.

use std::time::Duration;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CommandResult, PutSystemRecord, TenantRecord};
use coffer_storage::SystemKind;
use prost::Message;

use super::Work;
use crate::Boxed;
use crate::error::{LeaderHint, ServiceError, interrupted};
use crate::log_clock::term_that_has_begun;
use crate::propose::record_command;
use crate::serving::Serving;
use crate::submission::{applied, in_time, queue, sequenced};
use crate::system_records::{self, Expect, PutError, revision_after, with_condition};
use crate::time::Deadline;

impl Serving {
    /// Writes the record of `tenant` if `expect` holds, and returns its new revision. Waits at most `limit` until the record is
    /// applied.
    ///
    /// # Errors
    /// See [`PutError`]. Only after `Unknown` can the record have been written.
    pub fn put_tenant<'a>(
        &'a self,
        tenant: &'a TenantRecord,
        expect: Expect,
        limit: Duration,
    ) -> Boxed<'a, Result<u64, PutError>> {
        Box::pin(async move {
            let record = PutSystemRecord {
                kind: SystemKind::Tenant.number(),
                id: tenant.name.clone(),
                value: tenant.encode_to_vec().into(),
                ..with_condition(expect)
            };
            let Some(mut closed) = self.engine.databases().gate().close(tenant) else {
                return system_records::send(&self.raft, record, limit).await;
            };
            let databases = std::mem::take(&mut closed.databases);
            revision_after(
                self.propose_after_writes(&databases, record, closed, &Deadline::after(limit)).await,
            )
        })
    }

    /// Proposes `record` behind all writes that the sequencers of `databases` have admitted. Holds `closed_gate` until Raft has
    /// answered, even if this call ends earlier.
    async fn propose_after_writes(
        &self,
        databases: &[DatabaseId],
        record: PutSystemRecord,
        closed_gate: impl Send + 'static,
        deadline: &Deadline,
    ) -> Result<CommandResult, ServiceError> {
        let term = term_that_has_begun(&self.raft, deadline).await?;
        // A task lends its sequencer only when its earlier proposals are in the proposal queue. Each loan is returned at once,
        // so this can't deadlock with a commit.
        for database in databases {
            let loan = sequenced(self.sequencers.submit(*database, Work::Lend(term), None)?);
            drop(in_time(&self.raft, deadline, loan).await?);
        }
        let answer = queue(self, &record_command(record), term, None).await;
        let answered = tokio::spawn(async move {
            let result = applied(answer).await;
            drop(closed_gate);
            result
        });
        let result = async { answered.await.unwrap_or_else(|_| Err(interrupted(LeaderHint::default()))) };
        in_time(&self.raft, deadline, result).await
    }
}
