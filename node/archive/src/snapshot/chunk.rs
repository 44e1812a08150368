//! Cuts a database into chunks, at the same keys on every member and in every backup.

use prost::encoding::{decode_varint, encode_varint};
use ring::digest::{Digest, SHA256, digest};

/// The average size. Smaller chunks make smaller increments, but longer lists.
const AVERAGE_BYTES: u64 = 64 << 10;

/// A chunk ends at this size whatever its keys are.
const MAX_BYTES: usize = 1 << 20;

/// Consecutive keys and values, each after its length.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Chunk(pub(super) Vec<u8>);

impl Chunk {
    /// Adds an entry, and returns whether the chunk ends with it. That depends on this entry alone, so a change
    /// elsewhere moves no boundary.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
        for part in [key, value] {
            encode_varint(part.len() as u64, &mut self.0);
            self.0.extend_from_slice(part);
        }
        // A CRC is linear: without the mixing, ascending keys would end chunks in a pattern.
        let mut mixed = u64::from(crc32fast::hash(key)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ mixed >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32;
        mixed % AVERAGE_BYTES < (key.len() + value.len()) as u64 || self.0.len() >= MAX_BYTES
    }

    pub(super) fn hash(&self) -> Digest {
        digest(&SHA256, &self.0)
    }

    /// Its size in bytes.
    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// Its keys and values, in order.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = self.0.as_slice();
        let mut part = move || {
            let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
            rest.split_off(..length)
        };
        std::iter::from_fn(move || Some((part()?, part()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_have_the_average_size_whatever_the_size_of_entries() {
        for value in [10, 1000, 8000] {
            let value = vec![7; value];
            let mut chunk = Chunk::default();
            let mut chunks = 0_u64;
            for key in 0..(32 << 20) / (value.len() as u64 + 8) {
                if chunk.add(&key.to_be_bytes(), &value) {
                    assert_eq!(chunk.entries().last(), Some((&key.to_be_bytes()[..], &value[..])));
                    (chunk, chunks) = (Chunk::default(), chunks + 1);
                }
            }
            assert!((400..630).contains(&chunks), "{chunks} chunks for values of {}", value.len());
        }
    }
}
