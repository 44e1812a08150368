//! The data of a snapshot, as openraft handles it.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use coffer_keyring::planted;
use coffer_proto::{
    internal::v1::{SnapshotChunk, SnapshotHeader, SnapshotMessage, SnapshotTrailer, snapshot_message::Body},
    wire::SNAPSHOT_CHUNK_BYTES,
};

use super::{PinnedDatabases, StagedGeneration, digest::DatabaseDigest};
use crate::{
    error::StorageError,
    raft_types::{Vote, wire},
};

/// A view to send, or a received generation to install.
#[derive(Clone)]
pub enum SnapshotSource {
    /// This member's own state.
    Pinned(Arc<PinnedDatabases>),
    /// What was received from the leader.
    Staged(Arc<StagedGeneration>),
}

impl std::fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Pinned(_) => "pinned view",
            Self::Staged(_) => "staged generation",
        })
    }
}

impl SnapshotSource {
    /// Passes the header, chunks and trailer to `send`, until it returns false. Blocks.
    ///
    /// # Errors
    /// [`StorageError::DatabaseNotFound`] if a database was dropped in the meantime: create a new view. The disk fails,
    /// or this is not a view.
    pub fn send_messages(
        &self,
        vote: &Vote,
        mut send: impl FnMut(SnapshotMessage) -> bool,
    ) -> Result<(), StorageError> {
        let Self::Pinned(view) = self else {
            return Err(StorageError::Snapshot("a received snapshot can only be installed".to_owned()));
        };
        let _sending = view.sending();
        let mut send = |body| send(SnapshotMessage { body: Some(body) });
        let meta = view.meta();
        let mut last = meta.last_log_id;
        // Planted: labelled with the databases' current position, which can be later than the pinned one.
        if planted!(SnapshotLabelNewer) {
            view.look_at_each(|_, instance, _| {
                last = last.max(instance.applied()?);
                Ok(true)
            })?;
        }
        let feature = view.feature(wire::vote_to_pb(vote).member_id);
        let header = SnapshotHeader {
            format: wire::FORMAT,
            vote: Some(wire::vote_to_pb(vote)),
            last_log_id: last.as_ref().map(wire::log_id_to_pb),
            membership: Some(wire::stored_membership_to_pb(&meta.last_membership)),
            feature,
            databases: view.database_count() as u64,
        };
        if !send(Body::Header(header)) {
            return Ok(());
        }
        let mut trailer = SnapshotTrailer::default();
        let is_whole = view.look_at_each(|id, instance, pinned| {
            let mut digest = DatabaseDigest::new(id.0, feature);
            let mut chunk = empty_chunk(id.0);
            let (mut bytes, mut buffer) = (0, BytesMut::new());
            let mut iterator = pinned.iterate(None, None, true);
            iterator.seek_to_first();
            while let Some((key, value)) = iterator.item() {
                digest.add(0, key, value);
                bytes += key.len() + value.len();
                chunk.keys.push(copied(key, &mut buffer));
                chunk.values.push(copied(value, &mut buffer));
                if bytes >= SNAPSHOT_CHUNK_BYTES {
                    bytes = 0;
                    if !send(Body::Chunk(std::mem::replace(&mut chunk, empty_chunk(id.0)))) {
                        return Ok(false);
                    }
                }
                iterator.next();
            }
            // Dropping a database removes its key and files during the transfer: this is no error, and a later view is
            // complete.
            iterator.status().map_err(|error| instance.engine(error))?;
            trailer.databases.push(digest.finish());
            Ok(send(Body::Chunk(chunk)))
        })?;
        if is_whole {
            send(Body::Trailer(trailer));
        }
        Ok(())
    }
}

/// A copy that shares its allocation with its neighbours.
fn copied(bytes: &[u8], buffer: &mut BytesMut) -> Bytes {
    if buffer.capacity() < bytes.len() {
        *buffer = BytesMut::with_capacity(bytes.len().max(SNAPSHOT_CHUNK_BYTES / 16));
    }
    buffer.extend_from_slice(bytes);
    buffer.split().freeze()
}

fn empty_chunk(database_id: u64) -> SnapshotChunk {
    SnapshotChunk { database_id, ..SnapshotChunk::default() }
}
