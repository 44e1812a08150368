//! Limits a panic to the request that caused it, where that can't leave shared state half changed.

use std::{
    cell::Cell,
    panic::{AssertUnwindSafe, catch_unwind},
};

use crate::error::StorageError;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, which only reads what it shares with others.
///
/// # Errors
/// `Panicked`.
pub fn contain_panic<T>(work: impl FnOnce() -> T) -> Result<T, StorageError> {
    let outer = IS_CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(outer);
    result.map_err(|_| StorageError::Panicked)
}

/// For the panic hook: whether this thread is within [`contain_panic`], so that the process can continue.
pub fn panic_is_contained() -> bool {
    IS_CONTAINED.get()
}
