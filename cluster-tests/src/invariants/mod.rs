//! Conditions that must hold at the end, whatever faults occurred; one file each.

mod acknowledged_writes;
mod clean_logs;
mod forward_only;
mod hashes_agree;
mod identical_members;
mod independent_keys;
mod leader_per_term;
pub mod members;
mod no_duplicates;
mod no_marker;
mod old_keys_gone;
mod revocation_holds;
mod settled;

pub use acknowledged_writes::acknowledged_writes;
pub use clean_logs::clean_logs;
pub(crate) use clean_logs::{ErrorWindow, clean_logs_outside};
pub use forward_only::ForwardOnly;
pub use hashes_agree::hashes_agree;
pub use identical_members::identical_members;
pub use independent_keys::independent_keys;
pub use leader_per_term::{leader_per_term, leaders_in_logs};
pub use members::{MembersEvidence, judge_members};
pub use no_duplicates::no_duplicates;
pub use no_marker::{files_with_marker, no_marker};
pub use old_keys_gone::old_keys_gone;
pub use revocation_holds::{KeyLoss, Reaction, Revocation, RevocationTimes, RevokedKey, revocation_holds};
pub use settled::settled;
