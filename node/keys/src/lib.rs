//! The customer key in a member.
//!
//! [`Keys`] contains a member's state. [`cmk`] uses and monitors the key; [`settings`] contains the replica set's
//! settings for it; [`rotation`] coordinates key operations of the members, one at a time; [`alerts`] contains alerts,
//! [`audit`] the audit log; [`inventory`] lists the keys that decrypt anything; [`tenants`] has
//! the keys of tenants.
//!
//! Invariant: no key reaches a log, a metric or a message to another member.

pub mod alerts;
pub mod audit;
pub mod cmk;
pub mod inventory;
mod keys;
mod monitor;
pub mod repair;
pub mod rotation;
pub mod settings;
pub mod takeover;
pub mod tenants;

pub use keys::Keys;
