//! Local reads are consistent with the log index that they report.

use std::collections::{BTreeMap, HashMap};

use super::operation::{Operation, evidence, strays};
use super::show::Show;
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};

/// Checks versions per key, each with one writer: `write` `[key version]` returns `[key version index]`, and `read`
/// `[key nil member]`, a local read, returns `[key version member index]`.
///
/// A read at an index must return at least the versions written up to that index, on any member: a session that carries
/// its greatest index from member to member thus reads its own writes, and never goes back. No read returns a version
/// that was rejected or not called yet; the indexes of writes ascend, also across keys; and since versions only
/// increase, none is rejected as too low.
#[derive(Clone, Copy, Debug, Default)]
pub struct MonotonicSession;

impl Checker for MonotonicSession {
    fn name(&self) -> &'static str {
        "monotonic-session"
    }

    fn what(&self) -> &'static str {
        "a local read returns all writes up to the log index that it reports"
    }

    fn source(&self) -> &'static str {
        "Terry et al. 1994 (Session guarantees): read your writes, monotonic reads"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut keys: BTreeMap<&Value, Versions<'_>> = BTreeMap::new();
        for operation in &operations {
            if let Err(why) = sort_in(&mut keys, operation) {
                return Verdict::Undecided(why);
            }
        }
        let mut violations = strays(&operations);
        let mut looked_at = 0;
        for (key, versions) in &mut keys {
            looked_at += (versions.calls.len() + versions.reads.len()) as u64;
            versions.judge(key, &mut violations);
        }
        if violations.is_empty() {
            let writes = keys.values().flat_map(|versions| &versions.writes);
            violations.extend(back_in_the_log(writes.map(|(index, _, write)| (*index, *write)).collect()));
        }
        Verdict::from_violations(violations, looked_at)
    }
}

/// Two writes, the later of which has the lower log index.
fn back_in_the_log(mut writes: Vec<(i64, &Operation<'_>)>) -> Option<Violation> {
    let mut called = writes.clone();
    called.sort_by_key(|(_, write)| write.invoked());
    writes.sort_by_key(|(_, write)| write.returned());
    let mut returned = writes.into_iter().peekable();
    let mut highest: Option<(i64, &Operation<'_>)> = None;
    for (index, write) in called {
        while let Some(earlier) = returned.next_if(|(_, earlier)| earlier.returned() < write.invoked()) {
            highest = highest.into_iter().chain([earlier]).max_by_key(|(index, _)| *index);
        }
        if let Some((before, earlier)) = highest.filter(|(before, _)| *before >= index) {
            let what =
                format!("a write has log index {index}, but one that ended before its call has {before}");
            return Some(Violation::at(what, evidence([earlier, write])));
        }
    }
    None
}

/// The operations on one key.
#[derive(Default)]
struct Versions<'a> {
    /// By version.
    calls: HashMap<i64, &'a Operation<'a>>,
    /// Acknowledged writes: index, version.
    writes: Vec<(i64, i64, &'a Operation<'a>)>,
    /// Reads: index, version (0 if there was none).
    reads: Vec<(i64, i64, &'a Operation<'a>)>,
}

fn sort_in<'a>(
    keys: &mut BTreeMap<&'a Value, Versions<'a>>,
    operation: &'a Operation<'a>,
) -> Result<(), String> {
    let malformed = || {
        let at = operation.invoked();
        let value = Show(operation.argument());
        format!("event {at} is not an operation of a session: {} {value}", operation.function())
    };
    let key = operation.argument().as_list().and_then(<[Value]>::first).ok_or_else(malformed)?;
    let versions = keys.entry(key).or_default();
    let result = operation.result().map(|result| result.as_list().unwrap_or_default());
    match (operation.function(), operation.argument().as_list().unwrap_or_default(), result) {
        ("write", [_, Value::Int(version)], result) => {
            if versions.calls.insert(*version, operation).is_some() {
                return Err(format!("version {version} of key {} was written by two operations", Show(key)));
            }
            match result {
                Some([_, _, Value::Int(index)]) => versions.writes.push((*index, *version, operation)),
                Some(_) => return Err(malformed()),
                None => {}
            }
        }
        ("read", _, Some([_, version @ (Value::Int(_) | Value::Nil), _, Value::Int(index)])) => {
            versions.reads.push((*index, version.as_int().unwrap_or(0), operation));
        }
        ("read", _, None) => {}
        _ => return Err(malformed()),
    }
    Ok(())
}

impl Versions<'_> {
    fn judge(&mut self, key: &Value, violations: &mut Vec<Violation>) {
        let mut add = |what: String, shown: &[&Operation<'_>]| {
            if room(violations) {
                let events = evidence(shown.iter().copied());
                violations.push(Violation::at(format!("key {}: {what}", Show(key)), events));
            }
        };
        self.writes.sort_by_key(|(index, version, _)| (*index, *version));
        for two in self.writes.windows(2) {
            let [(index, version, one), (_, later, other)] = two else { continue };
            if version > later || index == &two[1].0 {
                add(
                    format!("versions {version} and {later} were written in the wrong order of log indexes"),
                    &[one, other],
                );
            }
        }
        for (version, write) in self.calls.iter().filter(|(_, write)| write.refused_as("mismatch")) {
            let higher = |(other, call): (&i64, &&Operation<'_>)| {
                other > version && call.may_have_happened() && call.invoked() < write.returned()
            };
            if !self.calls.iter().any(higher) {
                add(
                    format!("version {version} was refused as too low, but no higher one was written"),
                    &[write],
                );
            }
        }
        for (index, version, read) in &self.reads {
            let up_to = self.writes.partition_point(|(written, ..)| written <= index);
            // The last is the greatest if indexes ascend; otherwise that has been reported.
            if let Some((written, least, write)) = up_to.checked_sub(1).map(|last| self.writes[last])
                && least > *version
            {
                let what = format!(
                    "a read up to index {index} returned version {version}, but {least} was written at \
                     {written}"
                );
                add(what, &[write, read]);
            }
            if *version == 0 {
                continue;
            }
            match self.calls.get(version) {
                None => add(format!("a read returned version {version}, which was never written"), &[read]),
                Some(write) if !write.may_have_happened() => {
                    add(format!("version {version} was refused but written"), &[write, read]);
                }
                Some(write) if write.invoked() > read.returned() => {
                    add(
                        format!("a read returned version {version} before its write started"),
                        &[read, write],
                    );
                }
                Some(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int};
    use super::*;

    trait Sessions {
        fn wrote(self, version: i64, index: i64) -> Self;
        fn saw(self, version: Value, member: i64, index: i64) -> Self;
    }

    fn of(version: i64) -> Value {
        Value::list([int(1), int(version)])
    }

    impl Sessions for Script {
        fn wrote(self, version: i64, index: i64) -> Self {
            self.invoke(0, "write", of(version)).ok(0, Value::list([int(1), int(version), int(index)]))
        }

        fn saw(self, version: Value, member: i64, index: i64) -> Self {
            let argument = Value::list([int(1), Value::Nil, int(member)]);
            self.read(9, argument, Value::list([int(1), version, int(member), int(index)]))
        }
    }

    #[test]
    fn good_sessions_hold() {
        let script = Script::default()
            .saw(Value::Nil, 1, 3)
            .wrote(1, 10)
            .saw(int(1), 2, 10)
            .saw(Value::Nil, 3, 9)
            .invoke(0, "write", of(2))
            .info(0)
            .saw(int(2), 1, 10)
            .wrote(3, 14)
            .saw(int(1), 3, 11);
        script.holds(&MonotonicSession);
    }

    #[test]
    fn a_read_that_shows_less_than_it_says_is_found() {
        let script = Script::default().wrote(1, 10).wrote(2, 12).saw(int(2), 1, 12).saw(int(1), 2, 12);
        script.violates(
            &MonotonicSession,
            "up to index 12 returned version 1, but 2 was written at 12",
            &[2, 3, 6, 7],
        );
        let lost = Script::default().wrote(1, 10).saw(Value::Nil, 2, 15);
        lost.violates(&MonotonicSession, "returned version 0", &[0, 1, 2, 3]);
    }

    #[test]
    fn a_version_that_was_not_written_is_found() {
        Script::default().saw(int(4), 1, 5).violates(&MonotonicSession, "never written", &[0, 1]);
        let refused = Script::default().invoke(0, "write", of(1)).fail(0, "Sealed").saw(int(1), 1, 5);
        refused.violates(&MonotonicSession, "1 was refused", &[0, 1, 2, 3]);
        let early = Script::default().saw(int(1), 1, 5).wrote(1, 5);
        early.violates(&MonotonicSession, "before its write", &[0, 1, 2, 3]);
    }

    #[test]
    fn a_version_that_was_too_low_for_nothing_is_found() {
        let script = Script::default().wrote(1, 10).invoke(0, "write", of(2)).fail(0, "mismatch");
        script.violates(&MonotonicSession, "2 was refused as too low", &[2, 3]);
    }

    #[test]
    fn indexes_that_do_not_ascend_from_key_to_key_are_found() {
        let other = Value::list([int(2), int(1)]);
        let script = Script::default().wrote(1, 10).invoke(3, "write", other);
        script.ok(3, Value::list([int(2), int(1), int(8)])).violates(
            &MonotonicSession,
            "has log index 8, but one that ended before its call has 10",
            &[0, 1, 2, 3],
        );
    }

    #[test]
    fn indexes_that_do_not_ascend_are_found() {
        let script = Script::default().wrote(1, 10).wrote(2, 9);
        script.violates(&MonotonicSession, "in the wrong order", &[0, 1, 2, 3]);
    }
}
