//! The records by which a later leader recognizes the commits of transactions. They are in the admin database, so that
//! one lookup finds them, and no drop removes them.
//!
//! They are grouped by half hours of log time, and a commit deletes the groups before the previous one. Neither needs a
//! read, so commits don't pass a common sequencer. A record lasts at least as long as an idle session.

use coffer_proto::internal::v1::RetryId;

use super::SESSION_MS;
use crate::{
    engine::state::{Changes, State},
    error::StorageError,
    instance::Key,
    raft_types::wire::WireError,
};

/// The number of the session's last transaction that has written something and committed.
///
/// # Errors
/// The disk fails.
pub fn last_commit(admin: &State, session: &[u8; 16]) -> Result<Option<u64>, StorageError> {
    let Some(last) = last_commit_ms(admin)?.map(period) else { return Ok(None) };
    // Commits can reach the log in another order than that of their times.
    (last - 1..=last + 1)
        .try_fold(None, |newest, period| Ok(number(admin, &Key::commit(period, session))?.max(newest)))
}

/// The changes of the admin database that record the commit of the transaction `id`.
///
/// # Errors
/// The disk fails.
pub fn commit_record(admin: &State, id: &RetryId, time_ms: i64) -> Result<Changes, StorageError> {
    let mut changes = Changes::default();
    let now = period(time_ms);
    if last_commit_ms(admin)?.is_some_and(|last| period(last) < now) {
        changes.delete_range(Key::COMMITS.to_vec(), Key::commit(now - 1, &[]));
    }
    changes.put(Key::commit(now, &id.session_id), id.sequence.to_be_bytes().to_vec());
    changes.put(Key::LAST_COMMIT, time_ms.to_be_bytes().to_vec());
    Ok(changes)
}

/// The log time of the last commit.
///
/// # Errors
/// The disk fails.
pub fn last_commit_ms(admin: &State) -> Result<Option<i64>, StorageError> {
    Ok(number(admin, Key::LAST_COMMIT)?.map(u64::cast_signed))
}

fn period(time_ms: i64) -> i64 {
    time_ms.div_euclid(SESSION_MS)
}

fn number(admin: &State, key: &[u8]) -> Result<Option<u64>, StorageError> {
    let damaged = |_| {
        admin
            .instance
            .record(WireError::Inconsistent { what: "a commit record", why: "it is no number".to_owned() })
    };
    admin.get(key)?.map(|bytes| bytes.try_into().map(u64::from_be_bytes).map_err(damaged)).transpose()
}
