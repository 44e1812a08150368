//! Tenants: databases under a customer key of their own.
//!
//! Invariants:
//! - Each member decides for itself whether it keeps a tenant's key, by
//!   [`TenantMachine`](coffer_keyring::verdict::TenantMachine). Every start begins without any.
//! - Each tenant has a task and a client of its own, so that no key service delays another tenant.
//! - A tenant's service sees none of the credentials with which the member reaches the replica set's key in Vault.

mod board;
mod calls;
mod check;
mod login;
mod probe;
mod report;
mod store;
mod supervise;

pub(crate) use self::board::Board;
pub use self::calls::{create, remove, set_key, try_key};
pub use self::report::{list, report};
pub(crate) use self::store::refuse_turning_off;
pub use self::supervise::supervise;

/// Probes of tenants' keys; label `verdict`.
pub const TENANT_PROBES: &str = "coffer_tenant_probes_total";
