//! Operations of a history, for the checkers.

use super::show::Show;
use super::verdict::MAX_VIOLATIONS;
use super::{Verdict, Violation};
use crate::history::{Event, EventKind, History, Value};

/// An invocation with its completion.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    /// Its invocation.
    pub invoke: &'a Event,
    /// Its completion; missing if the run ended first.
    pub completion: Option<&'a Event>,
}

impl<'a> Operation<'a> {
    /// All operations of `history`, in the order of invocation.
    pub fn all(history: &'a History) -> Vec<Self> {
        let pairs = history.operations().into_iter();
        pairs.map(|(invoke, completion)| Self { invoke, completion }).collect()
    }

    /// Its function.
    pub fn function(&self) -> &'a str {
        &self.invoke.function
    }

    /// Its result; unknown if there is no completion.
    pub fn outcome(&self) -> EventKind {
        self.completion.map_or(EventKind::Info, |event| event.kind)
    }

    /// Whether it was acknowledged.
    pub fn is_ok(&self) -> bool {
        self.outcome() == EventKind::Ok
    }

    /// Whether it may have taken effect: it was not rejected.
    pub fn may_have_happened(&self) -> bool {
        self.outcome() != EventKind::Fail
    }

    /// Whether it was rejected for this reason.
    pub fn refused_as(&self, word: &str) -> bool {
        self.outcome() == EventKind::Fail
            && self.completion.and_then(|event| event.error.as_deref()) == Some(word)
    }

    /// What it was called with.
    pub fn argument(&self) -> &'a Value {
        &self.invoke.value
    }

    /// The result, if it was acknowledged.
    pub fn result(&self) -> Option<&'a Value> {
        self.completion.filter(|event| event.kind == EventKind::Ok).map(|event| &event.value)
    }

    /// The index of its invocation in the history. It took effect later.
    pub fn invoked(&self) -> u64 {
        self.invoke.index
    }

    /// The index of its completion: it took effect before. `u64::MAX` if the outcome is unknown.
    pub fn returned(&self) -> u64 {
        self.completion.filter(|event| event.kind != EventKind::Info).map_or(u64::MAX, |event| event.index)
    }

    /// The verdict of a checker that can't interpret it.
    pub(super) fn malformed(&self) -> Verdict {
        Verdict::Undecided(format!("event {} is not a valid {}", self.invoked(), self.function()))
    }

    /// The indexes of its events, as evidence.
    pub fn events(&self) -> Vec<u64> {
        [Some(self.invoke), self.completion].into_iter().flatten().map(|event| event.index).collect()
    }
}

/// Answers for another key than requested, if operations are `[key …]` or `[[:word key …]]`.
pub(super) fn strays(operations: &[Operation<'_>]) -> Vec<Violation> {
    let stray = |operation: &Operation<'_>| {
        let asked = key(operation.argument())?;
        let answered = key(operation.result()?)?;
        (asked != answered).then(|| {
            let what = format!("key {} was requested, but {} was returned", Show(asked), Show(answered));
            Violation::at(what, operation.events())
        })
    };
    operations.iter().filter_map(stray).take(MAX_VIOLATIONS).collect()
}

fn key(value: &Value) -> Option<&Value> {
    match value.as_list()?.first()? {
        Value::List(transaction) => transaction.get(1),
        key => Some(key),
    }
}

/// The sorted, distinct event indexes of some operations.
pub(super) fn evidence<'a>(operations: impl IntoIterator<Item = &'a Operation<'a>>) -> Vec<u64> {
    let mut events: Vec<u64> = operations.into_iter().flat_map(Operation::events).collect();
    events.sort_unstable();
    events.dedup();
    events
}
