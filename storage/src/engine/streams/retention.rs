//! Which events the leader must trim.

use coffer_proto::internal::v1::{EventsRecord, LostEvents, TrimEvents};

use super::Streams;
use crate::{
    engine::{records::EventLog, system::Retention},
    error::StorageError,
    raft_types::wire,
};

/// The longest that events outlive their time, so that a trim has something to do.
const MAX_SLACK_MS: i64 = 60_000;

/// How far in the future an event can be before its date counts as wrong.
const MAX_AHEAD_MS: i64 = 24 * 60 * 60 * 1000;

/// Closed databases that one look opens, so that thousands of idle ones don't all need memory and their keys at once.
const OPENED_AT_ONCE: usize = 16;

impl Retention {
    fn ms(self) -> i64 {
        i64::try_from(self.seconds.saturating_mul(1000)).unwrap_or(i64::MAX)
    }

    /// Whether events of this size, of which the oldest has this age, must be trimmed.
    fn is_exceeded(self, age_ms: i64, bytes: u64) -> bool {
        let slack = (self.ms() / 10).min(MAX_SLACK_MS);
        !self.records() || age_ms > self.ms().saturating_add(slack) || bytes > self.bytes
    }
}

/// Whether a wrong clock has dated an event.
fn is_misdated(wall_ms: i64, now_ms: i64) -> bool {
    wall_ms.saturating_sub(now_ms) > MAX_AHEAD_MS
}

/// A misdated event is as old as it is ahead, or it would keep all later ones from being trimmed.
fn age_ms(wall_ms: i64, now_ms: i64) -> i64 {
    if is_misdated(wall_ms, now_ms) { wall_ms.saturating_sub(now_ms) } else { now_ms.saturating_sub(wall_ms) }
}

impl Streams {
    /// The proposals that bring all databases within the retention at the time `now_ms`. Blocks.
    ///
    /// # Errors
    /// As [`SystemRecords::retention`](crate::SystemRecords::retention).
    pub fn due_trims(&self, now_ms: i64) -> Result<Vec<TrimEvents>, StorageError> {
        let (retention, mut trims) = (self.system.retention()?, Vec::new());
        let is_exceeded = |oldest_ms: i64, bytes| retention.is_exceeded(age_ms(oldest_ms, now_ms), bytes);
        self.databases.open_due(OPENED_AT_ONCE, |closed| {
            closed.oldest_event_ms.is_some_and(|ms| is_exceeded(ms, closed.event_bytes))
        });
        for instance in self.databases.open_instances() {
            // Not a use, which would keep it open.
            let state = self.databases.published(instance);
            let log = EventLog::of(&state)?;
            let bytes_from = |record: &EventsRecord| log.end_offset() - record.offset;
            if !log.oldest()?.is_some_and(|(_, oldest)| is_exceeded(oldest.wall_ms, bytes_from(&oldest))) {
                continue;
            }
            let last = log.last_early(|record| {
                !retention.records()
                    || age_ms(record.wall_ms, now_ms) > retention.ms()
                    // An eighth less, so that a steady load is not trimmed at every look.
                    || bytes_from(record) > retention.bytes - retention.bytes / 8
            })?;
            trims.extend(last.map(|(log_index, record)| {
                let wall_ms = if is_misdated(record.wall_ms, now_ms) { now_ms } else { record.wall_ms };
                TrimEvents {
                    database_id: state.instance.id().0,
                    through: Some(LostEvents { format: wire::FORMAT, log_index, wall_ms }),
                }
            }));
        }
        Ok(trims)
    }
}
