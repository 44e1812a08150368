//! Of two serializable transactions that each insert what the other has not found, at most one commits.

use std::collections::BTreeMap;

use super::operation::{Operation, evidence};
use super::show::Show;
use super::verdict::MAX_VIOLATIONS;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};

/// A `claim` `[round …]` that takes effect has found no match, and inserted one for the other claim of its round. A
/// `read` `[round]` follows both, and returns `[round matches]`.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoWriteSkew;

#[derive(Default)]
struct Round<'a> {
    operations: Vec<&'a Operation<'a>>,
    acknowledged: i64,
    /// The claims that were not refused.
    possible: i64,
    matches: Option<i64>,
}

impl Checker for NoWriteSkew {
    fn name(&self) -> &'static str {
        "no-write-skew"
    }

    fn what(&self) -> &'static str {
        "of two transactions that each insert a match of a query that the other found empty, at most one commits"
    }

    fn source(&self) -> &'static str {
        "Adya 1999 (Weak consistency), G2 with predicates; docs/transactions.md"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut rounds: BTreeMap<&Value, Round<'_>> = BTreeMap::new();
        for operation in &operations {
            let Some([round, ..]) = operation.argument().as_list() else { return operation.malformed() };
            let round = rounds.entry(round).or_default();
            round.operations.push(operation);
            match (operation.function(), operation.result().map(Value::as_ints)) {
                ("claim", _) => {
                    round.acknowledged += i64::from(operation.is_ok());
                    round.possible += i64::from(operation.may_have_happened());
                }
                ("read", None) => {}
                ("read", Some(Some([_, matches]))) => round.matches = Some(matches),
                _ => return operation.malformed(),
            }
        }
        let violations = rounds.values().filter_map(Round::violation).take(MAX_VIOLATIONS).collect();
        Verdict::from_violations(
            violations,
            rounds.values().filter(|round| round.acknowledged > 0).count() as u64,
        )
    }
}

impl Round<'_> {
    fn violation(&self) -> Option<Violation> {
        let Self { acknowledged, possible, .. } = *self;
        let matches = self.matches.unwrap_or(acknowledged);
        let case = Show(self.operations[0].argument());
        let what = if acknowledged.max(matches) > 1 {
            format!("write skew in round {case}: both transactions found no match, and inserted one")
        } else if !(acknowledged..=possible).contains(&matches) {
            format!("round {case} has {matches} matches after {acknowledged} to {possible} inserts")
        } else {
            return None;
        };
        Some(Violation::at(what, evidence(self.operations.iter().copied())))
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, ints, pair};
    use super::*;

    /// Both claims are invoked, and the first is acknowledged.
    fn race() -> Script {
        let case = pair(int(3), Value::keyword("text"));
        Script::default().invoke(0, "claim", case.clone()).invoke(1, "claim", case.clone()).ok(0, case)
    }

    fn counted(script: Script, matches: i64) -> Script {
        script.read(9, ints(&[3]), ints(&[3, matches]))
    }

    #[test]
    fn one_commit_holds() {
        counted(race().fail(1, "aborted"), 1).holds(&NoWriteSkew);
        counted(race().info(1), 1).holds(&NoWriteSkew);
    }

    #[test]
    fn two_commits_are_found_even_if_one_has_no_answer() {
        race().ok(1, Value::Nil).violates(&NoWriteSkew, "write skew in round [3 :text]", &[0, 1, 2, 3]);
        counted(race().info(1), 2).violates(&NoWriteSkew, "write skew", &[0, 1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_lost_or_refused_insert_is_found() {
        counted(race().fail(1, "aborted"), 0).violates(
            &NoWriteSkew,
            "0 matches after 1 to 1",
            &[0, 1, 2, 3, 4, 5],
        );
        let refused = Script::default().invoke(0, "claim", ints(&[3])).fail(0, "aborted");
        counted(refused, 1).violates(&NoWriteSkew, "1 matches after 0 to 0", &[0, 1, 2, 3]);
    }
}
