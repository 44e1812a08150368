//! Encodes a large document as its difference from the document that it replaces, so that a small update stays small in
//! the log.
//!
//! An update usually inserts or removes bytes in at most one place. Before that place, bytes keep their offsets from
//! the start, and only length fields and changed values differ. After that place, bytes keep their offsets from the
//! end. A delta therefore consists of the length of the common suffix, and of patches for the bytes before that suffix.

use bytes::Bytes;
use coffer_proto::internal::v1::{Delta, Patch};

/// The smallest document for which a delta is tried. Sending a smaller document whole takes less time than members
/// would need to read the old one.
pub const MIN_BYTES: usize = 2 << 10;

/// Values are compared in pieces of this size, which is a few times the size of a patch's header.
const PIECE_BYTES: usize = 32;

/// Computes the delta that turns `old` into `new`. Returns `None` if the patches would contain half of the bytes of
/// `new` or more.
pub fn between(old: &[u8], new: &Bytes) -> Option<Delta> {
    let pieces = old.rchunks_exact(PIECE_BYTES).zip(new.rchunks_exact(PIECE_BYTES));
    let suffix = pieces.take_while(|(old, new)| old == new).count() * PIECE_BYTES;
    let end = new.len() - suffix;
    let differs = |start: usize| {
        let piece = start..end.min(start + PIECE_BYTES);
        old.get(piece.clone()) != new.get(piece)
    };
    let mut patches = Vec::new();
    let mut patched = 0;
    let mut start = 0;
    // Each sequence of differing pieces before the common suffix becomes one patch.
    while let Some(from) = (start..end).step_by(PIECE_BYTES).find(|start| differs(*start)) {
        start = (from..end).step_by(PIECE_BYTES).find(|start| !differs(*start)).unwrap_or(end);
        patches.push(Patch { offset: u32::try_from(from).ok()?, bytes: new.slice(from..start) });
        patched += start - from;
    }
    let length = u32::try_from(new.len()).ok()?;
    let suffix = u32::try_from(suffix).ok()?;
    (patched < new.len() / 2).then(|| Delta { length, suffix, patches, checksum: crc32fast::hash(new) })
}

/// Rebuilds the new value from `old` and `delta`. Returns `None` if the delta is malformed, or if the result fails the
/// delta's checksum because `old` is not the value that the delta was made for.
pub fn apply(old: &[u8], delta: &Delta) -> Option<Vec<u8>> {
    let length = delta.length as usize;
    let suffix = delta.suffix as usize;
    let end = length.checked_sub(suffix)?;
    let mut new = Vec::with_capacity(length);
    new.extend_from_slice(&old[..end.min(old.len())]);
    new.resize(end, 0);
    for Patch { offset, bytes } in &delta.patches {
        new.get_mut(*offset as usize..)?.get_mut(..bytes.len())?.copy_from_slice(bytes);
    }
    new.extend_from_slice(&old[old.len().checked_sub(suffix)?..]);
    (crc32fast::hash(&new) == delta.checksum).then_some(new)
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use rand::RngExt;

    use super::*;

    #[test]
    fn a_few_changes_give_a_short_delta_that_only_fits_its_value() {
        let mut rng = coffer_testkit::seeded();
        for _ in 0..500 {
            let mut old = vec![0_u8; rng.random_range(MIN_BYTES..3 * MIN_BYTES)];
            rng.fill(&mut old[..]);
            let mut new = old.clone();
            let from = rng.random_range(1..=new.len());
            let to = (from + rng.random_range(0..100)).min(new.len());
            new.splice(from..to, vec![7; rng.random_range(0..100)]);
            for _ in 0..rng.random_range(0..3) {
                new[rng.random_range(0..from)] ^= 1;
            }
            let delta = between(&old, &new.clone().into()).unwrap();
            assert!(delta.encoded_len() < 320, "{}", delta.encoded_len());
            assert_eq!(apply(&old, &delta), Some(new));
            old.reverse();
            assert_eq!((apply(&old, &delta), apply(&[], &delta)), (None, None));
        }
    }

    #[test]
    fn another_value_has_no_delta() {
        assert_eq!(between(&[1; MIN_BYTES], &vec![2; MIN_BYTES].into()), None);
    }
}
