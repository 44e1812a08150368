//! Checks that registers are linearizable: operations appear to happen one at a time, each at a moment between its call
//! and its answer.

mod register_operation;
mod search;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, HashSet};

use register_operation::{Effect, RegisterOperation};
use search::{Search, SearchBounds, SearchResult, Stuck};

use super::operation::{Operation, evidence, strays};
use super::show::Show;
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{EventKind, History, Value};

/// Checks each register separately: a history is linearizable if that of every object is (Herlihy & Wing 1990, theorem
/// 1).
///
/// - `read` `[key nil]` returns `[key value]`; a register that was never written reads as `nil`.
/// - `write` `[key value]`.
/// - `cas` `[key [old new]]`; one rejected with `mismatch` must have seen another value than `old`.
///
/// Rejected operations have no effect. Those of unknown outcome can take effect at any time after their call, or never.
#[derive(Clone, Copy, Debug, Default)]
pub struct LinearizableRegister;

/// In a run of an hour, a key has about ten thousand operations, each of which takes one configuration normally, and
/// some dozens if many overlap. This limit is reached after some seconds.
const BOUNDS: SearchBounds = SearchBounds { configurations: 2_000_000, bytes: 256 << 20 };

impl Checker for LinearizableRegister {
    fn name(&self) -> &'static str {
        "linearizable-register"
    }

    fn what(&self) -> &'static str {
        "reads, writes and compare-and-sets of each register have a single order that respects real time"
    }

    fn source(&self) -> &'static str {
        "Herlihy & Wing 1990; decided as in Wing & Gong 1993 and Lowe 2017 (Testing for linearizability)"
    }

    fn check(&self, history: &History) -> Verdict {
        judge(history, BOUNDS)
    }
}

fn judge(history: &History, bounds: SearchBounds) -> Verdict {
    let operations = Operation::all(history);
    let mut keys: BTreeMap<&Value, Vec<usize>> = BTreeMap::new();
    for (source, operation) in operations.iter().enumerate() {
        match operation.argument().as_list() {
            Some([key, _]) => keys.entry(key).or_default().push(source),
            _ => return Verdict::Undecided(malformed(operation)),
        }
    }
    let mut violations = strays(&operations);
    let mut undecided = Vec::new();
    let mut looked_at = 0;
    for (key, sources) in keys {
        let register = match numbered(&operations, &sources) {
            Ok(register) => register,
            Err(why) => return Verdict::Undecided(why),
        };
        looked_at += register.iter().filter(|operation| !operation.is_optional()).count() as u64;
        match Search::new(&register, NIL).run(bounds) {
            SearchResult::Linearizable => {}
            SearchResult::Stuck(stuck) if room(&violations) => {
                violations.push(describe(key, &operations, &sources, &stuck));
            }
            SearchResult::Stuck(_) => {}
            SearchResult::GaveUp(bound) => undecided.push(format!("key {}: {bound}", Show(key))),
        }
    }
    if violations.is_empty() && !undecided.is_empty() {
        return Verdict::Undecided(undecided.join("; "));
    }
    Verdict::from_violations(violations, looked_at)
}

fn malformed(operation: &Operation<'_>) -> String {
    let at = operation.invoked();
    let function = operation.function();
    format!("event {at} is not an operation on a register: {function} {}", Show(operation.argument()))
}

/// The number for a register that was never written.
const NIL: u32 = 0;

/// The number for all values that were never read or compared: they need not be distinguished.
const UNSEEN: u32 = 1;

/// An operation with its values.
enum Seen<'a> {
    Read(&'a Value),
    Write(&'a Value),
    Swap(&'a Value, &'a Value),
    Mismatch(&'a Value),
}

/// The operations on one register that may have taken effect, with numbers for values.
fn numbered(operations: &[Operation<'_>], sources: &[usize]) -> Result<Vec<RegisterOperation>, String> {
    let mut seen: Vec<(usize, Seen<'_>)> = Vec::new();
    for source in sources {
        let operation = &operations[*source];
        if let Some(effect) = effect(operation).ok_or_else(|| malformed(operation))? {
            seen.push((*source, effect));
        }
    }
    let mut numbers: HashMap<&Value, u32> = HashMap::from([(&Value::Nil, NIL)]);
    for (_, effect) in &seen {
        if let Seen::Read(value) | Seen::Swap(value, _) | Seen::Mismatch(value) = effect {
            let next = u32::try_from(numbers.len()).unwrap_or(u32::MAX - 1) + 1;
            numbers.entry(value).or_insert(next);
        }
    }
    let number = |value: &Value| numbers.get(value).copied().unwrap_or(UNSEEN);
    let compares = seen.iter().any(|(_, effect)| matches!(effect, Seen::Mismatch(_)));
    let register = seen.iter().map(|(source, effect)| RegisterOperation {
        invoked: operations[*source].invoked(),
        returned: operations[*source].returned(),
        effect: match effect {
            Seen::Read(value) => Effect::Read(number(value)),
            Seen::Write(value) => Effect::Write(number(value)),
            Seen::Swap(old, new) => Effect::Swap(number(old), number(new)),
            Seen::Mismatch(old) => Effect::Mismatch(number(old)),
        },
        source: *source,
    });
    // Changes of unknown outcome whose value was never read only matter to operations that noticed a change.
    let matters = |operation: &RegisterOperation| {
        let unseen = matches!(operation.effect, Effect::Write(UNSEEN) | Effect::Swap(_, UNSEEN));
        compares || !operation.is_optional() || !unseen
    };
    Ok(register.filter(matters).collect())
}

/// What an operation did or may have done: nothing if it was rejected, or read without an answer. The outer `None`
/// means that it is not a register operation.
fn effect<'a>(operation: &Operation<'a>) -> Option<Option<Seen<'a>>> {
    let [_, argument] = operation.argument().as_list()? else { return None };
    Some(match operation.function() {
        "read" => match operation.result() {
            Some(result) => match result.as_list()? {
                [_, value] => Some(Seen::Read(value)),
                _ => return None,
            },
            None => None,
        },
        "write" => operation.may_have_happened().then_some(Seen::Write(argument)),
        "cas" => {
            let [old, new] = argument.as_list()? else { return None };
            if operation.refused_as("mismatch") {
                Some(Seen::Mismatch(old))
            } else {
                operation.may_have_happened().then_some(Seen::Swap(old, new))
            }
        }
        _ => return None,
    })
}

/// A violation with the minimal evidence: the operation that fits nowhere, the conflicting change, and the write of the
/// value that it returned.
fn describe(key: &Value, operations: &[Operation<'_>], sources: &[usize], stuck: &Stuck) -> Violation {
    let blocked = &operations[stuck.blocked];
    let saw = match effect(blocked).flatten() {
        Some(Seen::Read(value) | Seen::Swap(value, _)) => Some(value),
        _ => None,
    };
    let wrote = |operation: &Operation<'_>| match effect(operation).flatten() {
        Some(Seen::Write(new) | Seen::Swap(_, new)) => Some(new) == saw,
        _ => false,
    };
    let writers: HashSet<usize> =
        sources.iter().copied().filter(|source| wrote(&operations[*source])).take(3).collect();
    let last = stuck.last_change.map(|source| &operations[source]);
    let holds = match last {
        Some(last) => format!("holds what {} set", called(last)),
        None => "was never written".to_owned(),
    };
    let origin = match saw {
        Some(Value::Nil) | None => String::new(),
        Some(value) if writers.is_empty() => format!("; {} was never written", Show(value)),
        Some(value) => format!("; {} was written by {} of the listed operations", Show(value), writers.len()),
    };
    let what = format!(
        "key {}: {} fits nowhere: {} operations have an order, after which the register {holds}{origin}",
        Show(key),
        called(blocked),
        stuck.placed,
    );
    let shown = writers.into_iter().map(|source| &operations[source]).chain(last).chain([blocked]);
    Violation::at(what, evidence(shown))
}

/// An operation for display.
fn called(operation: &Operation<'_>) -> String {
    let value = operation.result().unwrap_or(operation.argument());
    let refused = if operation.outcome() == EventKind::Fail { " (refused: mismatch)" } else { "" };
    let function = operation.function();
    let process = operation.invoke.process;
    format!("{function} {}{refused} of process {process} at event {}", Show(value), operation.invoked())
}
