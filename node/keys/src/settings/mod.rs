//! The replica set's settings for the customer key.
//!
//! Invariants:
//! - A [`KeySettings`] is always valid: invalid input is rejected with all its problems.
//! - Settings have a version, which increases by one with each change; version 0 is from a configuration file.
//! - A role can't be removed.
//!
//! ```text
//! configuration ─seed─► record `settings` ◄─compare-and-set─ kms_change ◄─ KmsChange
//!                         │  (replicated)                      │
//!                       follow, on every member              check, on every member
//!                         │
//!                         ├─► KeyAccess      in force in this process
//!                         └─► keystore       for the next start
//! ```

mod alert_policy;
mod change;
mod check;
mod codes;
mod difference;
mod finding;
mod follow;
mod key_settings;
mod kms_change;
mod role;
mod rotation_policy;
mod show;
mod store;
mod sts;
mod window;

pub use alert_policy::AlertPolicy;
pub use check::{CHECK_LIMIT, check_kms};
pub use finding::{Finding, all_warnings};
pub use follow::follow;
pub use key_settings::{KeySettings, SettingsError, parse_standby};
pub use key_settings::{MAX_REGIONS, public};
pub use kms_change::{ChangeRequest, change};
pub use role::Role;
pub use rotation_policy::RotationPolicy;
pub use show::{show, show_access};
pub use store::ReadError;
pub use sts::{aws_identity, test_role};
pub use window::MaintenanceWindow;
