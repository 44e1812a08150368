//! Snapshots for and from older members, and in their backups: chunks with a field for each key and value.

use bytes::Bytes;
use coffer_proto::internal::v1::SnapshotChunk;

use crate::{
    error::StorageError,
    snapshot::entries::{pack, unpack},
};

/// The chunk of `packed` entries for a member that doesn't know those.
pub(crate) fn unpacked_chunk(database_id: u64, packed: &Bytes) -> Result<SnapshotChunk, StorageError> {
    let mut chunk = SnapshotChunk { database_id, ..SnapshotChunk::default() };
    unpack(packed, |key, value| {
        chunk.keys.push(packed.slice_ref(key));
        chunk.values.push(packed.slice_ref(value));
        Ok(())
    })?;
    Ok(chunk)
}

/// The packed entries of such a chunk.
pub(crate) fn packed_entries(chunk: &SnapshotChunk) -> Bytes {
    let mut packed = Vec::new();
    for (key, value) in chunk.keys.iter().zip(&chunk.values) {
        pack(key, value, |part| packed.extend_from_slice(part));
    }
    packed.into()
}
