//! Counts the work of evaluations.
//!
//! A command on many documents must stop in time, and at the same document on every member. It therefore uses these
//! counts instead of a clock.

use std::cell::Cell;

use crate::{DocumentError, limits::MAX_EXPRESSION_STEPS, memory};

thread_local! {
    static DONE: Cell<u64> = const { Cell::new(0) };
    /// The upper limit for [`DONE`].
    static END: Cell<u64> = const { Cell::new(u64::MAX) };
}

/// The steps that expressions, regular expressions and updates have taken on this thread so far. The difference between
/// two calls depends only on what was evaluated between them. A step is the cost of a simple operator, some tens of
/// nanoseconds.
///
/// ```
/// use bson::doc;
/// use coffer_document::{Filter, steps_taken};
/// let filter = Filter::parse(&doc! {"$expr": {"$gt": [{"$add": ["$a", 1]}, 1]}})?;
/// let before = steps_taken();
/// filter.matches(&doc! {"a": 1})?;
/// assert!(steps_taken() > before);
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
pub fn steps_taken() -> u64 {
    DONE.get()
}

/// Adds steps that had their own limit.
#[inline]
pub(crate) fn count(steps: usize) {
    DONE.set(DONE.get().saturating_add(steps as u64));
}

/// Counts steps.
///
/// # Errors
///
/// `MaxTimeMSExpired`: the evaluation for this document takes too many. Those of the request's budget.
#[inline]
pub(crate) fn spend(steps: usize) -> Result<(), DocumentError> {
    count(steps);
    if DONE.get() > END.get() {
        return Err(DocumentError::max_time_ms_expired(format!(
            "the conditions take more than {MAX_EXPRESSION_STEPS} steps for one document"
        )));
    }
    memory::check()
}

/// Evaluates something for one document, within its limit of steps.
pub(crate) fn for_document<T, E>(evaluate: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    within(MAX_EXPRESSION_STEPS as u64, evaluate)
}

/// Evaluates something with a limit of steps, or with the remaining ones of the enclosing evaluation if those are
/// fewer.
pub(crate) fn within<T>(steps: u64, evaluate: impl FnOnce() -> T) -> T {
    let outer = Outer(END.get());
    END.set(outer.0.min(DONE.get().saturating_add(steps)));
    evaluate()
}

/// The limit of the enclosing evaluation. It returns after a panic too: the thread goes on to other requests.
struct Outer(u64);

impl Drop for Outer {
    fn drop(&mut self) {
        END.set(self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_has_its_steps_and_the_next_one_has_them_too() {
        let half = MAX_EXPRESSION_STEPS / 2 + 1;
        for _ in 0..3 {
            let twice = for_document(|| for_document(|| spend(half)).and_then(|()| spend(half)));
            assert_eq!(twice.unwrap_err().code, 50);
            assert!(for_document(|| spend(half)).is_ok());
        }
        assert!(spend(2 * half).is_ok(), "what is for no document has no limit here");
    }

    #[test]
    fn a_limit_ends_with_an_evaluation_that_panics() {
        assert!(std::panic::catch_unwind(|| within(1, || panic!("a fault"))).is_err());
        assert!(for_document(|| spend(2)).is_ok());
    }
}
