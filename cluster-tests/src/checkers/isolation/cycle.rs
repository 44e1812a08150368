//! Describes a cycle of dependencies.

use super::super::Violation;
use super::super::operation::{Operation, evidence};
use super::super::show::Show;
use super::dependencies::Reason;
use super::graph::Step;

/// The violation that a cycle shows. A transaction is named by the index of its invocation.
pub(super) fn describe(cycle: &[Step<'_>], operations: &[Operation<'_>]) -> Violation {
    let next = cycle.iter().cycle().skip(1);
    let steps = cycle.iter().zip(next).map(|((from, reason), (to, _))| {
        let from = operations[*from].invoked();
        let to = operations[*to].invoked();
        match reason {
            Reason::WriteWrite(key) => format!("T{from} appended to key {} before T{to}", Show(key)),
            Reason::WriteRead(key) => format!("T{from}'s append to key {} was read by T{to}", Show(key)),
            Reason::RealTime => format!("T{from} ended before T{to} started"),
            Reason::ReadWrite(key) => format!("T{from} missed T{to}'s append to key {}", Show(key)),
        }
    });
    let what = format!("{}: {}", anomaly(cycle), steps.collect::<Vec<_>>().join(", "));
    Violation::at(what, evidence(cycle.iter().map(|(source, _)| &operations[*source])))
}

/// Its name, with that of Adya and Elle.
fn anomaly(cycle: &[Step<'_>]) -> &'static str {
    let misses = |at: usize| matches!(cycle[at % cycle.len()].1, Reason::ReadWrite(_));
    let reads = cycle.iter().any(|(_, reason)| matches!(reason, Reason::WriteRead(_)));
    match (0..cycle.len()).filter(|at| misses(*at)).count() {
        0 if reads => "circular information flow (G1c)",
        0 => "write cycle (G0)",
        1 => "read skew or lost update (G-single)",
        _ if (0..cycle.len()).any(|at| misses(at) && misses(at + 1)) => "write skew (G2-item)",
        _ => "long fork (G-nonadjacent)",
    }
}
