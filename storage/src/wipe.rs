//! Makes the process wipe all memory that it frees.
#![allow(unsafe_code)] // the border to C++

unsafe extern "C" {
    /// Sets a flag in `cpp/wipe.cc`.
    safe fn coffer_wipe_freed_memory();
}

/// From now on, RocksDB's freed memory is wiped, and that of a `WipingAllocator` whatever its size.
pub fn wipe_freed_memory() {
    coffer_wipe_freed_memory();
    coffer_keyring::secret::wipe_large_blocks();
}
