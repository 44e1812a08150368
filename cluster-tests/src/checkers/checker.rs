//! What a checker is.

use super::Verdict;
use crate::history::History;

/// A checker of histories. Its only input is the history.
pub trait Checker: Send + Sync {
    /// Its name in reports, in kebab case.
    fn name(&self) -> &'static str;

    /// The condition, in one line.
    fn what(&self) -> &'static str;

    /// The source of the invariant: a paper with its section, a manual page, a guarantee in this project's
    /// documentation.
    fn source(&self) -> &'static str;

    /// Checks a history, within limits on time and memory: beyond them the result is [`Verdict::Undecided`].
    fn check(&self, history: &History) -> Verdict;

    /// What else a report should say about a history in which the invariant holds.
    fn note(&self, _history: &History) -> Option<String> {
        None
    }
}
