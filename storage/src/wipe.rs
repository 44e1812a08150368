//! Makes the process wipe all memory that it frees, and what finished work has left on the stacks of threads.
#![allow(unsafe_code)] // the border to C++

use std::hint::black_box;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::sync::watch;

static IS_ON: AtomicBool = AtomicBool::new(false);

static CLOSES: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);

unsafe extern "C" {
    /// Sets a flag in `cpp/wipe.cc`.
    safe fn coffer_wipe_freed_memory();

    /// Touches only the unused part of the calling thread's stack.
    safe fn coffer_wipe_stack();
}

/// From now on, the blocks that RocksDB or a `WipingAllocator` frees are wiped whatever their size. Small blocks are always wiped.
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

/// Wipes what earlier calls have left on this thread's stack, if freed memory is wiped. Takes a system call.
pub fn wipe_stack() {
    coffer_wipe_stack();
}

/// Runs `work`, and then [wipes the stack](wipe_stack). Threads that see documents need this even if they end, because the C library
/// keeps their stacks for later threads.
pub fn on_wiped_stack<T>(work: impl FnOnce() -> T) -> T {
    #[inline(never)]
    fn in_own_frame<T>(work: impl FnOnce() -> T) -> T {
        work()
    }
    /// The wiping functions can't wipe their own frames, so `work` must run deeper than those.
    #[inline(never)]
    fn below_gap<T>(work: impl FnOnce() -> T) -> T {
        let gap = [0_u8; 1024];
        black_box(&gap);
        let result = in_own_frame(work);
        black_box(&gap);
        result
    }
    let result = below_gap(work);
    wipe_stack();
    result
}

/// Changes when a database has been closed completely, if freed memory is wiped. The stacks of the threads that served its
/// requests may still have parts of its documents.
pub fn database_closes() -> watch::Receiver<()> {
    CLOSES.subscribe()
}

/// Notifies the receivers of [`database_closes`] when it is dropped.
pub struct CloseNotice;

impl Drop for CloseNotice {
    fn drop(&mut self) {
        if IS_ON.load(Relaxed) {
            CLOSES.send_replace(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs::File, os::unix::fs::FileExt};

    use super::*;

    const MARKER: u8 = 0xa7;

    /// Leaves `BYTES` markers on the stack, and returns their address.
    #[inline(never)]
    fn leave_markers<const BYTES: usize>() -> u64 {
        let mut markers = [MARKER; BYTES];
        black_box(&mut markers).as_ptr().addr() as u64
    }

    fn has_markers(address: u64, bytes: usize) -> bool {
        let mut memory = vec![0; bytes];
        File::open("/proc/self/mem").unwrap().read_exact_at(&mut memory, address).unwrap();
        memory.windows(8).any(|window| window == [MARKER; 8])
    }

    #[test]
    fn a_stack_is_wiped_at_every_depth() {
        const BYTES: usize = 200_000;
        wipe_freed_memory();
        assert!(has_markers(leave_markers::<BYTES>(), BYTES));
        assert!(!has_markers(on_wiped_stack(leave_markers::<BYTES>), BYTES));
    }
}
