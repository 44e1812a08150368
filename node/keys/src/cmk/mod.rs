//! This member's access to the customer key of the replica set.
//!
//! Invariants:
//! - The current settings are never replaced by an older version.
//! - Get a new KMS client for each operation ([`KeyAccess::kms`]): a change of the role replaces the client.
//! - [`coffer_verdict`] decides whether the member keeps serving, and `monitor` carries out the decisions.

mod absent;
mod access;
mod calls;
mod denied_file;
mod inbox;
mod kms_status;
mod monitor;
mod notify;
mod observer;
mod provider;
mod region_override;
mod report;
mod runtimes;
mod section;
mod seed;
mod show;
mod silent_file;
mod small_file;
mod standby;
mod state_file;

pub use access::KeyAccess;
pub use calls::{kms_override, name_key, replica_regions, tell_denied, warnings};
pub use kms_status::{KeyMaterialDate, KmsStatus, RegionStatus, VERDICTS, since, until, verdict_name};
#[cfg(test)]
pub(crate) use monitor::{SetKeyUser, Signal};
pub use monitor::{Unsealing, watch};
pub use notify::Notifier;
pub use observer::{KeyEvent, KeyObserver};
pub use provider::ProviderError;
pub use region_override::RegionOverride;
pub use report::alerts as show_alerts;
pub use runtimes::Runtimes;
pub use section::{EncryptionSection, Provider};
pub use show::{sealed as show_sealed, warn_of_local};
pub use small_file::SmallFile;

/// Probes of the customer's key; label `verdict`.
pub const KMS_PROBES: &str = "coffer_kms_probes_total";

pub(crate) use access::same_provider;
pub(crate) use provider::services;
pub(crate) use runtimes::{confine, run_on};
