//! The effects of a power loss, the same for all simulated disks:
//!
//! * Unsynced content: each 4 KiB page has its old or new bytes, or a mix of 512-byte sectors; the size is old, new, or
//!   between, filled with zeros.
//! * Unsynced names (directory sync): any subset of the creates, renames, links and removals; renames are atomic.
//! * Syncing a file makes its name durable too, as on ext4, XFS and btrfs, which RocksDB relies on.

mod names;

pub(crate) use names::{Meanings, NameChange, Named, UnsyncedNames};

use rand::RngExt;
use rand_chacha::ChaCha8Rng;

/// The page size of the page cache.
pub(crate) const PAGE: u64 = 4096;
/// The sector size, which a drive writes atomically.
const SECTOR: u64 = 512;

/// Draws the percentage of unsynced changes that one power loss keeps, from none to all.
pub(crate) fn kept_percent(rng: &mut ChaCha8Rng) -> u32 {
    [0, 20, 50, 80, 100][rng.random_range(0..5_usize)]
}

/// The size after a power loss of a file that was synced with `old` bytes and now has `new` bytes.
pub(crate) fn found_len(old: u64, new: u64, rng: &mut ChaCha8Rng) -> u64 {
    match rng.random_range(0..4_u64) {
        0 => old,
        1 if new > old => old + rng.random_range(0..new - old),
        _ => new,
    }
}

/// The sectors of an unsynced page, or of a part of one: start, end, and whether its new bytes survive the power loss.
/// `kept` is the percentage of changes that this power loss keeps.
pub(crate) fn found_sectors(
    (from, to): (u64, u64),
    kept: u32,
    rng: &mut ChaCha8Rng,
) -> impl Iterator<Item = (u64, u64, bool)> {
    let torn = rng.random_ratio(10, 100);
    let page_kept = rng.random_ratio(kept, 100);
    pieces(from, to, SECTOR)
        .map(move |(from, to)| (from, to, if torn { rng.random_ratio(50, 100) } else { page_kept }))
}

/// A range, split at multiples of `size`.
pub(crate) fn pieces(from: u64, to: u64, size: u64) -> impl Iterator<Item = (u64, u64)> {
    (from / size..to.div_ceil(size)).map(move |n| ((n * size).max(from), ((n + 1) * size).min(to)))
}
