//! Deterministic simulations of what a member decides. Compiled for tests and with the feature `simulation` only.

use coffer_testkit::simulation::Simulation;

/// The simulations of this crate.
pub const SIMULATIONS: &[Simulation] = &[
    Simulation {
        name: "rotation",
        summary: "the coordinator of key operations, with crashes, partitions and leader changes",
        run: coffer_keys::rotation::plan::simulation::rotation,
    },
    Simulation {
        name: "recall",
        summary: "members start with missing, outdated and correct directories: only correct ones are accepted, \
             without deadlocks",
        run: crate::boot::rollback_simulation::simulate,
    },
];
