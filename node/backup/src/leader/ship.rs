//! Ships the committed log to every open chain.
//!
//! Invariant: a chain's position advances only once the store has the segment, and members purge their logs
//! only up to the lowest position.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_archive::{ArchiveError, LogPosition};
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::{BackupRecord, OpenChain};
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step};
use coffer_replica::{Deadline, ServiceError, Serving, linearize};
use metrics::gauge;

use super::{BACKUP_LAG, RETRY, Shipped, delays, schedule};
use crate::backups::Backups;
use crate::error::{BackupError, Result, blocking};
use crate::peers::{self, SEGMENT_BYTES};
use crate::record::{self, RAFT_LIMIT, edit, open_chains, policy};

/// How often the size of the unshipped log is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After this long without a shipment, a segment is shipped even if empty, to show that nothing was written
/// meanwhile.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(300);

/// How many shipping intervals the leader searches for missing log entries before closing the chain. A member
/// that has the entries may be restarting, or the store's listing may be late.
const TOLERATED_INTERVALS: u32 = 3;

/// The progress of log shipping for one open chain.
#[derive(Default)]
struct Cursor {
    /// The end of the chain's log in the store; `None` until the store was listed.
    position: Option<LogPosition>,
    /// The first index of the segment that was shipped last.
    last_segment: u64,
    /// When the last attempt to ship began.
    tried: Option<Instant>,
    /// Whether the last shipment left entries behind, because they didn't fit into one segment.
    is_behind: bool,
    problem: Option<BackupError>,
    /// Since when no member has had the entry that the chain needs next.
    lacks: Option<Instant>,
    /// The chain has everything that was acknowledged before this moment.
    complete_at: Option<Instant>,
    /// While the chain is behind: an instant, and the end of the log at that instant. The instant becomes
    /// `complete_at` once the chain reaches that end.
    goal: Option<(Instant, u64)>,
}

impl Cursor {
    /// Records a shipment that `began` when the log ended at `end`, and that has stored the entries before
    /// `next`.
    fn advance(&mut self, began: Instant, end: u64, next: u64) {
        // Keep the earlier goal. Otherwise `complete_at` would never advance for a chain that is always a
        // little behind.
        let (moment, end) = self.goal.take().filter(|_| next < end).unwrap_or((began, end));
        if next >= end {
            self.complete_at = Some(moment);
        } else {
            self.goal = Some((moment, end));
        }
    }
}

struct Shipper {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
}

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = Job::new(delays::LOG)
        .wake_on(serving.engine.system().changes())
        .wake_on(backups.leading.wanted.subscribe());
    let shipper = Shipper { backups: backups.clone(), serving: serving.clone() };
    // Until the store has answered, a new leader measures the lag from the newest backup.
    let newest = record::read(&serving.engine).ok().and_then(|record| record.newest);
    let complete_ms = newest.map_or_else(|| serving.now_ms(), |backup| backup.time_ms);
    jobs.start(job, (shipper, HashMap::new(), complete_ms), |(shipper, cursors, complete_ms)| {
        Box::pin(shipper.step(cursors, complete_ms))
    });
}

/// Whether backups are paused or not set up. In any other state, unshipped writes count as lag even while no
/// chain is open.
fn is_off(record: &BackupRecord) -> bool {
    record.stores.is_empty() || policy(record).paused
}

impl Shipper {
    /// Ships a segment to each open chain that is due. `cursors` has the progress of each chain, by the chain's id.
    async fn step(&self, cursors: &mut HashMap<u64, Cursor>, complete_ms: &mut i64) -> Step {
        let wanted = *self.backups.leading.wanted.borrow();
        let record = Arc::new(record::read(&self.serving.engine)?);
        cursors.retain(|id, _| open_chains(&record).any(|(chain, _)| chain.id == *id));
        for (chain, open) in open_chains(&record) {
            let cursor = cursors.entry(chain.id).or_default();
            if self.is_due(cursor, open, wanted) {
                (cursor.tried, cursor.is_behind) = (Some(Instant::now()), false);
                cursor.problem = self.ship(&record, chain.id, open, cursor).await.err();
            }
        }
        self.publish(&record, cursors, complete_ms);
        let next = if cursors.values().any(|cursor| cursor.is_behind) {
            Next::Now
        } else if is_off(&record) {
            Next::OnWake
        } else {
            Next::After(POLL_INTERVAL)
        };
        let failure = match cursors.values().find_map(|cursor| cursor.problem.as_ref()) {
            None => return Ok(next),
            Some(BackupError::Service(error @ ServiceError::NotLeader(_))) => JobError::interruption(error),
            Some(problem) => JobError::new(problem),
        };
        Err(delays::error("can't ship the log", failure).then(next))
    }

    fn applied(&self) -> u64 {
        self.serving.engine.databases().published_index()
    }

    fn is_due(&self, cursor: &Cursor, open: &OpenChain, wanted: Option<Instant>) -> bool {
        let Some(waited) = cursor.tried.map(|tried| tried.elapsed()) else { return true };
        let Some(position) = cursor.position.filter(|_| cursor.problem.is_none()) else {
            return waited >= RETRY;
        };
        let is_large = || self.serving.log.bytes_from(position.next) >= SEGMENT_BYTES;
        let has_new_entries =
            position.next <= self.applied() && (waited >= self.backups.limits.ship_interval || is_large());
        let is_wanted = cursor.complete_at < wanted && wanted <= Some(Instant::now());
        cursor.is_behind
            || has_new_entries
            || is_wanted
            || open.log_through != 0
            || waited >= HEARTBEAT_INTERVAL
    }

    /// Ships the next log segment to the chain `id`. Closes the chain once it has all the log that it needs,
    /// or if the next entry is lost.
    async fn ship(
        &self,
        record: &Arc<BackupRecord>,
        id: u64,
        open: &OpenChain,
        cursor: &mut Cursor,
    ) -> Result<()> {
        let backups = self.backups.clone();
        let shared = record.clone();
        let chain = match blocking(move || backups.chain(&shared, id)).await {
            // KMS doesn't unwrap the key of a superseded chain, whose customer key may be gone. Close the
            // chain, or it would keep the members from purging their logs.
            Err(BackupError::Archive(ArchiveError::Kms { .. })) if open.log_through != 0 => {
                return self.close(id, None).await;
            }
            chain => chain?,
        };
        let position = match cursor.position {
            Some(known) if cursor.lacks.is_none() => known,
            // List the store again while entries are missing, because the earlier listing may have been late.
            // If the store is down, use the known position, so that the gap is still reported during the
            // outage.
            known => match (self.resume(&chain, open).await, known) {
                (Err(BackupError::Archive(ArchiveError::Store { .. })), Some(known)) => known,
                (found, _) => *cursor.position.insert(found?),
            },
        };
        // Take the time before linearizing, so that every write acknowledged before that time is applied when
        // `end` is read.
        let began = Instant::now();
        let time_ms = self.serving.now_ms();
        linearize(&self.serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
        let end = self.applied() + 1;
        let engine = self.serving.engine.clone();
        let entries =
            match blocking(move || Ok(engine.log_archive().entries(position.next, SEGMENT_BYTES)?)).await? {
                Some(entries) => Some(entries),
                None => peers::read_log(&self.backups.member, position.next).await,
            };
        let Some(entries) = entries else {
            if cursor.lacks.get_or_insert_with(Instant::now).elapsed()
                < self.backups.limits.ship_interval * TOLERATED_INTERVALS
            {
                return Err(ArchiveError::Refused(format!(
                    "no member has the log from index {}",
                    position.next
                ))
                .into());
            }
            return self.close(id, Some(position.until_ms)).await;
        };
        let is_behind = position.next + (entries.len() as u64) < end;
        let until_ms = match is_behind {
            true => entries.iter().map(|entry| entry.time_ms).max().unwrap_or(0).min(time_ms),
            false => time_ms,
        };
        let first = position.next;
        let position = blocking(move || Ok(chain.append(position, entries, until_ms)?)).await?;
        cursor.last_segment = first;
        cursor.advance(began, end, position.next);
        (cursor.position, cursor.is_behind, cursor.lacks) = (Some(position), is_behind, None);
        if open.log_through != 0 && position.next > open.log_through && !is_behind {
            self.close(id, None).await?;
        }
        Ok(())
    }

    /// Finds the end of a chain's log in the store. Fails if that log differs from this replica set's log,
    /// which means that a copy of the replica set writes to the chain.
    async fn resume(&self, chain: &coffer_archive::Chain, open: &OpenChain) -> Result<LogPosition> {
        let chain = chain.clone();
        let last = blocking(move || {
            let segments = chain.place().segments()?;
            // Prefer a segment with entries to an empty segment, because only entries can be compared with
            // the local log.
            let last = segments.iter().max_by_key(|name| (name.end, name.first < name.end, name.until_ms));
            Ok(last.map(|name| chain.segment(*name)).transpose()?)
        });
        let last = match last.await {
            Ok(Some(last)) => last,
            Ok(None) => return Ok(LogPosition { next: open.log_after + 1, ..LogPosition::default() }),
            Err(error) => return Err(self.note_damage(error, open).await),
        };
        // Confirm leadership after the listing, so that a later leader's segments are not mistaken for
        // another replica set's.
        linearize(&self.serving.raft, &Deadline::after(RAFT_LIMIT)).await?;
        let end = last.end();
        let engine = self.serving.engine.clone();
        let own = blocking(move || Ok(engine.log_archive().entries(end.next - 1, 0)?)).await?;
        let is_foreign = end.next > self.applied() + 1
            || own.iter().flatten().next().zip(last.described(end.next - 1)).is_some_and(|(own, stored)| {
                (own.term, own.fingerprint) != (stored.term, stored.fingerprint)
            });
        if is_foreign {
            return Err(BackupError::Differs(format!(
                "the store has another log at index {}: a copy of this replica set writes to it",
                end.next - 1
            )));
        }
        Ok(end)
    }

    /// Records the damage and closes the chain if `error` means damage, because a log whose end is unreadable
    /// can't be continued. Returns `error`.
    async fn note_damage(&self, error: BackupError, open: &OpenChain) -> BackupError {
        if error.is_damage() {
            let what = error.to_string();
            let change = |record: &mut BackupRecord| {
                schedule::damaged(record, &what, self.serving.now_ms());
                record
                    .chains
                    .iter_mut()
                    .for_each(|chain| drop(chain.open.take_if(|own| own.head == open.head)));
                Ok(())
            };
            // A failed edit can be ignored, because the next attempt finds the same damage.
            drop(edit(&self.serving, change).await);
        }
        error
    }

    async fn close(&self, id: u64, lost_after_ms: Option<i64>) -> Result<()> {
        edit(&self.serving, |record| {
            schedule::close(record, id, lost_after_ms);
            Ok(())
        })
        .await
        .map(drop)
    }

    /// Publishes the shipping position, the lag metric, and the alert about a foreign log. Updates `complete_ms`, the
    /// last time at which the store is known to have had every write.
    fn publish(&self, record: &BackupRecord, cursors: &HashMap<u64, Cursor>, complete_ms: &mut i64) {
        let leading = &self.backups.leading;
        let alerts = &self.backups.keys.alerts;
        let positions = || cursors.values().map(|cursor| cursor.position.unwrap_or_default());
        let shipped = Shipped {
            index: positions().map(|position| position.next.saturating_sub(1)).min().unwrap_or(0),
            until_ms: positions().map(|position| position.until_ms).min().unwrap_or(0),
            complete_at: cursors.values().map(|cursor| cursor.complete_at).min().flatten(),
            last_segment: cursors.values().map(|cursor| cursor.last_segment).min().unwrap_or(0),
            has_outage: cursors.values().flat_map(|cursor| &cursor.problem).any(BackupError::is_outage),
        };
        leading.shipped.send_if_modified(|known| std::mem::replace(known, shipped) != shipped);
        let is_complete = is_off(record) || (!cursors.is_empty() && shipped.index >= self.applied());
        *complete_ms = if is_complete { self.serving.now_ms() } else { shipped.until_ms.max(*complete_ms) };
        gauge!(BACKUP_LAG).set((self.serving.now_ms() - *complete_ms).max(0) as f64 / 1000.0);
        let problem = cursors.values().find_map(|cursor| cursor.problem.as_ref());
        let foreign = problem.filter(|problem| matches!(problem, BackupError::Differs(_)));
        alerts.set_of_set(AlertKind::BackupDiverged, foreign.map(ToString::to_string));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_that_stays_behind_still_reaches_earlier_moments() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut cursor = Cursor::default();
        // Each row has the start of a shipment, the end of the log then, the end of the shipment, and the
        // expected `complete_at`.
        for (began, end, next, complete) in [
            (1, 30, 10, None),
            (2, 40, 20, None),
            (3, 50, 30, Some(1)),
            (4, 60, 40, Some(1)),
            (5, 60, 60, Some(5)),
        ] {
            cursor.advance(at(began), end, next);
            assert_eq!(cursor.complete_at, complete.map(at));
        }
    }
}
