//! Makes writes take effect once, however often they are sent.
//!
//! A session has one write in progress. Its record in the instance contains the last sequence number and the results of
//! its parts, and is written in the same batch as the effect. Sessions expire after half an hour of log time, as in
//! MongoDB. Log time continues from the newest time in the databases
//! ([`Engine::newest_log_time`](crate::Engine::newest_log_time)) and never runs faster than real time, so that sessions
//! last at least half an hour.

use coffer_document::DocumentError;
use coffer_proto::internal::v1::{CommandResult, RetryId, RetryRecord};
use prost::Message;
use rocksdb::{IteratorMode, ReadOptions};

use super::{CommandExecution, refusal::refused};
use crate::{error::StorageError, instance::Key, raft_types::wire};

/// How long an idle session is stored, in milliseconds. MongoDB's `localLogicalSessionTimeoutMinutes`.
pub(super) const SESSION_MS: i64 = 30 * 60 * 1000;

/// Limit on the old sessions that one write deletes: more than it can add, so that they never accumulate.
const FORGET_AT_ONCE: usize = 4;

/// Number of results from which they are deleted by a range deletion, which costs later reads a little.
const MANY_PARTS: u32 = 100;

/// MongoDB's code for a statement that is older than the session's last.
const TRANSACTION_TOO_OLD: i32 = 225;

impl CommandExecution {
    /// The stored state of a write's session.
    pub fn session_of(&self, id: &RetryId) -> Result<Option<RetryRecord>, StorageError> {
        if let Some(record) = self.instance.recent_session(&id.session_id) {
            return Ok(Some(record));
        }
        self.get(&Key::session(&id.session_id))?.map(|bytes| self.instance.decode_session(&bytes)).transpose()
    }

    /// The result of an earlier attempt of the same write, if any. `session` is the stored session.
    pub fn earlier_try(
        &self,
        id: &RetryId,
        session: Option<&RetryRecord>,
    ) -> Result<Option<CommandResult>, StorageError> {
        let Some(record) = session else { return Ok(None) };
        if record.sequence > id.sequence {
            let message = format!(
                "the session has already made write {}, and this is write {}: retry a write before the \
                 next one",
                record.sequence, id.sequence
            );
            let error = DocumentError::named(TRANSACTION_TOO_OLD, "TransactionTooOld", message);
            return Ok(Some(CommandResult { format: wire::FORMAT, ..refused(error) }));
        }
        if record.sequence < id.sequence || id.part >= record.parts {
            return Ok(None);
        }
        let earlier = if id.part == 0 {
            record.first.clone()
        } else {
            self.get(&Key::part(&id.session_id, id.part))?
                .map(|bytes| wire::decode("result", &bytes, |r: &CommandResult| r.format))
                .transpose()
                .map_err(|error| self.instance.record(error))?
        };
        Ok(earlier.map(|result| CommandResult { replayed: true, ..result }))
    }

    /// Whether the previous part has completed.
    pub fn follows(&self, id: Option<&RetryId>, session: Option<&RetryRecord>) -> Result<bool, StorageError> {
        let Some(id) = id.filter(|id| id.part > 0) else { return Ok(false) };
        let before = self.earlier_try(&RetryId { part: id.part - 1, ..id.clone() }, session)?;
        Ok(before.is_some_and(|before| {
            before.error.is_none() && before.failures.is_empty() && before.resume_after.is_empty()
        }))
    }

    /// Stores the result of this write. `before` is the stored session.
    pub fn remember(
        &mut self,
        id: &RetryId,
        before: Option<&RetryRecord>,
        result: &CommandResult,
        time_ms: i64,
    ) -> Result<(), StorageError> {
        // Parts of an unordered batch don't wait for each other, and an earlier one can come later, when it is retried.
        let known = before.filter(|before| before.sequence == id.sequence).map_or(0, |before| before.parts);
        let mut record = RetryRecord {
            format: wire::FORMAT,
            sequence: id.sequence,
            parts: known.max(id.part + 1),
            time_ms,
            first: None,
        };
        match before {
            Some(before) if before.sequence == id.sequence => record.first = before.first.clone(),
            Some(before) => self.forget_parts(&id.session_id, before.parts),
            None => {}
        }
        if id.part == 0 {
            record.first = Some(result.clone());
        } else {
            self.batch.put(Key::part(&id.session_id, id.part), result.encode_to_vec());
        }
        self.batch.put(Key::session(&id.session_id), record.encode_to_vec());
        self.sessions.push((id.session_id.to_vec(), Some(record)));
        let seen = Key::session_by_time(minute(time_ms), &id.session_id);
        let seen_before = before.map(|before| Key::session_by_time(minute(before.time_ms), &id.session_id));
        if seen_before.as_ref() == Some(&seen) {
            return Ok(());
        }
        self.batch.put(seen, Vec::new());
        if let Some(seen_before) = seen_before {
            self.batch.delete(seen_before);
        }
        // Only when one is added: the check costs more than the rest of a small write.
        self.forget_old_sessions(time_ms, &id.session_id)
    }

    /// Deletes the results of parts, the first of which is in the session's record.
    fn forget_parts(&mut self, session: &[u8], parts: u32) {
        if parts > MANY_PARTS {
            self.batch.delete_range(Key::part(session, 1), Key::part(session, parts));
        } else {
            (1..parts).for_each(|part| self.batch.delete(Key::part(session, part)));
        }
    }

    fn forget_old_sessions(&mut self, now_ms: i64, present: &[u8]) -> Result<(), StorageError> {
        let before = Key::session_by_time(minute(now_ms.saturating_sub(SESSION_MS)), &[]);
        self.unwritten.write()?;
        let instance = self.instance.clone();
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(Key::SESSIONS_BY_TIME);
        // The bound keeps the iterator away from newer sessions, including their tombstones.
        options.set_iterate_upper_bound(before);
        let old = instance.db().iterator_opt(IteratorMode::Start, options);
        for item in old.take(FORGET_AT_ONCE) {
            let (key, _) = item.map_err(|error| instance.engine(error))?;
            let session = Key::session_of(&key);
            if session == present {
                continue;
            }
            if let Some(record) = instance.retry_record(session)? {
                self.forget_parts(session, record.parts);
            }
            self.batch.delete(Key::session(session));
            self.sessions.push((session.to_vec(), None));
            self.batch.delete(key);
        }
        Ok(())
    }
}

/// Sessions are sorted by full minutes: a busy one moves once a minute, not with every write.
fn minute(time_ms: i64) -> i64 {
    time_ms.div_euclid(60_000)
}
