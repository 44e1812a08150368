//! Disk faults of members, in a chaos build of `cofferd`: full, failing, slow, and without power.
//!
//! A member whose disk fails can stop, with the exit status for a failed disk, or continue and reject writes. In both
//! cases it is restarted after the fault is lifted.

mod power_loss;
mod sick;
mod victim;

pub use power_loss::{PowerLoss, PowerLossOfAll};
pub use sick::SickDisk;
pub use victim::recover;

use super::Fault;

/// A fresh one of each.
pub fn disk_faults() -> Vec<Box<dyn Fault>> {
    let sick = SickDisk::all().into_iter().map(|fault| Box::new(fault) as Box<dyn Fault>);
    sick.chain([Box::<PowerLoss>::default() as Box<dyn Fault>, Box::<PowerLossOfAll>::default()]).collect()
}
