//! Reads the collections of a scratch directory, and sends them in pieces to the task that stages them.

use bytes::Bytes;
use coffer_archive::ArchiveError;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionDefinition;
use coffer_proto::wire::ENTRY_TARGET_BYTES;
use coffer_storage::Restoration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::indexes::{LateIndexes, take_late};
use crate::error::Result;

/// The most documents in one log entry of a restore, so that applying the entry delays no other write for
/// long.
const MAX_DOCUMENTS: usize = 2000;

/// The most pieces that the reading thread queues ahead of the staging task.
const QUEUED_PIECES: usize = 2;

/// A part of a restored collection.
pub(crate) enum Piece {
    /// Begins a collection, which will be named `name` in `database`. `definition` has the indexes that come before the documents.
    Collection { database: String, name: String, definition: Box<CollectionDefinition> },
    /// Documents of the collection that was begun last.
    Documents(Vec<Bytes>),
    /// The remaining indexes of the collection that was begun last. Sent only if there are any.
    LateIndexes(LateIndexes),
}

/// The sending end of a channel of pieces, used by the thread that reads the scratch directory.
pub(crate) struct PieceSender {
    channel: mpsc::Sender<Piece>,
    cancel: CancellationToken,
}

impl PieceSender {
    /// Creates a channel. `cancel` also ends a send that waits, so that a stalled receiver can't keep a scratch directory alive.
    pub(crate) fn channel(cancel: CancellationToken) -> (Self, mpsc::Receiver<Piece>) {
        let (channel, receiver) = mpsc::channel(QUEUED_PIECES);
        (Self { channel, cancel }, receiver)
    }

    /// Sends `collection` of the restored `database`, to become the collection `to_collection` of `to_database`. Blocks.
    pub(crate) fn send_collection(
        &self,
        restored: &Restoration,
        (database, collection): (DatabaseId, &str),
        (to_database, to_collection): (&str, &str),
    ) -> Result<()> {
        let catalogs = restored.engine().catalogs();
        let mut definition = catalogs.collection_definition(database, collection)?;
        let mut late = LateIndexes::default();
        // A view has no indexes, and refuses to list any.
        if !definition.indexes.is_empty() || !definition.search_indexes.is_empty() {
            let indexes = catalogs.list_indexes(database, collection)?.unwrap_or_default();
            let search_indexes = catalogs.list_search_indexes(database, collection)?.unwrap_or_default();
            late = take_late(&mut definition, &indexes, &search_indexes);
        }
        self.send(Piece::Collection {
            database: to_database.to_owned(),
            name: to_collection.to_owned(),
            definition: Box::new(definition),
        })?;
        let mut batch = Vec::new();
        let mut bytes = 0;
        restored.documents(database, collection, |document| {
            bytes += document.len();
            batch.push(document);
            if bytes < ENTRY_TARGET_BYTES && batch.len() < MAX_DOCUMENTS {
                return Ok(());
            }
            bytes = 0;
            self.send(Piece::Documents(std::mem::take(&mut batch)))
        })?;
        if !batch.is_empty() {
            self.send(Piece::Documents(batch))?;
        }
        if late == LateIndexes::default() { Ok(()) } else { self.send(Piece::LateIndexes(late)) }
    }

    fn send(&self, piece: Piece) -> Result<()> {
        match futures::executor::block_on(self.cancel.run_until_cancelled(self.channel.send(piece))) {
            Some(Ok(())) => Ok(()),
            Some(Err(_)) | None => Err(ArchiveError::Cancelled.into()),
        }
    }
}
