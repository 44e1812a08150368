//! The progress of rewrites.

use coffer_keyring::{DatabaseId, KeyVersion};

/// The progress of a database's key rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseKeyProgress {
    /// The round of the newest key.
    pub round: u64,
    /// The version of the newest key; 1 with encryption off.
    pub version: KeyVersion,
    /// The versions in the keyring, including the newest; empty with encryption off.
    pub versions_in_use: Vec<KeyVersion>,
    /// Percentage of table bytes encrypted with the newest key; 100 only when it is the only key.
    pub percent: u32,
    /// What the rewrite waits for, for display.
    pub waiting_for: Option<&'static str>,
}

/// A dropped database, and whether all its data on this member is shredded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DropState {
    /// The database.
    pub database_id: DatabaseId,
    /// Log index of the drop.
    pub log_index: u64,
    /// Neither the log nor any key of this member gives access to the database's content.
    pub shredded: bool,
}
