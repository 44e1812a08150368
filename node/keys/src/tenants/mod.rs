//! Tenants: databases under a key of their own, which a customer key wraps or the replica set manages.
//!
//! Invariants:
//! - Each member decides for itself whether it keeps a tenant's key, by
//!   [`Machine`](coffer_verdict::Machine). Every start begins without any tenant's key.
//! - The engine owns a tenant's state. Monitors report their verdicts to the engine, and the supervisor and all reports
//!   read the state from there.
//! - A member has a tenant's key only while a task monitors the key. Each tenant has its own task and login, so that no key service
//!   delays another tenant.
//! - The monitors run on a runtime of their own, and wait for no disk. A confirmed denial refuses the tenant's requests at once.
//! - A member that can't get a locked tenant's key out of its memory restarts.
//! - A tenant's service sees none of the credentials with which the member reaches the replica set's key in Vault.

mod alerts;
mod calls;
mod change;
mod check;
pub mod copies;
mod create;
mod customer_key;
mod external_id;
mod idle;
mod key_holder;
mod key_task;
mod leader;
mod leaving_names;
mod lingering_key;
mod login;
mod opening;
mod paging;
mod peer_news;
pub mod policy;
mod private_network;
mod promotion;
mod registry;
mod remove;
mod report;
mod rewrap;
mod roster;
mod rule;
mod scratch;
pub mod store;
mod supervise;
mod unlock_queue;
mod wake_queue;

pub use self::calls::{find_listed, require_encryption, set_key, set_link, test_key, try_key};
pub use self::change::{change, match_databases};
pub use self::create::{NewTenant, check_spelling, sign_up};
pub use self::idle::recheck_idle;
pub use self::leader::lead;
pub use self::leaving_names::Logins;
pub use self::lingering_key::until_key_lingers;
pub use self::login::unwrap_key;
pub use self::paging::Paging;
pub(crate) use self::private_network::tenant_needing_public_network;
pub use self::promotion::{await_serving, check_new_member};
pub(crate) use self::registry::Registry;
pub use self::remove::{begin_removal, drop_databases, is_revoked, mark_removed, remove};
pub use self::report::{Survey, list_page, no_tenant, report};
pub use self::rewrap::{is_wrap_stale, rewrap_all};
pub use self::scratch::{ScratchContents, ScratchDirectories};
pub(crate) use self::store::refuse_turning_off;
pub use self::supervise::start_supervision;

/// Probes of tenants' keys; label `verdict`.
pub const TENANT_PROBES: &str = "coffer_tenant_probes_total";
