//! Makes the process wipe all memory that it frees.
#![allow(unsafe_code)] // the border to C++

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static IS_ON: AtomicBool = AtomicBool::new(false);

unsafe extern "C" {
    /// Sets a flag in `cpp/wipe.cc`.
    safe fn coffer_wipe_freed_memory();
}

/// From now on, RocksDB's freed memory is wiped, and that of a `WipingAllocator` whatever its size.
pub fn wipe_freed_memory() {
    IS_ON.store(true, Relaxed);
    coffer_wipe_freed_memory();
    coffer_keyring::secret::wipe_large_blocks();
}

/// Wipes a buffer that is kept for its next use, if freed memory is wiped.
pub fn wipe_kept(buffer: &mut [u8]) {
    if IS_ON.load(Relaxed) {
        buffer.fill(0);
    }
}
