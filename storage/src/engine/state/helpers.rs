//! The threads that help scans. They stay, because starting and ending one takes as long as a morsel.
//!
//! Invariant: a task has a thread to itself, so no scan waits for the helpers of another.

use std::{
    num::NonZero,
    sync::{
        LazyLock, OnceLock,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
};

use rayon_core::{ThreadPool, ThreadPoolBuilder};

/// Their number, which leaves a processor to the scan itself.
pub(super) static HELPERS: LazyLock<usize> =
    LazyLock::new(
        || if cfg!(test) { 3 } else { thread::available_parallelism().map_or(1, NonZero::get) - 1 },
    );

static BUSY: AtomicUsize = AtomicUsize::new(0);

/// `None` with one processor, and while the system gives no threads.
fn pool() -> Option<&'static ThreadPool> {
    static POOL: OnceLock<ThreadPool> = OnceLock::new();
    let start = || {
        let builder = ThreadPoolBuilder::new().num_threads(NonZero::new(*HELPERS)?.get());
        let started = builder.thread_name(|_| "scan-helper".to_owned()).build().ok()?;
        Some(POOL.get_or_init(|| started))
    };
    POOL.get().or_else(|| coffer_memory::exempt(start))
}

/// Runs `work` on this thread. Each call of its argument starts `task` on a helper, if one is idle. Waits for those tasks, and
/// passes their panics on.
pub(super) fn with_helpers<R>(task: &(dyn Fn() + Sync), work: impl FnOnce(&dyn Fn()) -> R) -> R {
    let Some(pool) = pool() else { return work(&|| {}) };
    pool.in_place_scope(|scope| {
        work(&|| {
            let Some(permit) = Permit::take() else { return };
            // The pool frees this outside of the request's account.
            coffer_memory::exempt(|| {
                scope.spawn(move |_| {
                    let _permit = permit;
                    task();
                });
            });
        })
    })
}

/// The right to a helper.
struct Permit;

impl Permit {
    fn take() -> Option<Self> {
        BUSY.fetch_update(Relaxed, Relaxed, |busy| (busy < *HELPERS).then_some(busy + 1)).ok().map(|_| Self)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        BUSY.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use std::{panic::catch_unwind, sync::atomic::AtomicBool};

    use super::*;

    #[test]
    fn a_panic_reaches_the_scan_and_costs_no_helper() {
        for _ in 0..2 * *HELPERS {
            let has_run = AtomicBool::new(false);
            let task = || {
                has_run.store(true, Relaxed);
                panic!("in a helper");
            };
            let scan = |start: &dyn Fn()| {
                while !has_run.load(Relaxed) {
                    start();
                    thread::yield_now();
                }
            };
            assert!(catch_unwind(|| with_helpers(&task, scan)).is_err());
        }
    }
}
