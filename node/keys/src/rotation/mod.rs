//! Coordinates the key operations of all members, which run one at a time.
//!
//! ```text
//! a call ──► targets    what every member has to have done, as rounds; replicated
//!               │
//! reports ──► plan      the next step; pure
//!               │
//!            coordinator    on the leader: asks, decides, orders
//!               │ order
//!            worker     on each member: one piece of work at a time
//! ```
//!
//! Invariants:
//! - The replicated records and the members' own keystores contain the whole state, so that the next leader can
//!   continue.
//! - At most one member works at a time.
//! - Interrupted operations are resumed automatically: the leader resends an order until the reports show its
//!   completion, and each member completes its own interrupted rotations.

mod coordinator;
mod do_work;
mod log_key;
mod memory;
mod observe;
pub mod plan;
mod raise;
mod report;
mod requests;
mod room;
mod rotator;
mod targets;
mod worker;

pub use coordinator::coordinate;
pub use do_work::{complete_rotations, do_key_work};
pub use observe::{ordered_encryption, read_backups, read_settings};
pub use report::{may_turn_off, report_keys};
pub use requests::{KeyRequest, defer, key_work, request};
pub use rotator::Rotator;
pub use targets::{KeyTargets, TargetsError};
