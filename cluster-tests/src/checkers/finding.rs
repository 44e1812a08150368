//! A verdict with its subject.

use serde::Serialize;

use super::{Checker, Invariant, Verdict, Violation};
use crate::history::History;

/// One line of a report's table, for checkers of histories and invariants of members alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The workload of the history, or `cluster`.
    pub subject: String,
    /// The name of the checker or invariant.
    pub name: String,
    /// Where it is from.
    pub source: String,
    /// What it found.
    pub verdict: Verdict,
    /// When each violation happened, if known from a history: the time of its last event.
    pub times: Vec<u64>,
    /// What else the checker saw, if the invariant holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

impl Finding {
    /// The verdict of `checker` on `history`.
    pub fn of(checker: &dyn Checker, history: &History) -> Self {
        let verdict = checker.check(history);
        let when = |violation: &Violation| {
            let last = violation.events.iter().max().and_then(|event| usize::try_from(*event).ok());
            last.and_then(|event| history.events.get(event)).map_or(0, |event| event.time)
        };
        let times = match &verdict {
            Verdict::Violated(violations) => violations.iter().map(when).collect(),
            _ => Vec::new(),
        };
        let note = matches!(verdict, Verdict::Holds { .. }).then(|| checker.note(history)).flatten();
        Self {
            subject: history.workload.clone(),
            name: checker.name().to_owned(),
            source: checker.source().to_owned(),
            verdict,
            times,
            note,
        }
    }

    /// The result of an invariant of the members, with the number of checked items: an error is a violation.
    pub fn of_members(invariant: &Invariant, result: anyhow::Result<u64>) -> Self {
        let verdict = match result {
            Ok(looked_at) => Verdict::Holds { looked_at },
            Err(error) => Verdict::Violated(vec![Violation::new(format!("{error:#}"))]),
        };
        let name = invariant.name.to_owned();
        let source = invariant.source.to_owned();
        Self { subject: "cluster".to_owned(), name, source, verdict, times: Vec::new(), note: None }
    }
}
