//! What only old logs, old backups and rolling upgrades need.
//!
//! The commands in old logs are evaluated by the code of all writes, under their [`coffer_document::Rules`].

mod commands;
pub(crate) mod log;
pub(crate) mod snapshots;

pub use commands::{needs_wider_limits, required_feature};
