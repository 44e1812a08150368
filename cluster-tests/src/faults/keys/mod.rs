//! Faults of the customer key, its Regions, and all keys under it.

mod denial;
mod encryption;
mod mirror;
mod reactions;
mod region;
mod revocation;
mod rotation;
mod settings;

pub use denial::Denial;
pub use encryption::EncryptionOff;
pub use region::RegionFault;
pub use revocation::RevocationBesideDisk;
pub use rotation::{KeyChange, Rotation};

use super::Fault;

/// A new instance of each fault of this family.
pub fn key_faults() -> Vec<Box<dyn Fault>> {
    let mut all: Vec<Box<dyn Fault>> = Vec::new();
    all.extend(RegionFault::all().into_iter().map(|fault| Box::new(fault) as _));
    all.extend(Denial::all().into_iter().map(|fault| Box::new(fault) as _));
    all.extend(EncryptionOff::all().into_iter().map(|fault| Box::new(fault) as _));
    all.extend(KeyChange::ALL.map(|change| Box::new(Rotation(change)) as _));
    all
}
