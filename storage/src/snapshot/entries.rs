//! The entries of a chunk, packed into one buffer: column family (4, BE), key length (4, BE), key, value length (4, BE),
//! value of each. Most entries are so small that a field and a checksum call for each would cost more than their bytes.

use bytes::{Buf as _, Bytes};
use coffer_proto::internal::v1::SnapshotChunk;

use crate::Feature;
use crate::Features;
use crate::error::StorageError;
use crate::legacy;

/// The only column family.
const FAMILY: [u8; 4] = [0; 4];

/// Passes the parts of a packed entry to `write`.
pub fn pack(key: &[u8], value: &[u8], mut write: impl FnMut(&[u8])) {
    write(&FAMILY);
    for part in [key, value] {
        // Keys and values are far smaller than 4 GiB.
        write(&(part.len() as u32).to_be_bytes());
        write(part);
    }
}

/// Passes each key and value to `take`, and counts them.
///
/// # Errors
/// Those of `take`; an entry is malformed.
pub fn unpack<'a>(
    mut packed: &'a [u8],
    mut take: impl FnMut(&'a [u8], &'a [u8]) -> Result<(), StorageError>,
) -> Result<u64, StorageError> {
    let mut count = 0;
    while !packed.is_empty() {
        packed = packed.strip_prefix(&FAMILY).ok_or_else(invalid)?;
        take(next_part(&mut packed)?, next_part(&mut packed)?)?;
        count += 1;
    }
    Ok(count)
}

/// The chunk that members of this `feature` version understand.
///
/// # Errors
/// An entry is malformed.
pub fn into_chunk(database_id: u64, packed: Bytes, feature: u32) -> Result<SnapshotChunk, StorageError> {
    match Features::of(feature).has(Feature::PackedSnapshots) {
        true => Ok(SnapshotChunk { database_id, packed, ..SnapshotChunk::default() }),
        false => legacy::snapshots::unpacked_chunk(database_id, &packed),
    }
}

/// The packed entries of a chunk of any version.
///
/// # Errors
/// Its fields contradict each other.
pub fn of_chunk(chunk: &SnapshotChunk) -> Result<Bytes, StorageError> {
    let has_both = !chunk.keys.is_empty() && !chunk.packed.is_empty();
    if has_both || chunk.keys.len() != chunk.values.len() || chunk.column_family != 0 {
        return Err(invalid());
    }
    Ok(if chunk.keys.is_empty() { chunk.packed.clone() } else { legacy::snapshots::packed_entries(chunk) })
}

fn next_part<'a>(packed: &mut &'a [u8]) -> Result<&'a [u8], StorageError> {
    let length = packed.try_get_u32().map_err(|_| invalid())?;
    packed.split_off(..length as usize).ok_or_else(invalid)
}

fn invalid() -> StorageError {
    StorageError::Snapshot("a chunk is invalid".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: &[u8] = b"\0\0\0\0\0\0\0\x01a\0\0\0\x02xy\0\0\0\0\0\0\0\x01b\0\0\0\0";

    #[test]
    fn older_members_send_and_get_a_field_for_each_entry() {
        let old = into_chunk(7, TWO.into(), Feature::PackedSnapshots.since() - 1).unwrap();
        assert!(old.keys == ["a", "b"] && old.values == ["xy", ""] && old.packed.is_empty());
        let new = into_chunk(7, TWO.into(), Feature::PackedSnapshots.since()).unwrap();
        assert!(new.keys.is_empty());
        assert_eq!([&old, &new].map(|chunk| of_chunk(chunk).unwrap()), [TWO, TWO]);
        assert!(of_chunk(&SnapshotChunk { packed: TWO.into(), ..old.clone() }).is_err());
        assert!(of_chunk(&SnapshotChunk { values: Vec::new(), ..old }).is_err());
    }

    #[test]
    fn only_whole_entries_are_unpacked() {
        let count = |bytes: &[u8]| unpack(bytes, |_, _| Ok(())).ok();
        let whole: Vec<_> = (0..=TWO.len()).filter_map(|end| Some((end, count(&TWO[..end])?))).collect();
        assert_eq!(whole, [(0, 0), (15, 1), (28, 2)]);
        assert_eq!(count(b"\0\0\0\x01\0\0\0\0\0\0\0\0"), None);
    }
}
