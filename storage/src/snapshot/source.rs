//! The data of a snapshot, as openraft handles it.

use std::sync::Arc;

use bytes::Bytes;
use coffer_keyring::planted;
use coffer_proto::{
    internal::v1::{SnapshotHeader, SnapshotMessage, SnapshotTrailer, snapshot_message::Body},
    wire::SNAPSHOT_CHUNK_BYTES,
};
use rocksdb::DBRawIterator;

use super::{PinnedDatabases, StagedGeneration, digest::DatabaseDigest, entries};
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
            let mut iterator = pinned.iterate(None, None, true);
            iterator.seek_to_first();
            // An empty database has a chunk too.
            loop {
                let (packed, count) = next_entries(&mut iterator);
                // Dropping a database removes its key and files during the transfer: this is no error, and a later view
                // is complete.
                iterator.status().map_err(|error| instance.engine(error))?;
                digest.add_packed(&packed, count);
                if !send(Body::Chunk(entries::into_chunk(id.0, packed, feature)?)) {
                    return Ok(false);
                }
                if !iterator.valid() {
                    trailer.databases.push(digest.finish());
                    return Ok(true);
                }
            }
        })?;
        if is_whole {
            send(Body::Trailer(trailer));
        }
        Ok(())
    }
}

/// The packed entries of the next chunk, and their number.
fn next_entries(iterator: &mut DBRawIterator<'_>) -> (Bytes, u64) {
    // With room for the entry that crosses the limit.
    let (mut packed, mut count) = (Vec::with_capacity(SNAPSHOT_CHUNK_BYTES + SNAPSHOT_CHUNK_BYTES / 4), 0);
    while packed.len() < SNAPSHOT_CHUNK_BYTES
        && let Some((key, value)) = iterator.item()
    {
        entries::pack(key, value, |part| packed.extend_from_slice(part));
        count += 1;
        iterator.next();
    }
    (packed.into(), count)
}
