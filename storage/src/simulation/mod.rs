//! Deterministic simulations of a member's storage: the real log, engine, copies, keys and RocksDB, on in-memory
//! disks that lose power.
//!
//! ```text
//! replica set   leaders, followers and clients of this module   ──► real storage, per member ──► SimDisk
//! every sync    one fixed run, repeated with a power loss at every single operation of the disk
//! ```
//!
//! The keystore is on the same disk, so that power losses are consistent. openraft is not simulated here:
//! `testing/replica_set_tests.rs` runs it on the same disks.
//!
//! A seed determines commands, faults and power losses, but not when RocksDB's threads flush and compact.

pub(crate) mod commands;
mod content;
mod copying;
pub(crate) mod direct_link;
mod every_sync;
pub(crate) mod indexes;
mod keystore;
mod life;
mod maintenance;
mod member;
pub(crate) mod member_keys;
mod model;
mod replica_set;
mod replicate;
mod sequencing;
mod stop;
mod tail;
#[cfg(test)]
mod tests;
mod truth;
mod workload;

use coffer_testkit::simulation::Simulation;

pub use self::{
    every_sync::{every_sync, syncs},
    keystore::keystore,
    replica_set::replica_set,
};

/// The simulations of this crate.
pub const SIMULATIONS: &[Simulation] = &[
    Simulation {
        name: "storage",
        summary: "real storage of three members on disks that lose power: no acknowledged write is lost, and \
             all members are equal",
        run: replica_set,
    },
    Simulation {
        name: "every-sync",
        summary: "a fixed run with inserts, a drop, a rotation and a copy: the seed selects the sync at \
             which power fails",
        run: every_sync,
    },
    Simulation {
        name: "keystore",
        summary: "changes of a keystore with power failures at any operation: it opens with all confirmed \
             changes",
        run: keystore,
    },
];
