//! Ships the committed log to every open chain.
//!
//! Invariant: a position moves only when the store shows the segment, and members purge only up to the lowest position.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_archive::{ArchiveError, LogPosition};
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::{BackupRecord, OpenChain};
use coffer_replica::{Deadline, Serving, linearize};
use metrics::gauge;
use tokio::time::sleep;

use super::{BACKUP_LAG, RETRY, Shipped, Task, schedule};
use crate::backups::Backups;
use crate::error::{BackupError, Result, blocking};
use crate::peers::{self, SEGMENT_BYTES};
use crate::record::{self, RAFT_LIMIT, edit, open_chains, policy};

/// How often the size of the unshipped log is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After this much silence, an empty segment shows that nothing was written.
const SILENCE: Duration = Duration::from_secs(300);

/// Intervals for which missing entries are looked for, on members that restart and in listings that are late.
const TOLERATED_INTERVALS: u32 = 3;

/// The state of one chain.
#[derive(Default)]
struct Cursor {
    /// `None` until the store was asked.
    position: Option<LogPosition>,
    /// The first index of the segment that was shipped last.
    last_segment: u64,
    /// The start of the last try.
    tried: Option<Instant>,
    /// Whether there was more than a segment to ship.
    is_behind: bool,
    problem: Option<BackupError>,
    /// Since when no member has the next entry.
    lacks: Option<Instant>,
    /// The chain has everything that was acknowledged before this moment.
    complete_at: Option<Instant>,
    /// While the chain is behind: a moment, and the end of the log then.
    goal: Option<(Instant, u64)>,
}

impl Cursor {
    /// Notes a shipment that `began` when the log ended at `end`, and has stored the entries before `next`.
    fn advance(&mut self, began: Instant, end: u64, next: u64) {
        // The earlier goal stays, or a chain that is always a little behind would never reach one.
        let (moment, end) = self.goal.take().filter(|_| next < end).unwrap_or((began, end));
        if next >= end {
            self.complete_at = Some(moment);
        } else {
            self.goal = Some((moment, end));
        }
    }
}

struct Shipper<'a> {
    backups: &'a Arc<Backups>,
    serving: &'a Arc<Serving>,
}

pub(super) async fn run(backups: &Arc<Backups>, serving: &Arc<Serving>) -> Infallible {
    let shipper = Shipper { backups, serving };
    let mut cursors = HashMap::new();
    let mut changes = serving.engine.system().changes();
    let mut wishes = backups.leading.wanted.subscribe();
    // Until the store has answered, a new leader knows only of the newest backup.
    let newest = record::read(&serving.engine).ok().and_then(|record| record.newest);
    let mut complete_ms = newest.map_or_else(|| serving.now_ms(), |backup| backup.time_ms);
    loop {
        changes.mark_unchanged();
        let wanted = *wishes.borrow_and_update();
        let record = Arc::new(record::read(&serving.engine).unwrap_or_default());
        cursors.retain(|id, _| open_chains(&record).any(|(chain, _)| chain.id == *id));
        for (chain, open) in open_chains(&record) {
            let cursor: &mut Cursor = cursors.entry(chain.id).or_default();
            if shipper.is_due(cursor, open, wanted) {
                (cursor.tried, cursor.is_behind) = (Some(Instant::now()), false);
                cursor.problem = shipper.ship(&record, chain.id, open, cursor).await.err();
            }
        }
        shipper.publish(&record, &cursors, &mut complete_ms);
        if cursors.values().any(|cursor| cursor.is_behind) {
            continue;
        }
        tokio::select! {
            () = sleep(POLL_INTERVAL), if !is_off(&record) => {}
            _ = changes.changed() => {}
            _ = wishes.changed() => {}
        }
    }
}

/// Whether nothing is meant to be stored. Otherwise writes also lag while no chain can take them.
fn is_off(record: &BackupRecord) -> bool {
    record.stores.is_empty() || policy(record).paused
}

impl Shipper<'_> {
    fn applied(&self) -> u64 {
        self.serving.engine.databases().published_index()
    }

    fn is_due(&self, cursor: &Cursor, open: &OpenChain, wanted: Option<Instant>) -> bool {
        let Some(waited) = cursor.tried.map(|tried| tried.elapsed()) else { return true };
        let Some(position) = cursor.position.filter(|_| cursor.problem.is_none()) else {
            return waited >= RETRY;
        };
        let is_large = || self.serving.log.bytes_from(position.next) >= SEGMENT_BYTES;
        let has_news =
            position.next <= self.applied() && (waited >= self.backups.limits.ship_interval || is_large());
        let is_wanted = cursor.complete_at < wanted && wanted <= Some(Instant::now());
        cursor.is_behind || has_news || is_wanted || open.log_through != 0 || waited >= SILENCE
    }

    /// Ships one segment.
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
            // Its key was replaced and is gone: it must not hold the log for the newer chain.
            Err(BackupError::Archive(ArchiveError::Kms { .. })) if open.log_through != 0 => {
                return self.close(id, None).await;
            }
            chain => chain?,
        };
        let position = match cursor.position {
            Some(known) if cursor.lacks.is_none() => known,
            // A listing may have been late. If there is none, the gap is still reported during the outage.
            known => match (self.resume(&chain, open).await, known) {
                (Err(BackupError::Archive(ArchiveError::Store { .. })), Some(known)) => known,
                (found, _) => *cursor.position.insert(found?),
            },
        };
        // In this order: all that was acknowledged before this time is applied now.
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

    /// Finds the end of a chain's log, and checks that it is this replica set's.
    async fn resume(&self, chain: &coffer_archive::Chain, open: &OpenChain) -> Result<LogPosition> {
        let chain = chain.clone();
        let last = blocking(move || {
            let segments = chain.place().segments()?;
            // One with entries, if there is any: those can be compared.
            let last = segments.iter().max_by_key(|name| (name.end, name.first < name.end, name.until_ms));
            Ok(last.map(|name| chain.segment(*name)).transpose()?)
        });
        let last = match last.await {
            Ok(Some(last)) => last,
            Ok(None) => return Ok(LogPosition { next: open.log_after + 1, ..LogPosition::default() }),
            Err(error) => return Err(self.note_damage(error, open).await),
        };
        // After the listing: a later leader's segments are not foreign.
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

    /// A log whose end can't be read can't be continued.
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
            // If this fails, the next try finds the same.
            drop(edit(self.serving, change).await);
        }
        error
    }

    async fn close(&self, id: u64, lost_after_ms: Option<i64>) -> Result<()> {
        edit(self.serving, |record| {
            schedule::close(record, id, lost_after_ms);
            Ok(())
        })
        .await
        .map(drop)
    }

    /// `complete_ms`: the last time at which everything is known to have been in the store.
    fn publish(&self, record: &BackupRecord, cursors: &HashMap<u64, Cursor>, complete_ms: &mut i64) {
        let leading = &self.backups.leading;
        let alerts = &self.backups.keys.alerts;
        let positions = || cursors.values().map(|cursor| cursor.position.unwrap_or_default());
        let shipped = Shipped {
            index: positions().map(|position| position.next.saturating_sub(1)).min().unwrap_or(0),
            until_ms: positions().map(|position| position.until_ms).min().unwrap_or(0),
            complete_at: cursors.values().map(|cursor| cursor.complete_at).min().flatten(),
            last_segment: cursors.values().map(|cursor| cursor.last_segment).min().unwrap_or(0),
        };
        leading.shipped.send_if_modified(|known| std::mem::replace(known, shipped) != shipped);
        let is_complete = is_off(record) || (!cursors.is_empty() && shipped.index >= self.applied());
        *complete_ms = if is_complete { self.serving.now_ms() } else { shipped.until_ms.max(*complete_ms) };
        gauge!(BACKUP_LAG).set((self.serving.now_ms() - *complete_ms).max(0) as f64 / 1000.0);
        let problem = cursors.values().find_map(|cursor| cursor.problem.as_ref());
        leading.note(Task::Log, problem.map(|problem| format!("can't ship the log: {problem}")));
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
        // When a shipment began, the end of the log then, the end of the shipment, and the moment that is complete.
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
