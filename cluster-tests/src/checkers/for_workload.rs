//! Assigns checkers to workloads.

use super::{
    AppendLists, CausalCounts, Checker, ConstantTotal, ExactlyOnce, LinearizableAccounts,
    LinearizableRegister, LostOrPhantom, MonotonicSession, NoNegative, OneWinner, SnapshotScan,
};

/// The names of all workloads that have checkers.
pub const WORKLOADS: [&str; 9] =
    ["register", "append", "transfers", "set", "insert-race", "scan", "retries", "session", "causal"];

/// The checkers of the workload `name`; none if it doesn't exist.
pub fn for_workload(name: &str) -> Vec<Box<dyn Checker>> {
    match name {
        "register" => vec![Box::new(LinearizableRegister)],
        "append" => vec![Box::new(AppendLists)],
        "transfers" => {
            vec![Box::new(LinearizableAccounts), Box::new(ConstantTotal), Box::new(NoNegative)]
        }
        "set" => vec![Box::new(LostOrPhantom)],
        "insert-race" => vec![Box::new(OneWinner)],
        "scan" => vec![Box::new(SnapshotScan)],
        "retries" => vec![Box::new(ExactlyOnce)],
        "session" => vec![Box::new(MonotonicSession)],
        "causal" => vec![Box::new(CausalCounts)],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_workload_is_judged() {
        let checkers: Vec<_> = WORKLOADS
            .into_iter()
            .flat_map(|name| {
                let checkers = for_workload(name);
                assert!(!checkers.is_empty(), "{name}");
                checkers
            })
            .collect();
        let names: BTreeSet<_> = checkers.iter().map(|checker| checker.name()).collect();
        assert_eq!(names.len(), checkers.len());
        assert!(for_workload("no-such").is_empty());
    }
}
