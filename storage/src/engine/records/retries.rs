//! The times in the retry records of a database, by which sessions expire.

use rocksdb::{DB, IteratorMode, ReadOptions};

use crate::{
    error::StorageError,
    instance::{DatabaseInstance, Key},
};

/// How long an idle session is stored, in milliseconds. MongoDB's `localLogicalSessionTimeoutMinutes`.
pub const SESSION_MS: i64 = 30 * 60 * 1000;

/// How many records of the newest minute are read to find its seconds. A result up to a minute too low is acceptable,
/// and a busy replica set must not wait for all of them.
pub const MAX_RECORDS_READ: usize = 1000;

/// A key and its value.
type Pair = (Box<[u8]>, Box<[u8]>);

/// The newest log time in the records of one database.
///
/// # Errors
/// The disk fails, or a record is corrupted.
pub fn newest_time_of(instance: &DatabaseInstance) -> Result<Option<i64>, StorageError> {
    let Some(minute) = newest_minute(instance)? else { return Ok(None) };
    newest_within(instance, minute, &mut { MAX_RECORDS_READ }).map(Some)
}

/// The minute of the last session that wrote.
pub fn newest_minute(instance: &DatabaseInstance) -> Result<Option<i64>, StorageError> {
    let last = by_time(instance.db(), Key::SESSIONS_BY_TIME.to_vec()).next();
    let last = last.transpose().map_err(|error| instance.engine(error))?;
    Ok(last.and_then(|(key, _)| Key::minute_of(&key)))
}

/// The newest time in the records of a minute, up to the limit of records to read.
pub fn newest_within(
    instance: &DatabaseInstance,
    minute: i64,
    left: &mut usize,
) -> Result<i64, StorageError> {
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
