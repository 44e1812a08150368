//! Checkers: pure functions from a history of client operations to a verdict.
//!
//! Each checker has its own file, which names the source of its invariant. Checks that query the members are in
//! [`crate::invariants`].

mod accounts;
mod append_lists;
mod catalogue;
mod causal_counts;
mod changed_once;
mod checker;
mod commits_before_drop;
mod constant_total;
mod exactly_once;
#[cfg(test)]
mod falsified;
mod finding;
mod for_workload;
mod isolation;
mod linearizable_accounts;
mod linearizable_register;
mod lost_or_phantom;
mod monotonic_session;
mod no_negative;
mod no_write_skew;
mod one_winner;
mod operation;
mod ordered_times;
mod partial_order;
mod repeatable_snapshots;
mod show;
mod snapshot_scan;
mod statement;
mod streamed_changes;
#[cfg(test)]
mod testing;
mod verdict;

pub use append_lists::AppendLists;
pub use catalogue::{Invariant, catalogue, catalogue_markdown};
pub use causal_counts::CausalCounts;
pub use changed_once::ChangedOnce;
pub use checker::Checker;
pub use commits_before_drop::CommitsBeforeDrop;
pub use constant_total::ConstantTotal;
pub use exactly_once::ExactlyOnce;
pub use finding::Finding;
pub use for_workload::{WORKLOADS, for_workload};
pub use isolation::IsolationLevel;
pub use linearizable_accounts::LinearizableAccounts;
pub use linearizable_register::LinearizableRegister;
pub use lost_or_phantom::LostOrPhantom;
pub use monotonic_session::MonotonicSession;
pub use no_negative::NoNegative;
pub use no_write_skew::NoWriteSkew;
pub use one_winner::OneWinner;
pub use operation::Operation;
pub use ordered_times::OrderedTimes;
pub use repeatable_snapshots::RepeatableSnapshots;
pub use snapshot_scan::SnapshotScan;
pub use streamed_changes::StreamedChanges;
pub use verdict::{Verdict, Violation};
