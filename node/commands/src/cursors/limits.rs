//! How many cursors may wait, for how long, and with how much in memory.

use std::time::Duration;

use coffer_replica::Limits;

/// Bytes that the results of all idle cursors have in memory together. A result that does not fit goes to disk.
const MAX_HELD_BYTES: usize = 16 << 20;

/// Cursors that have been idle for less are in active use. If the user with the most cursors has only such, its host with
/// the most loses one.
const AT_WORK: Duration = Duration::from_secs(60);

/// How many cursors may wait, for how long, and with how much in memory.
#[derive(Clone, Copy, Debug)]
pub struct CursorLimits {
    /// How long one waits for its next `getMore`.
    pub max_idle: Duration,
    /// Cursors in all, streaming answers included.
    pub max_open: usize,
    /// Cursors that one session or connection leaves open for `getMore`.
    pub max_of_owner: usize,
    /// Bytes in memory from which results go to disk.
    pub spill_bytes: usize,
    /// Bytes in memory, with their parsed queries, from which cursors are closed.
    pub max_bytes: usize,
    /// Who has waited for less is at work.
    pub at_work: Duration,
}

impl From<&Limits> for CursorLimits {
    fn from(limits: &Limits) -> Self {
        Self {
            max_idle: limits.cursor_timeout,
            max_open: limits.max_open_cursors,
            max_of_owner: limits.max_client_cursors,
            spill_bytes: MAX_HELD_BYTES,
            // Half of what requests share.
            max_bytes: (limits.request_memory / 8).max(MAX_HELD_BYTES),
            at_work: AT_WORK,
        }
    }
}
