//! The place of a streaming answer among all cursors.

use std::sync::Arc;

use coffer_replica::ServiceError;
use tokio_util::sync::CancellationToken;

use super::Cursors;

/// A place, given back when it is dropped. Whoever waits for its client may lose it.
pub struct StreamPlace {
    cursors: Arc<Cursors>,
    id: i64,
    ended: CancellationToken,
}

impl StreamPlace {
    pub(super) fn new(cursors: Arc<Cursors>, id: i64, ended: CancellationToken) -> Self {
        Self { cursors, id, ended }
    }

    /// Notes that it waits for its client, with so much in memory.
    pub fn wait(&self, held_bytes: usize) {
        self.cursors.stream_waits(self.id, held_bytes);
    }

    /// Notes that it is read.
    pub fn go_on(&self) {
        self.cursors.stream_goes_on(self.id);
    }

    /// Resolves when the place is lost, with the reason.
    pub async fn lost(&self) -> ServiceError {
        self.ended.cancelled().await;
        self.cursors.not_found(self.id).into()
    }
}

impl Drop for StreamPlace {
    fn drop(&mut self) {
        self.cursors.forget(self.id);
    }
}
