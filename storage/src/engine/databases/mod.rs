//! The set of a member's databases: opening, closing, and recovery after a start.

mod idle;
mod names;
mod parallel;
mod reclaim;
mod recovery;
mod slot;

pub use self::{
    idle::{TEMPORARY_PREFIX, note_of},
    names::{ADMIN, Databases},
    parallel::for_all,
    recovery::{catalog_entry, read_catalog, stored_membership},
    slot::{DatabaseSlot, LatePin},
};
