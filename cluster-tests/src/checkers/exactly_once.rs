//! An update takes effect once, however often it is sent.

use std::collections::BTreeMap;

use super::append_lists::List;
use super::operation::{Operation, strays};
use super::show::Show;
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};

/// Checks each counter separately: `increment` `[key token]` adds one and appends the token, in one update, which the
/// driver retries if there is no answer; `read` `[key nil]` returns `[key [total [token …]]]`.
///
/// The total must equal the number of tokens; no token occurs twice; and the tokens satisfy [`super::AppendLists`]:
/// none is lost, none was rejected, and real-time order holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExactlyOnce;

impl Checker for ExactlyOnce {
    fn name(&self) -> &'static str {
        "exactly-once"
    }

    fn what(&self) -> &'static str {
        "a retried update takes effect once: total and tokens match, and none is lost or duplicated"
    }

    fn source(&self) -> &'static str {
        "Ongaro 2014 (Consensus), section 6.3: linearizable semantics; docs/guarantees.md"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut counters: BTreeMap<&Value, List<'_>> = BTreeMap::new();
        let mut violations = strays(&operations);
        let mut looked_at = 0;
        for (source, operation) in operations.iter().enumerate() {
            let at = operation.invoked();
            let malformed = || {
                Verdict::Undecided(format!(
                    "event {at} is not an operation on a counter: {}",
                    operation.function()
                ))
            };
            let Some([key, token]) = operation.argument().as_list() else { return malformed() };
            let counter = counters.entry(key).or_default();
            match operation.function() {
                "increment" => {
                    if counter.appends.insert(token, source).is_some() {
                        return Verdict::Undecided(format!("two increments have the token {}", Show(token)));
                    }
                }
                "read" => {
                    let Some(result) = operation.result() else { continue };
                    let Some([_, Value::List(seen)]) = result.as_list() else { return malformed() };
                    let (total, tokens) = match seen.as_slice() {
                        [Value::Int(total), Value::List(tokens)] => (total, tokens),
                        // The document is damaged.
                        [_, _] => {
                            counter.damaged.push(source);
                            continue;
                        }
                        _ => return malformed(),
                    };
                    if usize::try_from(*total) != Ok(tokens.len()) && room(&violations) {
                        let key = Show(key);
                        let noted = tokens.len();
                        let what =
                            format!("key {key}: {noted} increments are recorded, but {total} were counted");
                        violations.push(Violation::at(what, operation.events()));
                    }
                    counter.reads.push((source, tokens));
                }
                _ => return malformed(),
            }
        }
        for (key, counter) in &counters {
            looked_at += (counter.appends.len() + counter.reads.len()) as u64;
            counter.judge(key, &operations, &mut violations);
        }
        Verdict::from_violations(violations, looked_at)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, ints, pair};
    use super::*;

    fn token(token: i64) -> Value {
        pair(int(1), int(token))
    }

    trait Counter {
        fn saw(self, total: i64, tokens: &[i64]) -> Self;
    }

    impl Counter for Script {
        fn saw(self, total: i64, tokens: &[i64]) -> Self {
            self.read(9, pair(int(1), Value::Nil), pair(int(1), pair(int(total), ints(tokens))))
        }
    }

    #[test]
    fn good_counters_hold() {
        let script = Script::default().saw(0, &[]).done(0, "increment", token(5)).saw(1, &[5]);
        script.invoke(1, "increment", token(6)).info(1).saw(1, &[5]).saw(2, &[5, 6]).holds(&ExactlyOnce);
    }

    #[test]
    fn an_update_that_took_effect_twice_is_found() {
        let script = Script::default().done(0, "increment", token(5)).saw(2, &[5, 5]);
        script.violates(&ExactlyOnce, "5 is in the list twice", &[2, 3]);
        let half = Script::default().done(0, "increment", token(5)).saw(2, &[5]);
        half.violates(&ExactlyOnce, "1 increments are recorded, but 2 were counted", &[2, 3]);
    }

    #[test]
    fn a_damaged_counter_is_found() {
        let damaged = pair(int(1), pair(Value::Nil, ints(&[])));
        let script = Script::default().read(9, pair(int(1), Value::Nil), damaged);
        script.violates(&ExactlyOnce, "returned a corrupted document", &[0, 1]);
    }

    #[test]
    fn an_update_that_is_lost_or_was_refused_is_found() {
        let script = Script::default().done(0, "increment", token(5)).saw(0, &[]);
        script.violates(&ExactlyOnce, "5 was acknowledged but is lost", &[0, 1, 2, 3]);
        let refused = Script::default().invoke(0, "increment", token(5)).fail(0, "Sealed").saw(1, &[5]);
        refused.violates(&ExactlyOnce, "5 was refused", &[0, 1, 2, 3]);
    }
}
