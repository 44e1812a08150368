//! Disk faults of members, in a chaos build of `cofferd`: full, failing, slow, hung, and without power.
//!
//! A member whose disk fails can stop, with the exit status for a failed disk, or continue and reject writes. In both
//! cases it is restarted after the fault is lifted.

mod hung;
mod power_loss;
mod sick;
mod victim;

pub use hung::HungDisk;
pub use power_loss::{PowerLoss, PowerLossOfAll};
pub(super) use sick::SICK_DISK_ERRORS;
pub use sick::SickDisk;
pub(super) use victim::obstacle;
pub use victim::recover;

use super::Fault;

/// A fresh one of each.
pub fn disk_faults() -> Vec<Box<dyn Fault>> {
    let sick = SickDisk::all().into_iter().map(|fault| Box::new(fault) as Box<dyn Fault>);
    let others: [Box<dyn Fault>; 3] =
        [Box::<HungDisk>::default(), Box::<PowerLoss>::default(), Box::<PowerLossOfAll>::default()];
    sick.chain(others).collect()
}
