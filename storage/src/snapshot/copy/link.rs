//! The connection over which the sender of a copy reaches other members.

use coffer_proto::internal::v1::{CopyAnswer, CopyChunk, ReadExportRequest, copy_step::Step};

use crate::error::StorageError;

/// The way to the receiver of a copy, and to former leaders. All methods block, and fail with `Cancelled` once the link has ended.
pub trait CopyLink {
    /// Sends a step as soon as the link has room.
    fn send(&mut self, step: Step) -> Result<(), StorageError>;

    /// Sends a step, and waits until the receiver has carried the step out.
    fn call(&mut self, step: Step) -> Result<CopyAnswer, StorageError>;

    /// Has the member `source` run [`read_export`](super::read_export). Returns `None`, after a pause, if that member doesn't answer.
    fn read_export(
        &mut self,
        source: u64,
        request: ReadExportRequest,
    ) -> Result<Option<Vec<CopyChunk>>, StorageError>;
}
