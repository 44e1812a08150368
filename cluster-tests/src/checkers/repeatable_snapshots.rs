//! A read at the time of a snapshot returns that snapshot, or fails.

use std::collections::HashMap;

use super::operation::{Operation, evidence};
use super::show::Show;
use super::verdict::room;
use super::{Checker, Verdict, Violation};
use crate::history::{History, Value};
use crate::workloads::drops::TOO_OLD;

/// A `snapshot` returns `[index data]`. A later `read` `[index member]` returns the same, or `[index :too-old]`.
#[derive(Clone, Copy, Debug, Default)]
pub struct RepeatableSnapshots;

impl Checker for RepeatableSnapshots {
    fn name(&self) -> &'static str {
        "repeatable-snapshots"
    }

    fn what(&self) -> &'static str {
        "on any member, after drops and restarts, a read at a snapshot's time gets its data or `SnapshotTooOld`"
    }

    fn source(&self) -> &'static str {
        "docs/transactions.md: snapshot reads"
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let too_old = Value::keyword(TOO_OLD);
        let mut snapshots = HashMap::new();
        let mut violations = Vec::new();
        let mut looked_at = 0;
        for operation in
            operations.iter().filter(|operation| ["snapshot", "read"].contains(&operation.function()))
        {
            let Some(result) = operation.result() else { continue };
            let Some([index, data]) = result.as_list() else { return operation.malformed() };
            if operation.function() == "snapshot" {
                snapshots.insert(index, (data, operation));
                continue;
            }
            let (Some(&(then, snapshot)), Some([_, member])) =
                (snapshots.get(index), operation.argument().as_ints())
            else {
                return operation.malformed();
            };
            looked_at += 1;
            if data != then && *data != too_old && room(&violations) {
                let index = Show(index);
                let data = Show(data);
                let then = Show(then);
                let what =
                    format!("member {member} reads {data} at index {index}, where the snapshot had {then}");
                violations.push(Violation::at(what, evidence([snapshot, operation])));
            }
        }
        Verdict::from_violations(violations, looked_at)
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, int, ints, pair};
    use super::*;

    fn read_again(data: Value) -> Script {
        let taken = Script::default().invoke(0, "snapshot", Value::Nil).ok(0, pair(int(40), ints(&[7])));
        taken.read(1, ints(&[40, 3]), pair(int(40), data))
    }

    #[test]
    fn the_same_data_or_a_refusal_holds() {
        read_again(ints(&[7])).holds(&RepeatableSnapshots);
        read_again(Value::keyword(TOO_OLD)).holds(&RepeatableSnapshots);
    }

    #[test]
    fn no_data_or_later_data_is_found() {
        read_again(ints(&[])).violates(&RepeatableSnapshots, "member 3 reads [] at index 40", &[0, 1, 2, 3]);
        read_again(ints(&[8, 7])).violates(&RepeatableSnapshots, "where the snapshot had [7]", &[0, 1, 2, 3]);
    }
}
