//! A write of many documents changes each once that matches from its start to its end.

use std::collections::HashMap;

use super::operation::{Operation, evidence};
use super::show::Show;
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{EventKind, History, Value};

/// `update-many` and `delete-many` `[n filter documents]` return `[n filter reported]`. A later `read` `[n]` returns
/// `[n [never once repeatedly others]]`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangedOnce;

impl Checker for ChangedOnce {
    fn name(&self) -> &'static str {
        "changed-once"
    }

    fn what(&self) -> &'static str {
        "a write of many documents changes each that matches throughout once, or at most once if its outcome is \
         unknown, and no other"
    }

    fn source(&self) -> &'static str {
        "docs/guarantees.md"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let mut writes = HashMap::new();
        let mut violations = Vec::new();
        let mut looked_at = 0;
        for operation in &operations {
            match (operation.function(), operation.argument().as_list()) {
                ("move", _) => {}
                ("update-many" | "delete-many", Some([number, filter, Value::Int(documents)])) => {
                    writes.insert(number, (operation, filter, *documents));
                }
                ("read", Some([number])) => {
                    let Some(result) = operation.result() else { continue };
                    let effects = result.as_list().and_then(|result| result.get(1)?.as_ints());
                    let (Some(effects), Some(&(write, filter, documents))) = (effects, writes.get(number))
                    else {
                        return operation.malformed();
                    };
                    looked_at += 1;
                    if let Some(problem) = problem(write, documents, effects).filter(|_| room(&violations)) {
                        let what =
                            format!("{} {} by {} {problem}", write.function(), Show(number), Show(filter));
                        violations.push(Violation::at(what, evidence([write, operation])));
                    }
                }
                _ => return operation.malformed(),
            }
        }
        Verdict::from_violations(violations, looked_at)
    }
}

/// What is wrong with the effects of a write that had `documents` matches.
fn problem(
    write: &Operation<'_>,
    documents: i64,
    [never, once, repeatedly, others]: [i64; 4],
) -> Option<String> {
    let reported = write.result().and_then(|result| result.as_list()?.get(2)?.as_int());
    let missed = if write.is_ok() { never } else { 0 };
    Some(if missed > 0 || repeatedly > 0 {
        format!("missed {missed} and doubled {repeatedly} documents that matched throughout")
    } else if others != 0 {
        format!("changed {others} documents that never matched")
    } else if never + once != documents {
        format!("left {} of {documents} documents", never + once)
    } else if write.outcome() == EventKind::Fail && once > 0 {
        format!("was refused but changed {once} documents")
    } else {
        format!("changed {once} documents but reported {}", reported.filter(|reported| *reported != once)?)
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, ints, pair};
    use super::*;

    fn write(documents: i64) -> Value {
        Value::list([int(1), Value::keyword("array"), int(documents)])
    }

    fn invoked() -> Script {
        Script::default().invoke(0, "update-many", write(10))
    }

    fn counted(script: Script, effects: [i64; 4]) -> Script {
        script.read(9, ints(&[1]), pair(int(1), ints(&effects)))
    }

    #[test]
    fn all_once_holds_and_so_does_a_part_without_an_answer() {
        counted(invoked().ok(0, write(10)), [0, 10, 0, 0]).holds(&ChangedOnce);
        counted(invoked().info(0), [4, 6, 0, 0]).holds(&ChangedOnce);
        counted(invoked().fail(0, "Unreachable"), [10, 0, 0, 0]).holds(&ChangedOnce);
    }

    #[test]
    fn each_wrong_effect_is_found() {
        let acknowledged = || invoked().ok(0, write(10));
        for (script, effects, what) in [
            (acknowledged(), [1, 9, 0, 0], "update-many 1 by :array missed 1 and doubled 0"),
            (acknowledged(), [0, 9, 1, 0], "missed 0 and doubled 1"),
            (invoked().info(0), [4, 5, 1, 0], "missed 0 and doubled 1"),
            (acknowledged(), [0, 10, 0, 2], "changed 2 documents that never matched"),
            (acknowledged(), [0, 9, 0, 0], "left 9 of 10"),
            (invoked().fail(0, "Unreachable"), [4, 6, 0, 0], "was refused but changed 6"),
            (invoked().ok(0, write(11)), [0, 10, 0, 0], "changed 10 documents but reported 11"),
        ] {
            counted(script, effects).violates(&ChangedOnce, what, &[0, 1, 2, 3]);
        }
    }
}
