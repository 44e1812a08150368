//! Searches files and memory for markers and keys.
//!
//! These functions are here, and not inlined, because this crate is optimized and most tests are not. A plain loop in a test would
//! take minutes for the files of a replica set.

use memchr::memmem;

/// Whether `bytes` has `needle` anywhere.
#[inline(never)]
pub fn contains(bytes: &[u8], needle: &[u8]) -> bool {
    memmem::find(bytes, needle).is_some()
}

/// Where `needle` begins in `bytes`, in ascending order, without matches that overlap an earlier one.
#[inline(never)]
pub fn positions(bytes: &[u8], needle: &[u8]) -> Vec<usize> {
    memmem::find_iter(bytes, needle).collect()
}
