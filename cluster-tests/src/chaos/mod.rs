//! A chaos run: a seeded schedule of faults during workloads, checked at its end.
//!
//! ```text
//! RunOptions ─▶ run ─┬─ workloads::Clients      record histories
//!                    ├─ Nemesis                 injects faults by Schedule into the ClusterUnderTest, in rounds
//!                    ├─ Watcher                 records the leaders
//!                    ├─ WriteProbe              records when writes are acknowledged
//!                    └─ judge                   checkers on histories, invariants on members ─▶ report
//! ```
//!
//! Invariants:
//! - The seed determines every choice, but not the machine's scheduling in between.
//! - After each round all faults are lifted, and the replica set must recover within a deadline.
//! - A run that ends early is still checked with the data so far.

mod availability;
pub mod invariants;
mod judge;
mod markers;
mod nemesis;
mod options;
mod perishables;
mod recovery;
mod run;
mod schedule;
mod watcher;
mod write_probe;

pub use nemesis::{Nemesis, NemesisReport};
pub use options::RunOptions;
pub use recovery::serves_again;
pub use run::{RunOutcome, run, run_with};
pub use schedule::{Schedule, Step};
pub use watcher::Watcher;
