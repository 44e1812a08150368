//! Assigns checkers to workloads.

use super::{
    AppendLists, CausalCounts, ChangedOnce, Checker, CommitsBeforeDrop, ConstantTotal, ExactlyOnce,
    IsolationLevel, LinearizableAccounts, LinearizableRegister, LostOrPhantom, MonotonicSession, NoNegative,
    NoWriteSkew, OneWinner, OrderedTimes, RepeatableSnapshots, SnapshotScan, StreamedChanges,
};

/// The names of all workloads that have checkers.
pub const WORKLOADS: [&str; 17] = [
    "register",
    "append",
    "transfers",
    "set",
    "insert-race",
    "scan",
    "retries",
    "session",
    "causal",
    "txn-snapshot",
    "txn-serializable",
    "txn-transfers",
    "streams",
    "multi-writes",
    "txn-predicates",
    "stream-times",
    "drops",
];

/// The checkers of the workload `name`; none if it doesn't exist.
pub fn for_workload(name: &str) -> Vec<Box<dyn Checker>> {
    match name {
        "register" => vec![Box::new(LinearizableRegister)],
        "append" => vec![Box::new(AppendLists)],
        "transfers" | "txn-transfers" => {
            vec![Box::new(LinearizableAccounts), Box::new(ConstantTotal), Box::new(NoNegative)]
        }
        "set" => vec![Box::new(LostOrPhantom)],
        "insert-race" => vec![Box::new(OneWinner)],
        "scan" => vec![Box::new(SnapshotScan)],
        "retries" => vec![Box::new(ExactlyOnce)],
        "session" => vec![Box::new(MonotonicSession)],
        "causal" => vec![Box::new(CausalCounts)],
        "txn-snapshot" => vec![Box::new(IsolationLevel::Snapshot)],
        "txn-serializable" => vec![Box::new(IsolationLevel::Serializable)],
        "streams" => vec![Box::new(StreamedChanges)],
        "multi-writes" => vec![Box::new(ChangedOnce)],
        "txn-predicates" => vec![Box::new(NoWriteSkew)],
        "stream-times" => vec![Box::new(OrderedTimes)],
        "drops" => vec![Box::new(CommitsBeforeDrop), Box::new(RepeatableSnapshots)],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_is_judged() {
        for name in WORKLOADS {
            assert!(!for_workload(name).is_empty(), "{name}");
        }
        assert!(for_workload("no-such").is_empty());
    }
}
