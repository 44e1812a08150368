//! `cofferd`: the daemon of one member of a replica set.
//!
//! This crate runs the lower ones as a process: [`config`] reads the configuration; `boot` starts a member step by
//! step, and `lifecycle` runs it until its exit; [`metrics`] serves Prometheus; `compare` regularly compares the members'
//! data; `restore` works on backups and data directories without a running member.
//!
//! Invariant: no document content, no names of databases, collections or fields, and no keys reach a log, a metric or a
//! panic message.

mod announce;
pub mod args;
mod boot;
mod capacity;
mod compare;
mod concerns;
pub mod config;
pub mod exit;
pub mod init_config;
mod leader;
mod lifecycle;
mod logging;
mod lost_members;
mod machine_memory;
mod manual;
pub mod metrics;
mod process;
mod program;
mod restore;
mod runtime_stacks;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod standbys;
mod storage_jobs;
mod test_pause;
#[cfg(test)]
mod tests;
mod vitals;

pub use process::end;
pub use program::program;
