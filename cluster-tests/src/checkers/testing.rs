//! Builds small histories for the tests of checkers.

use super::{Checker, Verdict};
use crate::history::{Event, EventKind, History, Value};

pub(super) fn int(number: i64) -> Value {
    Value::Int(number)
}

pub(super) fn ints(numbers: &[i64]) -> Value {
    Value::list(numbers.iter().copied().map(Value::Int))
}

/// `[one other]`.
pub(super) fn pair(one: Value, other: Value) -> Value {
    Value::list([one, other])
}

/// A history built event by event. Times are indexes.
#[derive(Default)]
pub(super) struct Script {
    pub(super) history: History,
}

impl Script {
    fn event(
        mut self,
        process: u64,
        kind: EventKind,
        function: &str,
        value: Value,
        error: Option<&str>,
    ) -> Self {
        let index = self.history.events.len() as u64;
        let function = function.to_owned();
        let error = error.map(str::to_owned);
        self.history.events.push(Event { index, time: index, process, kind, function, value, error });
        self
    }

    pub(super) fn invoke(self, process: u64, function: &str, value: Value) -> Self {
        self.event(process, EventKind::Invoke, function, value, None)
    }

    /// Acknowledges the operation of `process` with `value`.
    pub(super) fn ok(self, process: u64, value: Value) -> Self {
        let function = self.open(process).0;
        self.event(process, EventKind::Ok, &function, value, None)
    }

    pub(super) fn fail(self, process: u64, why: &str) -> Self {
        let (function, value) = self.open(process);
        self.event(process, EventKind::Fail, &function, value, Some(why))
    }

    pub(super) fn info(self, process: u64) -> Self {
        let (function, value) = self.open(process);
        self.event(process, EventKind::Info, &function, value, Some("Unavailable"))
    }

    /// A non-overlapping operation, acknowledged with its argument.
    pub(super) fn done(self, process: u64, function: &str, value: Value) -> Self {
        self.invoke(process, function, value.clone()).ok(process, value)
    }

    /// A non-overlapping read.
    pub(super) fn read(self, process: u64, argument: Value, result: Value) -> Self {
        self.invoke(process, "read", argument).ok(process, result)
    }

    fn open(&self, process: u64) -> (String, Value) {
        let event = self.history.events.iter().rev().find(|event| event.process == process).unwrap();
        assert_eq!(event.kind, EventKind::Invoke);
        (event.function.clone(), event.value.clone())
    }

    pub(super) fn holds(&self, checker: &dyn Checker) {
        let verdict = checker.check(&self.history);
        assert!(matches!(verdict, Verdict::Holds { looked_at } if looked_at > 0), "{verdict:?}");
    }

    /// Expects exactly one violation, whose text contains `part`, with `events` as evidence.
    pub(super) fn violates(&self, checker: &dyn Checker, part: &str, events: &[u64]) {
        match checker.check(&self.history) {
            Verdict::Violated(violations) => {
                assert_eq!(violations.len(), 1, "{violations:?}");
                assert!(violations[0].what.contains(part), "{violations:?}");
                assert_eq!(violations[0].events, events, "{violations:?}");
            }
            other => panic!("no violation of {part:?}: {other:?}"),
        }
    }
}
