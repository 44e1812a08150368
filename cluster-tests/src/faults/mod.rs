//! The faults of a chaos run, one per file.
//!
//! Invariants:
//! - A fault reports its result: installed, skipped (with the reason), or unknown (it may be active).
//! - Installed faults are lifted, at the latest at the end of the run, also after an error.
//! - Faults stay within what a replica set must survive: [`ClusterUnderTest`] tracks the members that are down.

mod calls;
pub mod clients;
mod clock_jump;
mod clock_year;
mod cluster_under_test;
pub mod directories;
pub mod disk;
mod fault;
pub mod keys;
mod leading;
pub mod membership;
pub mod network;
pub mod process;
mod registry;
mod roll_out;
mod settings;
mod table_damage;
pub mod tenant_data;
pub mod tenants;

pub use clients::{client_faults, heavy_faults};
pub use clock_jump::{ClockJump, clock_faults};
pub use clock_year::ClockYear;
pub use cluster_under_test::{ClusterUnderTest, NetworkPart};
pub use directories::directory_faults;
pub use disk::disk_faults;
pub use fault::{Fault, Injection};
pub use keys::key_faults;
pub use membership::membership_faults;
pub use network::network_faults;
pub use process::process_faults;
pub use registry::{all, names};
pub use settings::{REVOCATION_TIMES, run_settings};
pub use table_damage::{TableDamage, damage_faults};

use leading::{leader, serves, usually_leader};
