//! Log time, by which sessions expire. New leaders continue from the newest time in the databases.

use rocksdb::{DB, IteratorMode, ReadOptions};

use super::{ADMIN, Engine, evaluate::last_drop, transaction::last_commit_ms};
use crate::{
    error::StorageError,
    instance::{DatabaseInstance, Key},
};

/// How many records of the newest minute are read to find its seconds. A result up to a minute too low is acceptable,
/// and a busy replica set must not wait for all of them.
const LOOK_AT: usize = 1000;

/// A key and its value.
type Pair = (Box<[u8]>, Box<[u8]>);

impl Engine {
    /// The newest log time in the retry and commit records of all databases, including dropped ones, in milliseconds; `None` if
    /// there are none. It is read from the databases, so that all members that applied the same entries get the same
    /// result. With very many sessions, it can be up to a minute too low.
    ///
    /// Blocks while all databases are read.
    ///
    /// # Errors
    /// The disk fails, a record is corrupted, or the databases are closed.
    pub fn newest_log_time(&self) -> Result<Option<i64>, StorageError> {
        let mut newest: Option<(i64, Vec<_>)> = None;
        let mut closed_stats = None;
        for slot in self.slots() {
            let Some(instance) = slot.instance() else {
                closed_stats =
                    closed_stats.max(slot.note().closed_stats.and_then(|note| note.newest_time_ms));
                continue;
            };
            let Some(minute) = unless_dropped(&instance, newest_minute(&instance))?.flatten() else {
                continue;
            };
            match &mut newest {
                Some((known, _)) if *known > minute => {}
                Some((known, of_it)) if *known == minute => of_it.push(instance),
                _ => newest = Some((minute, vec![instance])),
            }
        }
        // Closed databases can't be read, which doesn't mean that they have no records.
        let admin = self.state(ADMIN)?;
        let dropped = last_drop(&admin)?.map(|last| last.time_ms).filter(|time_ms| *time_ms > 0);
        let others = closed_stats.max(dropped).max(last_commit_ms(&admin)?);
        let Some((minute, instances)) = newest else { return Ok(others) };
        let mut time_ms = minute.saturating_mul(60_000);
        let mut left = LOOK_AT;
        for instance in instances {
            let seconds = newest_within(&instance, minute, &mut left);
            time_ms = time_ms.max(unless_dropped(&instance, seconds)?.unwrap_or(time_ms));
        }
        Ok(others.max(Some(time_ms)))
    }
}

/// The newest log time in the records of one database, as [`Engine::newest_log_time`].
///
/// # Errors
/// The disk fails, or a record is corrupted.
pub fn newest_time_of(instance: &DatabaseInstance) -> Result<Option<i64>, StorageError> {
    let Some(minute) = newest_minute(instance)? else { return Ok(None) };
    newest_within(instance, minute, &mut { LOOK_AT }).map(Some)
}

/// The result of a database, or nothing if it was dropped in the meantime.
fn unless_dropped<T>(
    instance: &DatabaseInstance,
    read: Result<T, StorageError>,
) -> Result<Option<T>, StorageError> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(_) if instance.is_closed() => Ok(None),
        Err(error) => Err(error),
    }
}

/// The minute of the last session that wrote.
fn newest_minute(instance: &DatabaseInstance) -> Result<Option<i64>, StorageError> {
    let last = by_time(instance.db(), Key::SESSIONS_BY_TIME.to_vec()).next();
    let last = last.transpose().map_err(|error| instance.engine(error))?;
    Ok(last.and_then(|(key, _)| Key::minute_of(&key)))
}

/// The newest time in the records of a minute, up to the limit of records to read.
fn newest_within(instance: &DatabaseInstance, minute: i64, left: &mut usize) -> Result<i64, StorageError> {
    let mut newest = minute.saturating_mul(60_000);
    for item in by_time(instance.db(), Key::session_by_time(minute, &[])) {
        let Some(fewer) = left.checked_sub(1) else { break };
        *left = fewer;
        let (key, _) = item.map_err(|error| instance.engine(error))?;
        if let Some(record) = instance.retry_record(Key::session_of(&key))? {
            newest = newest.max(record.time_ms);
        }
    }
    Ok(newest)
}

/// The sessions starting at `from`, the newest first.
fn by_time(db: &DB, from: Vec<u8>) -> impl Iterator<Item = Result<Pair, rocksdb::Error>> + '_ {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(from);
    options.set_iterate_upper_bound(Key::after_prefix(Key::SESSIONS_BY_TIME));
    db.iterator_opt(IteratorMode::End, options)
}
