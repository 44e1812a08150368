//! Checks the isolation of transactions on several lists, as Elle does.
//!
//! The longest read of a list is the order of its appends. That order shows who overwrote, read or missed whose
//! appends ([`dependencies`]), and an isolation level forbids certain cycles of these dependencies ([`graph`]).

mod cycle;
mod dependencies;
mod graph;
#[cfg(test)]
mod tests;
mod transaction;

use dependencies::{Dependency, dependencies};
use graph::Graph;
use transaction::Transaction;

use super::append_lists::lists;
use super::operation::Operation;
use super::verdict::{MAX_VIOLATIONS, room};
use super::{Checker, Verdict, Violation};
use crate::history::History;

/// Checks operations `txn` with any number of `[:append key element]` and `[:r key nil]`. Each list must satisfy
/// [`super::AppendLists`], which excludes lost appends and reads of aborted ones (G1a). Each transaction must read its
/// own appends, and of another one all or none (G1b). Both levels respect real time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsolationLevel {
    /// Allows only cycles with two consecutive read-write dependencies: write skew.
    Snapshot,
    /// Allows no cycle.
    Serializable,
}

impl Checker for IsolationLevel {
    fn name(&self) -> &'static str {
        match self {
            Self::Snapshot => "snapshot-isolation",
            Self::Serializable => "serializable",
        }
    }

    fn what(&self) -> &'static str {
        match self {
            Self::Snapshot => {
                "transactions are atomic and read one fresh snapshot; every cycle of dependencies is write skew"
            }
            Self::Serializable => "transactions are atomic, and have a single order that respects real time",
        }
    }

    fn source(&self) -> &'static str {
        match self {
            Self::Snapshot => {
                "Cerone & Gotsman 2016 (Analysing snapshot isolation); Kingsbury & Alvaro 2020 (Elle)"
            }
            Self::Serializable => "Adya 1999 (Weak consistency), PL-SS; Kingsbury & Alvaro 2020 (Elle)",
        }
    }

    fn check(&self, history: &History) -> Verdict {
        let operations = Operation::all(history);
        let dependencies = match analyze(&operations) {
            Ok(dependencies) => dependencies,
            Err(verdict) => return verdict,
        };
        let graph = Graph::new(*self, &operations, &dependencies);
        let components = graph.components();
        let cycles = components.iter().take(MAX_VIOLATIONS).map(|component| graph.short_cycle(component));
        let violations = cycles.map(|cycle| cycle::describe(&cycle, &operations)).collect();
        let committed = operations.iter().filter(|operation| operation.is_ok()).count();
        Verdict::from_violations(violations, committed as u64)
    }

    /// Write skew shows that transactions overlapped enough for the check to mean something.
    fn note(&self, history: &History) -> Option<String> {
        if *self == Self::Serializable {
            return None;
        }
        let operations = Operation::all(history);
        let dependencies = analyze(&operations).ok()?;
        let cases = Graph::new(Self::Serializable, &operations, &dependencies).components().len();
        Some(format!("cases of write skew, which is allowed: {cases}"))
    }
}

/// The dependencies; or the verdict, if the lists have no order from which they could be derived.
fn analyze<'a>(operations: &[Operation<'a>]) -> Result<Vec<Dependency<'a>>, Verdict> {
    let lists = lists(operations).map_err(Verdict::Undecided)?;
    let mut violations = Vec::new();
    for (key, list) in &lists {
        list.judge(key, operations, &mut violations);
    }
    let mut transactions = Vec::with_capacity(operations.len());
    for operation in operations {
        match Transaction::of(operation) {
            Ok(transaction) => transactions.push(transaction),
            Err(what) if room(&violations) => violations.push(Violation::at(what, operation.events())),
            Err(_) => {}
        }
    }
    if !violations.is_empty() {
        return Err(Verdict::Violated(violations));
    }
    dependencies(operations, &transactions, &lists).map_err(Verdict::Violated)
}
