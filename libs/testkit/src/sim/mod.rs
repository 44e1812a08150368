//! An in-memory disk with realistic failures, for crash tests of everything on the encrypted file system, including
//! RocksDB.
//!
//! [`SimDisk`] separates the current from the durable state. [`SimDisk::power_loss`] uses a seed to create a possible
//! disk after a power failure: see [`crate::power_loss`]. A failed sync loses its pages: a later successful sync does not
//! restore them.
//!
//! Faults ([`Fault`]) apply to the nth operation of a kind; syncs can be delayed ([`SimDisk::hold_syncs`]). The disk
//! has a limited capacity.

mod disk_calls;
mod fault;
mod gate;
mod inode;
mod names;
mod sim_disk;
mod sim_file;

pub use fault::{Fault, FaultKind, OpKind};
pub use sim_disk::SimDisk;

#[cfg(test)]
mod tests;
