//! Open cursors: those for `getMore`, and streamed results.
//!
//! Invariants:
//! - A cursor returns each document once. It reads one snapshot of its database, or holds none if it follows new writes.
//! - Its id is unguessable, and the only way to access it.
//! - Other clients' open cursors never cause an error: at a limit, the user who has most loses a cursor, and
//!   gets the reason. A result that fits into one batch needs no cursor.
//! - An idle cursor uses no thread, no iterator and no read slot. The memory of all idle cursors is measured and limited; the rest
//!   of a sorted result is moved to encrypted files.
//! - Idle cursors are closed after a timeout, and when their session, their database or the member ends.
//! - The memory of a batch is limited by the size of a reply, however many documents are requested.

mod batches;
mod client;
mod ended;
mod lease;
mod ledger;
mod limits;
mod open;
mod queues;
mod reader;
mod rows;
mod store;
mod stream;

use metrics::gauge;

pub use batches::Batches;
pub(crate) use batches::MAX_BATCH_BYTES;
pub use client::Client;
pub(crate) use lease::Lease;
pub(crate) use ledger::{Group, Ledger};
pub use limits::CursorLimits;
pub use reader::{Reader, Tailing};
pub use rows::{Listed, Rows};
pub use store::{Cursors, Opened};
pub use stream::StreamPlace;

/// Cursors that are open now.
pub const OPEN_CURSORS: &str = "coffer_open_cursors";

/// Counts a cursor as long as it lives.
struct Counted;

impl Counted {
    /// One more.
    fn new() -> Self {
        gauge!(OPEN_CURSORS).increment(1.0);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        gauge!(OPEN_CURSORS).decrement(1.0);
    }
}
