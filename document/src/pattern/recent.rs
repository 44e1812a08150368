//! A cache of recently used patterns.
//!
//! An expression compiles its pattern for every document, since it can depend on that. Usually the pattern is the same
//! as for the previous document, and compiling takes far longer than matching.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use super::{Pattern, options::Options};
use crate::DocumentError;
use crate::Rules;

/// Size of the cache: as many patterns as an expression is likely to have.
const KEPT: usize = 8;

/// The most recently used patterns, the latest first.
#[derive(Default)]
pub(crate) struct RecentPatterns(Vec<Rc<Pattern>>);

thread_local! {
    /// The cache of this thread.
    static READ: RefCell<RecentPatterns> = const { RefCell::new(RecentPatterns(Vec::new())) };
    /// How many of them were used since [`count_patterns_anew`]: they are the first.
    static COUNTED: Cell<usize> = const { Cell::new(0) };
}

/// Makes [`crate::steps_taken`] include the cost of compiling patterns that this thread has cached. The count then
/// grows identically on all members that evaluate the same.
pub fn count_patterns_anew() {
    COUNTED.set(0);
}

impl RecentPatterns {
    /// The pattern of `source` and `options`, from the cache or created by `make`. Also returns its previous position
    /// in the cache.
    fn get(
        &mut self,
        source: &str,
        (options, rules): (&str, Rules),
        make: impl FnOnce() -> Result<Rc<Pattern>, DocumentError>,
    ) -> Result<(Rc<Pattern>, Option<usize>), DocumentError> {
        let parsed = Options::parse(options)?;
        let known = self
            .0
            .iter()
            .position(|known| known.source == source && known.options == parsed && known.rules == rules);
        let pattern = match known {
            Some(position) => self.0.remove(position),
            None => make()?,
        };
        self.0.truncate(KEPT - 1);
        self.0.insert(0, Rc::clone(&pattern));
        Ok((pattern, known))
    }

    /// As [`Pattern::parse`], and reports the cost to `spend` unless the pattern is one of these, with whether it was
    /// already counted for the thread. No limit may depend on the latter, which depends on earlier work of the thread.
    ///
    /// # Errors
    ///
    /// Those of [`Pattern::parse`] and of `spend`.
    pub(crate) fn read(
        &mut self,
        source: &str,
        (options, rules): (&str, Rules),
        spend: impl FnOnce(usize, bool) -> Result<(), DocumentError>,
    ) -> Result<Rc<Pattern>, DocumentError> {
        let make = || {
            let parse = || Pattern::parse_by(source, options, rules).map(Rc::new);
            let (pattern, place) = READ.with_borrow_mut(|read| read.get(source, (options, rules), parse))?;
            let is_counted = place.is_some_and(|place| place < COUNTED.get());
            if !is_counted {
                COUNTED.set(KEPT.min(COUNTED.get() + 1));
            }
            spend(pattern.cost(), is_counted)?;
            Ok(pattern)
        };
        self.get(source, (options, rules), make).map(|(pattern, _)| pattern)
    }
}
