//! Gives log entries their [cluster times](ClusterTime).
//!
//! The first entry of a later second than all before it is a *tick*. Every member notes it in the admin database, as a part of
//! that entry, so the clock costs no entry of its own.
//!
//! Invariants:
//! - Times ascend with indexes, whatever the leaders' clocks do, and are equal on all members.
//! - A tick is known here before any effect of its entry shows.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Weak},
};

use coffer_proto::internal::v1::Command;
use parking_lot::RwLock;

use super::SystemKind;
use crate::{
    ClusterTime, Feature, Features,
    engine::state::Changes,
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::wire::WireError,
};

/// For replies that are on their way, and for streams that lag.
const CACHED_SPANS: usize = 32;

/// The clock of a replica set.
#[derive(Default)]
pub struct ClusterClock(RwLock<Known>);

#[derive(Default)]
struct Known {
    admin: Weak<DatabaseInstance>,
    latest: Option<Tick>,
    /// Earlier entries with their tick; the last that were looked up come first.
    spans: VecDeque<(Range<u64>, Tick)>,
}

/// The default stands for undated entries.
#[derive(Clone, Copy, Default)]
struct Tick {
    number: u64,
    index: u64,
    time: ClusterTime,
}

impl Tick {
    fn time_of(self, index: u64) -> ClusterTime {
        ClusterTime(self.time.0.saturating_add(index - self.index))
    }

    fn read(admin: &DatabaseInstance, key: &[u8]) -> Result<Option<Self>, StorageError> {
        let Some(bytes) = admin.get(key)? else { return Ok(None) };
        let (&[number, index, time], []) = bytes.as_chunks() else {
            let why = "it has the wrong length".to_owned();
            return Err(admin.record(WireError::Inconsistent { what: "a tick of the clock", why }));
        };
        let [number, index, time] = [number, index, time].map(u64::from_be_bytes);
        Ok(Some(Self { number, index, time: ClusterTime(time) }))
    }

    fn changes(self, stored_ticks: u64) -> Changes {
        let mut changes = Changes::default();
        for key in [Key::LAST_TICK.to_vec(), Key::tick(self.number % stored_ticks)] {
            changes.put(key, [self.number, self.index, self.time.0].map(u64::to_be_bytes).concat());
        }
        changes
    }
}

impl Known {
    fn remember(&mut self, entries: Range<u64>, tick: Tick) {
        self.spans.truncate(CACHED_SPANS - 1);
        self.spans.push_front((entries, tick));
    }
}

impl ClusterClock {
    /// Starts it with the ticks in `admin`. A restoration doesn't: it applies the entries of each database separately.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn load(&self, admin: &Arc<DatabaseInstance>) -> Result<(), StorageError> {
        let latest = Tick::read(admin, Key::LAST_TICK)?;
        *self.0.write() = Known { admin: Arc::downgrade(admin), latest, spans: VecDeque::new() };
        Ok(())
    }

    /// The time of an entry that this member shows. A later one can get an earlier second than its own.
    pub fn time_of(&self, index: u64) -> ClusterTime {
        let known = self.0.read();
        let cached = || known.spans.iter().find(|(entries, _)| entries.contains(&index)).map(|span| span.1);
        let latest = Some(known.latest.unwrap_or_default()).filter(|latest| latest.index <= index);
        if let Some(tick) = latest.or_else(cached) {
            return tick.time_of(index);
        }
        let admin = known.admin.upgrade();
        drop(known);
        // Only a member that stops can't read them, and the undated time names the same entry.
        let Some((tick, end)) = admin.and_then(|admin| search(&admin, index)) else {
            return ClusterTime(index);
        };
        // Behind the last stored tick, there can be others that are not written yet.
        if let Some(end) = end {
            self.0.write().remember(tick.index..end, tick);
        }
        tick.time_of(index)
    }

    /// Notes the next entry. If that is a tick, returns what it changes in the admin database.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn advance(&self, index: u64, command: &Command) -> Result<Option<Changes>, StorageError> {
        let time = ClusterTime::dated(u32::try_from(command.now_ms / 1000).unwrap_or(0), index);
        let known = self.0.read();
        let latest = known.latest;
        let before = known.latest.unwrap_or_default();
        if !time.is_dated() || index <= before.index || time <= before.time_of(index) {
            return Ok(None);
        }
        let Some(admin) = known.admin.upgrade().filter(|admin| !admin.has(index)) else { return Ok(None) };
        drop(known);
        if latest.is_none() && !all_members_tick(&admin, command)? {
            return Ok(None);
        }
        let tick = Tick { number: latest.map_or(0, |latest| latest.number + 1), index, time };
        let mut known = self.0.write();
        known.remember(before.index..index, before);
        known.latest = Some(tick);
        Ok(Some(tick.changes(admin.thresholds().stored_ticks)))
    }
}

fn all_members_tick(admin: &DatabaseInstance, command: &Command) -> Result<bool, StorageError> {
    for id in Features::record_ids_with(Feature::ClusterClock) {
        if admin.get(&Key::system(SystemKind::Parameter.number(), &id))?.is_some() {
            return Ok(true);
        }
    }
    Ok(Features::of(command.feature).has(Feature::ClusterClock))
}

/// The last stored tick up to `index`, and the index of the next one if that is stored.
fn search(admin: &DatabaseInstance, index: u64) -> Option<(Tick, Option<u64>)> {
    let stored_ticks = admin.thresholds().stored_ticks;
    let count = Tick::read(admin, Key::LAST_TICK).ok()??.number + 1;
    let mut numbers = count.saturating_sub(stored_ticks)..count;
    let mut found = Tick::default();
    let mut end = None;
    while !numbers.is_empty() {
        let middle = numbers.start.midpoint(numbers.end);
        let tick = Tick::read(admin, &Key::tick(middle % stored_ticks)).ok()??;
        match tick.index <= index {
            // Overwritten meanwhile.
            _ if tick.number != middle => numbers.start = middle + 1,
            true => (found, numbers.start) = (tick, middle + 1),
            false => (end, numbers.end) = (Some(tick.index), middle),
        }
    }
    Some((found, end))
}
