//! `[limits]`: how much this member takes on at once.

use coffer_replica::{Limits, Span};
use serde::{Deserialize, Serialize};

use super::problems::Problems;
use super::size::AutoSize;

/// How much this member takes on at once; what is beyond it is refused with RESOURCE_EXHAUSTED.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LimitsSection {
    /// The budget of this member: caches, buffers and all requests together.
    pub memory: AutoSize,
    /// Writes that are in Raft's hands and not yet answered.
    pub max_concurrent_writes: usize,
    /// Writes that wait for such a place.
    pub max_queued_writes: usize,
    /// Reads that run at once.
    pub max_concurrent_reads: usize,
    /// Reads that wait for such a place.
    pub max_queued_reads: usize,
    /// Answers to Find, and cursors of commands, that wait for their clients at once; beyond it the least recently used is closed.
    pub max_open_cursors: usize,
    /// Cursors that one session or connection leaves open for getMore; beyond it its least recently used is closed.
    pub max_client_cursors: usize,
    /// How long such a cursor waits for its next getMore.
    pub cursor_timeout: Span,
    /// The deadline of a call whose client names none.
    pub default_deadline: Span,
    /// The longest deadline; a later one is shortened to it.
    pub max_deadline: Span,
    /// How long a transaction can stay open; then it is aborted.
    pub transaction_lifetime: Span,
    /// Transactions that are open at once.
    pub max_open_transactions: usize,
}

impl Default for LimitsSection {
    fn default() -> Self {
        let Limits {
            request_memory: _,
            max_concurrent_writes,
            max_queued_writes,
            max_concurrent_reads,
            max_queued_reads,
            max_open_cursors,
            max_client_cursors,
            cursor_timeout,
            default_deadline,
            max_deadline,
            transaction_lifetime,
            max_open_transactions,
        } = Limits::default();
        Self {
            memory: AutoSize::Auto,
            max_concurrent_writes,
            max_queued_writes,
            max_concurrent_reads,
            max_queued_reads,
            max_open_cursors,
            max_client_cursors,
            cursor_timeout: Span(cursor_timeout),
            default_deadline: Span(default_deadline),
            max_deadline: Span(max_deadline),
            transaction_lifetime: Span(transaction_lifetime),
            max_open_transactions,
        }
    }
}

impl LimitsSection {
    /// Notes what is wrong.
    pub(super) fn check(&self, problems: &mut Problems) {
        for (key, value) in [
            ("limits.max_concurrent_writes", self.max_concurrent_writes),
            ("limits.max_concurrent_reads", self.max_concurrent_reads),
            ("limits.max_open_cursors", self.max_open_cursors),
            ("limits.max_client_cursors", self.max_client_cursors),
            ("limits.max_open_transactions", self.max_open_transactions),
        ] {
            problems.unless((1..=1_000_000).contains(&value), key, "must be 1 to 1000000");
        }
        for (key, value) in [
            ("limits.max_queued_writes", self.max_queued_writes),
            ("limits.max_queued_reads", self.max_queued_reads),
        ] {
            problems.unless(value <= 1_000_000, key, "must be 0 to 1000000");
        }
        problems.unless(
            self.default_deadline >= Span::millis(1),
            "limits.default_deadline",
            "must be at least 1ms",
        );
        problems.unless(self.cursor_timeout >= Span::secs(1), "limits.cursor_timeout", "must be at least 1s");
        problems.unless(
            (Span::secs(1)..=Span::secs(1800)).contains(&self.transaction_lifetime),
            "limits.transaction_lifetime",
            "must be 1s to 30m",
        );
        problems.unless(
            self.max_deadline >= self.default_deadline,
            "limits.max_deadline",
            "must not be shorter than limits.default_deadline",
        );
    }

    /// These limits, with `request_memory` bytes for requests.
    pub(super) fn with_memory(&self, request_memory: usize) -> Limits {
        Limits {
            request_memory,
            max_concurrent_writes: self.max_concurrent_writes,
            max_queued_writes: self.max_queued_writes,
            max_concurrent_reads: self.max_concurrent_reads,
            max_queued_reads: self.max_queued_reads,
            max_open_cursors: self.max_open_cursors,
            max_client_cursors: self.max_client_cursors,
            cursor_timeout: self.cursor_timeout.0,
            default_deadline: self.default_deadline.0,
            max_deadline: self.max_deadline.0,
            transaction_lifetime: self.transaction_lifetime.0,
            max_open_transactions: self.max_open_transactions,
        }
    }
}
