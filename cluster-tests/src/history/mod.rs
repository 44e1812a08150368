//! Histories: the operations of clients and their results, ordered by one clock, as input for the checkers.
//!
//! Invariants:
//! - An invocation is recorded before the call is sent, a completion after its answer arrived: the operation took
//!   effect in between.
//! - A completion is `Fail` only if the driver guarantees that nothing was or will be changed. Other errors are `Info`:
//!   the operation may have taken effect, or may still do so.
//! - A process that ended an operation with `Info` never acts again: its client continues under a new number, as in
//!   Jepsen.
//!
//! Source of the format: Jepsen's operations (<https://github.com/jepsen-io/jepsen>, "history"): process, type, f,
//! value, time, index.

pub mod edn;
mod event;
mod event_kind;
#[allow(clippy::module_inception)]
mod history;
mod process;
mod recorder;
mod value;

pub use event::Event;
pub use event_kind::EventKind;
pub use history::History;
pub use process::{Process, is_key_error, reason_of};
pub use recorder::Recorder;
pub use value::Value;
