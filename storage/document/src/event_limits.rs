//! The limits on size and nesting that hold on this thread: a change event has wider ones than the documents in it.
//!
//! Otherwise one stored document at a limit would end every stream with a stage that reads it.

use std::cell::Cell;

use crate::limits::{MAX_COMPUTED_BYTES, MAX_EVENT_BYTES, MAX_EVENT_NESTING, MAX_NESTING};

thread_local! {
    static IN_EVENT: Cell<bool> = const { Cell::new(false) };
}

/// Evaluates something with the limits of events.
pub(crate) fn for_event<T>(evaluate: impl FnOnce() -> T) -> T {
    /// Also after a panic: the thread may go on to evaluate writes.
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IN_EVENT.set(self.0);
        }
    }
    let _restore = Restore(IN_EVENT.replace(true));
    evaluate()
}

/// [`MAX_NESTING`], or that of events.
pub(crate) fn max_nesting() -> usize {
    if IN_EVENT.get() { MAX_EVENT_NESTING } else { MAX_NESTING }
}

/// Whether `level` is past [`max_nesting`], which usual levels don't have to read.
#[inline]
pub(crate) fn is_too_deep(level: usize) -> bool {
    level > MAX_NESTING && level > max_nesting()
}

/// [`MAX_COMPUTED_BYTES`], or the size of an event.
pub(crate) fn max_computed_bytes() -> usize {
    if IN_EVENT.get() { MAX_EVENT_BYTES } else { MAX_COMPUTED_BYTES }
}
