//! All faults by name.

use super::keys::RevocationBesideDisk;
use super::{
    Fault, client_faults, clock_faults, damage_faults, directory_faults, disk_faults, heavy_faults,
    key_faults, membership_faults, network_faults, process_faults,
};
use crate::invariants::RevokedKey;

/// A new instance of each fault, sorted by family.
pub fn all() -> Vec<Box<dyn Fault>> {
    let mut all = Vec::new();
    all.extend(disk_faults());
    all.extend(key_faults());
    all.extend(RevocationBesideDisk::all(RevokedKey::OfReplicaSet));
    all.extend(membership_faults());
    all.extend(directory_faults());
    all.extend(damage_faults());
    all.extend(network_faults());
    all.extend(process_faults());
    all.extend(clock_faults());
    all.extend(client_faults());
    all.extend(heavy_faults());
    all
}

/// Their names.
pub fn names() -> Vec<String> {
    all().iter().map(|fault| fault.name().to_owned()).collect()
}
