//! Renames a collection into another database. That has another key, so the documents are copied.
//!
//! Invariant: the source is dropped only if nobody has written to it since the copy began. A lease in its record refuses
//! writes meanwhile, and runs out by itself if this member dies. After a failure, the source is always there.

use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{ModifyCollection, MoveLease};
use coffer_replica::{Deadline, ServiceError, propose_system};

use super::staging::{Staging, UNDO_LIMIT, definition};
use super::{Namespace, OutputRows};
use crate::context::Context;
use crate::write::Write;

/// It is renewed when half of it is over.
const LEASE_MS: i64 = 20_000;

/// A `renameCollection` between databases.
pub struct Relocation {
    /// What is moved.
    pub source: Namespace,
    /// Where to.
    pub target: Namespace,
    /// Whether it may replace a collection.
    pub drop_target: bool,
    /// Of the command.
    pub context: Context,
    /// From its `maxTimeMS`.
    pub deadline: Deadline,
}

struct Lease {
    database_id: u64,
    name: String,
    until_ms: i64,
}

impl Lease {
    fn change(&self, until_ms: i64, drops: bool) -> Action {
        let database_id = self.database_id;
        let name = self.name.clone();
        let move_lease = Some(MoveLease { held_until_ms: self.until_ms, until_ms, drops });
        Action::ModifyCollection(ModifyCollection {
            database_id,
            name,
            move_lease,
            ..ModifyCollection::default()
        })
    }

    async fn renew(&mut self, write: &mut Write) -> Result<(), ServiceError> {
        let until_ms = write.serving().now_ms() + LEASE_MS;
        write.put(self.change(until_ms, false)).await?;
        self.until_ms = until_ms;
        Ok(())
    }
}

impl Relocation {
    /// Returns the log index of the last change.
    ///
    /// # Errors
    /// Those of a rename; the leader has changed.
    pub async fn run(self, write: &mut Write) -> Result<u64, ServiceError> {
        write.prepare_copy(&self.source.database, &self.target.database).await?;
        let source = write.existing_database(&self.source.database).await?;
        let source =
            source.ok_or_else(|| DocumentError::namespace_not_found("source namespace does not exist"))?;
        let mut lease = Lease { database_id: source.0, name: self.source.collection.clone(), until_ms: 0 };
        lease.renew(write).await?;
        let moved = async {
            let staging = Staging::new(write, &self.target.database).await?;
            if let Err(error) = self.copy(write, &mut lease, &staging).await {
                staging.discard(write).await;
                return Err(error);
            }
            Ok(write.put(lease.change(0, true)).await?.applied_index)
        };
        let moved = moved.await;
        if moved.is_err() {
            // Where that fails too, it runs out.
            let _ = propose_system(write.serving(), lease.change(0, false), UNDO_LIMIT).await;
        }
        moved
    }

    async fn copy(
        &self,
        write: &mut Write,
        lease: &mut Lease,
        staging: &Staging,
    ) -> Result<u64, ServiceError> {
        let source = DatabaseId(lease.database_id);
        let replaced = definition(write, staging.database, &self.target.collection)?;
        let is_series = replaced.options.as_ref().is_some_and(|options| options.time_series.is_some());
        if replaced.exists && (!self.drop_target || is_series) {
            return Err(DocumentError::new(
                ErrorCode::NamespaceExists,
                "target namespace exists: drop it first, or rename with dropTarget unless it is a time series",
            )
            .into());
        }
        staging.create(write, definition(write, source, &lease.name)?).await?;
        let mut rows = OutputRows::of_collection(&self.context, self.deadline, source, &lease.name)?;
        loop {
            let documents = rows.next().await?;
            if documents.is_empty() || lease.until_ms - write.serving().now_ms() < LEASE_MS / 2 {
                lease.renew(write).await?;
            }
            if documents.is_empty() {
                return staging.publish(write, &self.target.collection, replaced).await;
            }
            // They may be older than the validator.
            staging.insert(write, documents, true).await?.map_or(Ok(()), Err)?;
        }
    }
}
