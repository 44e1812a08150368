//! A member starts with a wrong data directory: an older copy, a truncated log, or none. Its peers know of later
//! entries, so it must be rejected without affecting them. If all members start without their directories, they found a
//! second replica set, which must yield to the first.

mod all_lost;
mod cut_wal;
mod lost;
mod old_copy;
mod start;

pub use all_lost::AllLost;
pub use cut_wal::CutWal;
pub use lost::Lost;
pub use old_copy::OldCopy;

use super::Fault;

/// A new instance of each fault of this family.
pub fn directory_faults() -> Vec<Box<dyn Fault>> {
    vec![
        Box::new(OldCopy::default()),
        Box::new(CutWal::default()),
        Box::new(Lost::default()),
        Box::new(AllLost),
    ]
}
