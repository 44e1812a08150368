//! Named places in a leader's background work at which a test can stop the leader.
//!
//! A test that stops a leader at a pause point knows exactly which steps are done, however busy the machine is. Only the feature
//! `pause-points` compiles the code that waits. Shipped programs get the empty types of `absent` instead.

#[cfg(not(feature = "pause-points"))]
mod absent;
#[cfg(feature = "pause-points")]
mod present;

#[cfg(not(feature = "pause-points"))]
pub use absent::{MemberPausePoints, PausePoints};
#[cfg(feature = "pause-points")]
pub use present::{MemberPausePoints, PausePoints};

/// A place in the leader's work. The leader reaches each point right after the step that the point's name describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PausePoint {
    /// The leader has stored the members' reports, alerts and audit heads, and has found no key operation to order.
    KeyWorkFinished,
    /// A change of a tenant's record is committed. Most steps of erasures, conversions and cleanups end with such a change.
    TenantRecordStored,
    /// One database of a tenant that is being removed or erased is dropped.
    TenantDatabaseDropped,
    /// The order that makes all members shred their earlier logs and records is committed.
    ShreddingOrdered,
    /// A pass over the backups has destroyed tenants' former keys. The tenants' records don't say so yet.
    BackupKeysDestroyed,
    /// A tenant's record lists the databases to convert. The leader is about to convert those that are left.
    ConversionPrepared,
    /// One database is converted to its tenant's key.
    DatabaseConverted,
    /// The restore of a tenant or a database has written one more piece into its temporary collections.
    RestorePieceStaged,
    /// The record of a tenant's restore has the restore's progress or outcome.
    RestoreSaved,
    /// The entry that renames the temporary collections of a tenant's restore is applied.
    RestoreSwitched,
}
