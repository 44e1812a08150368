//! How much work a member accepts at once.

use std::time::Duration;

use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;

/// Limits on the work that a member accepts at once. Requests beyond them are refused (in gRPC with
/// `RESOURCE_EXHAUSTED`), so that no queue grows without bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of memory for all requests together.
    pub request_memory: usize,
    /// The maximum number of writes in progress, from their admission until they are answered.
    pub max_concurrent_writes: usize,
    /// The maximum number of writes that wait for admission. Further writes are refused.
    pub max_queued_writes: usize,
    /// The maximum number of reads that run at once.
    pub max_concurrent_reads: usize,
    /// The maximum number of reads that wait for admission. Further reads are refused.
    pub max_queued_reads: usize,
    /// The maximum number of open cursors, of `Find` calls and of commands. Beyond it, the least recently used cursor
    /// is closed.
    pub max_open_cursors: usize,
    /// The maximum number of cursors that one session or connection can leave open for `getMore`.
    pub max_client_cursors: usize,
    /// How long an idle cursor waits for its next `getMore` before it is closed.
    pub cursor_timeout: Duration,
    /// The timeout of a call whose client sets none.
    pub default_deadline: Duration,
    /// The longest timeout of a call. A client's longer timeout is shortened to this value.
    pub max_deadline: Duration,
    /// How long a transaction can stay open.
    pub transaction_lifetime: Duration,
    /// The maximum number of open transactions. Further transactions are refused.
    pub max_open_transactions: usize,
}

impl Limits {
    /// Bytes of memory for the changes of all open transactions: a quarter of `request_memory`, but enough for two
    /// transactions of the maximum size, and at most 256 MiB.
    pub fn transaction_bytes(&self) -> usize {
        (self.request_memory / 4).clamp(2 * coffer_storage::transaction::MAX_BYTES, 256 << 20)
    }

    /// Bytes of memory for the large messages that are being received or processed: a fifth of `request_memory`, but
    /// between one and five messages of the maximum size.
    pub fn message_bytes(&self) -> usize {
        (self.request_memory / 5).clamp(MAX_CLIENT_MESSAGE_BYTES, 5 * MAX_CLIENT_MESSAGE_BYTES)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_memory: 4 << 30,
            max_concurrent_writes: 256,
            max_queued_writes: 1024,
            max_concurrent_reads: 64,
            max_queued_reads: 1024,
            max_open_cursors: 10_000,
            max_client_cursors: 2000,
            cursor_timeout: Duration::from_secs(600),
            default_deadline: Duration::from_secs(30),
            max_deadline: Duration::from_secs(600),
            transaction_lifetime: Duration::from_secs(60),
            max_open_transactions: 10_000,
        }
    }
}
