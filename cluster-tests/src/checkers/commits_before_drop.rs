//! A commit that writes to a database is wholly before its drop, or has no effect.

use std::collections::HashMap;

use super::operation::{Operation, evidence};
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};

/// A `commit` `[round n]` writes to the database that `drop` `[round]` drops, which returns `[round index]`. A `watch`
/// `[round]` follows them, and returns `[round [[n index] …]]` for the commits that have changed another database.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitsBeforeDrop;

#[derive(Default)]
struct Round<'a> {
    commits: Vec<(i64, &'a Operation<'a>)>,
    drop: Option<(i64, &'a Operation<'a>)>,
}

impl Checker for CommitsBeforeDrop {
    fn name(&self) -> &'static str {
        "commits-before-drop"
    }

    fn what(&self) -> &'static str {
        "a commit over two databases precedes the drop of one in the log, or fails and changes neither"
    }

    fn source(&self) -> &'static str {
        "docs/transactions.md: atomic; drops don't wait"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut rounds = HashMap::<i64, Round<'_>>::new();
        let mut violations = Vec::new();
        let mut looked_at = 0;
        for operation in &operations {
            match (operation.function(), operation.result()) {
                ("commit", _) => {
                    let Some([round, number]) = operation.argument().as_ints() else {
                        return operation.malformed();
                    };
                    rounds.entry(round).or_default().commits.push((number, operation));
                }
                ("drop", Some(result)) => {
                    let Some([round, index]) = result.as_ints() else { return operation.malformed() };
                    rounds.entry(round).or_default().drop = Some((index, operation));
                }
                ("watch", Some(result)) => {
                    let Some((round, logged)) = parse(result) else { return operation.malformed() };
                    let Round { commits, drop } = rounds.remove(&round).unwrap_or_default();
                    for (number, commit) in commits {
                        looked_at += 1;
                        let problem =
                            problem(commit, logged.get(&number).copied(), drop.map(|(index, _)| index));
                        if let Some(problem) = problem.filter(|_| room(&violations)) {
                            let events =
                                evidence([commit, operation].into_iter().chain(drop.map(|(_, drop)| drop)));
                            violations.push(Violation::at(format!("commit {number} {problem}"), events));
                        }
                    }
                }
                _ => {}
            }
        }
        Verdict::from_violations(violations, looked_at)
    }
}

/// The round of a watch, and the log index of each commit.
fn parse(result: &Value) -> Option<(i64, HashMap<i64, i64>)> {
    let [Value::Int(round), Value::List(commits)] = result.as_list()? else { return None };
    let commits = commits.iter().map(|commit| commit.as_ints().map(|[number, index]| (number, index)));
    Some((*round, commits.collect::<Option<_>>()?))
}

fn problem(commit: &Operation<'_>, index: Option<i64>, drop: Option<i64>) -> Option<String> {
    let Some(index) = index else { return commit.is_ok().then(|| "was acknowledged but is lost".to_owned()) };
    match drop {
        Some(drop) if drop < index => Some(format!(
            "is half applied: it is entry {index}, and one of its databases was dropped by entry {drop}"
        )),
        _ => (!commit.may_have_happened()).then(|| "was refused but took effect".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, ints, pair};
    use super::*;

    /// Commit 2 is invoked, and the drop of its round is entry 50.
    fn race() -> Script {
        Script::default()
            .invoke(0, "commit", ints(&[1, 2]))
            .invoke(1, "drop", ints(&[1]))
            .ok(1, ints(&[1, 50]))
    }

    fn logged(script: Script, index: Option<i64>) -> Script {
        let commits = Value::list(index.map(|index| ints(&[2, index])));
        script.invoke(9, "watch", ints(&[1])).ok(9, pair(int(1), commits))
    }

    #[test]
    fn a_commit_before_the_drop_holds_and_so_does_none() {
        logged(race().ok(0, Value::Nil), Some(49)).holds(&CommitsBeforeDrop);
        logged(race().fail(0, "aborted"), None).holds(&CommitsBeforeDrop);
        logged(race().info(0), None).holds(&CommitsBeforeDrop);
    }

    #[test]
    fn each_wrong_commit_is_found() {
        for (script, index, what) in [
            (race().ok(0, Value::Nil), Some(51), "commit 2 is half applied"),
            (race().info(0), Some(51), "is half applied"),
            (race().ok(0, Value::Nil), None, "is lost"),
            (race().fail(0, "aborted"), Some(49), "was refused but took effect"),
        ] {
            logged(script, index).violates(&CommitsBeforeDrop, what, &[0, 1, 2, 3, 4, 5]);
        }
    }
}
