//! Reads the chunks of the one database that the sender of a copy is sending, from this member's disk or from a former leader.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use bytes::Bytes;
use coffer_proto::internal::v1::{CopyChunk, PartialCopy, ReadExportRequest};

use super::{CopyLink, source_snapshot::SourceSnapshot};
use crate::{engine::SourceSnapshotName, error::StorageError};

/// A leader waits for the former leader with a half-sent database as long as sending that half again would take, within these limits.
const MIN_SOURCE_WAIT: Duration = Duration::from_secs(5);
const MAX_SOURCE_WAIT: Duration = Duration::from_mins(10);

/// The progress of sending one database.
pub(super) struct Transfer {
    pub name: SourceSnapshotName,
    source: Source,
    /// The key at which the next chunk begins.
    pub next: Bytes,
    /// The estimated size of the source snapshot. The database's later writes are sent as sections.
    pub export_bytes: u64,
    /// How many bytes of the source snapshot were sent.
    pub file_bytes: u64,
    began: Instant,
    /// The time that earlier senders have spent on this database.
    earlier: Duration,
}

/// The member that has the source snapshot of a transfer.
pub(super) enum Source {
    Own(SourceSnapshot),
    FormerLeader { id: u64, fetched: VecDeque<CopyChunk>, silent_since: Option<Instant> },
}

impl Transfer {
    pub fn new(name: SourceSnapshotName, source: Source, export_bytes: u64, partial: &PartialCopy) -> Self {
        let earlier = Duration::from_millis(partial.spent_ms);
        Self {
            name,
            source,
            next: partial.next.clone(),
            export_bytes,
            file_bytes: 0,
            began: Instant::now(),
            earlier,
        }
    }

    /// The time that all senders have spent on this database.
    pub fn spent(&self) -> Duration {
        self.earlier + self.began.elapsed()
    }

    /// The next chunk; `None` if the former leader that has the chunk is silent, but may still come back.
    pub fn read(&mut self, link: &mut impl CopyLink) -> Result<Option<CopyChunk>, StorageError> {
        let (id, fetched, silent_since) = match &mut self.source {
            Source::Own(source_snapshot) => return source_snapshot.read(&self.next).map(Some),
            Source::FormerLeader { id, fetched, silent_since } => (*id, fetched, silent_since),
        };
        if fetched.is_empty() {
            let SourceSnapshotName { receiver: receiver_id, database, id: export_id } = self.name;
            let request = ReadExportRequest {
                receiver_id,
                database_id: database.0,
                export_id,
                from: self.next.clone(),
            };
            if let Some(chunks) = link.read_export(id, request)? {
                *fetched = chunks.into();
                *silent_since = None;
            } else {
                let since = *silent_since.get_or_insert_with(Instant::now);
                let spent = self.earlier + (since - self.began);
                if since.elapsed() < spent.clamp(MIN_SOURCE_WAIT, MAX_SOURCE_WAIT) {
                    return Ok(None);
                }
            }
        }
        fetched
            .pop_front()
            .map(Some)
            .ok_or(StorageError::Busy("the former leader can't send the rest of a database"))
    }
}
