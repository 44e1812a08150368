//! Derives a member's actions from the answers of KMS: pure code, without clock and I/O.
//!
//! ```text
//!              probe of a Region ─┐                     ┌─ Regions to probe now, when to continue
//!  a peer reports a denial ───────┤  Machine (serving)  ├─ the active Region
//!  settings, an operator's choice ┤  Rounds  (sealed)   ├─ serve, degraded, shut down and why
//!                 time that passes ┘                     └─ alerts, reports for peers, denials to store
//! ```
//!
//! *Relevant* Regions are the home Region and the one in use (*active*). The others are fallbacks.
//!
//! Invariants:
//! - An outage alone never stops a member, unless its owner set [`Policy::max_unreachable`].
//! - A denial in a relevant Region is *pending* until the same Region grants access again, whatever happens elsewhere.
//!   While one is pending, the active Region does not change.
//! - A confirmed denial is final: [`AccessState::ShutDown`] never changes.
//! - The active Region changes only if it is unreachable, or back to the wanted one, and only to a Region that has just
//!   granted access.
//! - A standby key is the last fallback, and is left as soon as a Region of the customer key grants access.
//! - At most one probe per Region runs at a time, and each is started by a [`Decision`].

mod access_state;
mod alert;
mod help;
mod machine;
#[cfg(any(test, feature = "simulation"))]
mod made_up;
mod observation;
mod policy;
mod region_state;
mod rounds;
mod schedule;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod tenant;
#[cfg(test)]
mod tests;
mod watched;

pub use self::access_state::{AccessState, Stop};
pub use self::alert::{Alert, AlertKind};
pub use self::help::{outcome_help, sealed_help, stop_help};
pub use self::machine::{Decision, Event, Machine};
pub use self::observation::Observation;
pub use self::policy::{KeyStoreRule, Policy};
pub use self::region_state::{DeniedFact, RegionView};
pub use self::rounds::{Rounds, Step};
pub use self::tenant::{TenantAccessState, TenantMachine};
pub use self::watched::{ChangeRefused, WatchedKey};
