//! A cursor while a batch of it is read.

use std::sync::Arc;

use coffer_access::Right;
use coffer_document::ErrorCode;
use coffer_replica::Refusal;
use coffer_storage::Cancel;
use tokio_util::sync::CancellationToken;

use super::{Cursors, Opened, Reader};

/// A cursor in use for one batch. Dropping it closes the cursor: its client has disconnected, or the batch failed, and
/// documents already read would be missing from the next batch.
pub struct Lease {
    cursors: Arc<Cursors>,
    id: i64,
    cursor: Option<Opened>,
    ended: CancellationToken,
}

impl Lease {
    pub(super) fn new(cursors: Arc<Cursors>, id: i64, cursor: Opened, ended: CancellationToken) -> Self {
        Self { cursors, id, cursor: Some(cursor), ended }
    }

    /// Keeps the cursor for what is left of it.
    pub fn put_back(mut self, reader: impl Into<Reader>) {
        if let Some(cursor) = self.cursor.take() {
            self.cursors.put_back(self.id, cursor, reader.into());
        }
    }

    /// The log index of the cursor's snapshot.
    pub fn applied_index(&self) -> u64 {
        self.cursor.as_ref().map_or(0, |cursor| cursor.applied_index)
    }

    /// The name of that snapshot, if it is one of a snapshot session.
    pub fn at_cluster_time(&self) -> Option<bson::Timestamp> {
        self.cursor.as_ref()?.at_cluster_time
    }

    /// That of the command that has opened the cursor.
    pub fn shape(&self) -> Option<crate::shape_id::ShapeId> {
        self.cursor.as_ref()?.shape
    }

    /// What the client needs on the cursor's database.
    pub fn right(&self) -> Right {
        self.cursor.as_ref().map_or(Right::Find, |cursor| cursor.right)
    }

    /// What else it needs.
    pub fn needs(&self) -> Option<&crate::needs::Needs> {
        self.cursor.as_ref().map(|cursor| &cursor.needs)
    }

    /// What is set when the cursor is closed.
    pub fn cancel(&self) -> Cancel {
        self.cursor.as_ref().map(|cursor| cursor.given_up.flag()).unwrap_or_default()
    }

    /// Resolves when the cursor is closed.
    pub async fn killed(&self) -> Refusal {
        self.ended.cancelled().await;
        Refusal::new(ErrorCode::CursorKilled, "the cursor was killed while it waited")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.cursor.is_some() {
            self.cursors.forget(self.id);
        }
    }
}
