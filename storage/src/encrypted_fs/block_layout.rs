//! Computes the positions of chunks in block files.
//!
//! ```text
//!  0         80                 80+4124            …
//!  | header  | chunk 0          | chunk 1          | … last chunk, 28 to 4124 bytes |
//!            | nonce 12 | ciphertext ≤ 4096 | tag 16 |
//! ```
//!
//! All chunks except the last are full. The tag of each covers its index and whether it is the last: a chunk is valid
//! only in its place, and a truncated file has no last chunk.

use super::cipher::{NONCE_LEN, TAG_LEN};
use super::header::{CHUNK_LEN, HEADER_LEN};

/// The overhead of a chunk.
pub(super) const CHUNK_OVERHEAD: usize = NONCE_LEN + TAG_LEN;
/// Bytes of a full chunk on disk.
pub(super) const ENCRYPTED_CHUNK_LEN: usize = CHUNK_LEN + CHUNK_OVERHEAD;

/// Physical offset of a chunk.
pub(super) fn chunk_offset(index: u64) -> u64 {
    HEADER_LEN as u64 + index * ENCRYPTED_CHUNK_LEN as u64
}

/// The additional data authenticated by a chunk's tag.
pub(super) fn chunk_aad(index: u64, last: bool) -> [u8; 9] {
    let mut aad = [0u8; 9];
    aad[..8].copy_from_slice(&index.to_le_bytes());
    aad[8] = u8::from(last);
    aad
}

/// Number of chunks and logical size of a file of `physical` bytes. Never fails: for a truncated file this is a lower
/// bound, and reading the chunk returns an error.
pub(super) fn sizes(physical: u64) -> (u64, u64) {
    let body = physical.saturating_sub(HEADER_LEN as u64);
    let full = body / ENCRYPTED_CHUNK_LEN as u64;
    let rest = body % ENCRYPTED_CHUNK_LEN as u64;
    let tail = rest.saturating_sub(CHUNK_OVERHEAD as u64);
    (full + u64::from(rest > 0), full * CHUNK_LEN as u64 + tail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_of_whole_and_cut_files() {
        assert_eq!(sizes(0), (0, 0));
        assert_eq!(sizes(80), (0, 0));
        assert_eq!(sizes(80 + 28), (1, 0));
        assert_eq!(sizes(80 + 29), (1, 1));
        assert_eq!(sizes(80 + 4124), (1, 4096));
        assert_eq!(sizes(80 + 4125), (2, 4096));
        assert_eq!(sizes(80 + 2 * 4124 + 30), (3, 8194));
    }
}
