//! Sessions of dropped databases.
//!
//! The retry record of a write is in its database, and is deleted with it. A later retry would find nothing, and take
//! effect again in a new database with the same name. Therefore a drop records the last write of each session in the
//! admin database, and leaders refuse to propose it again.

use std::collections::BTreeMap;

use coffer_document::Direction;
use coffer_proto::internal::v1::{
    Command, CommandResult, DropDatabase, DroppedSession, DroppedState, Event, EventKind, LastDrop, LastWrite,
};
use prost::Message;

use super::{Effect, Evaluation, events::records_events, retry::once};
use crate::{
    engine::{
        records::{EventLog, SESSION_MS, dropped_session, last_drop},
        state::State,
    },
    error::StorageError,
    instance::Key,
    raft_types::wire,
};

/// Limit on stored sessions, the most recent writers: bounds the cost of a drop for all members. Must be the same on
/// all of them.
const MOST_SESSIONS: usize = 1 << 16;

/// Sessions by their ids.
type Sessions = BTreeMap<Vec<u8>, DroppedSession>;

/// The effect on the admin database of the entry `index`, which drops a database. `dropped` reads that one; `None` if the
/// name doesn't belong to it.
///
/// # Errors
/// Those of this member.
pub fn drop_database(
    admin: &State,
    command: &Command,
    action: &DropDatabase,
    index: u64,
    dropped: Option<impl FnOnce() -> Result<DroppedState, StorageError>>,
) -> Result<Effect, StorageError> {
    once(Evaluation::new(admin, command), command, |evaluation| {
        let deleted = dropped.is_some().into();
        if let Some(dropped) = dropped {
            let dropped = dropped()?;
            if dropped.last_change.is_some() {
                let name = action.name.clone();
                let last = dropped.last_change;
                evaluation.events = Some(vec![Event {
                    kind: EventKind::DropDatabase.into(),
                    name,
                    last,
                    ..Event::default()
                }]);
            }
            evaluation.changes.delete(Key::database(&action.name));
            let mut newest_ms = command.time_ms.max(dropped.time_ms);
            if action.keep_sessions {
                newest_ms = keep_sessions(evaluation, &dropped.sessions, newest_ms)?;
            }
            note_drop(evaluation, index, newest_ms)?;
        }
        Ok(CommandResult { deleted, database_id: action.database_id, ..CommandResult::default() })
    })
}

/// What the admin database needs of the database that `command` drops.
///
/// # Errors
/// Those of this member.
pub fn dropped_state(dropped: &State, command: &Command) -> Result<DroppedState, StorageError> {
    let mut state = DroppedState::default();
    if records_events(dropped, command)? {
        state.last_change = Some(EventLog::of(dropped)?.last_change(command.now_ms));
    }
    let by_time = Key::SESSIONS_BY_TIME.to_vec()..Key::after_prefix(Key::SESSIONS_BY_TIME);
    for item in dropped.scan(by_time, Direction::Backward, false).take(MOST_SESSIONS) {
        let (key, _) = item?;
        let session = Key::session_of(&key);
        let Some(last) = dropped.session(session)? else { continue };
        let session_id = session.to_vec().into();
        state.sessions.push(LastWrite { session_id, sequence: last.sequence, time_ms: last.time_ms });
    }
    Ok(state)
}

/// Records in the admin database that this entry drops a database. `newest_ms` is the newest log time that it
/// affects.
fn note_drop(evaluation: &mut Evaluation<'_>, log_index: u64, newest_ms: i64) -> Result<(), StorageError> {
    let time_ms = last_drop(evaluation.state)?.map_or(newest_ms, |last| last.time_ms.max(newest_ms));
    let last = LastDrop { format: wire::FORMAT, log_index, time_ms };
    evaluation.changes.put(Key::LAST_DROP, last.encode_to_vec());
    Ok(())
}

/// Records the last writers of `dropped` in the admin database. Returns their newest log time, or `time_ms` if that
/// is newer.
fn keep_sessions(
    evaluation: &mut Evaluation<'_>,
    dropped: &[LastWrite],
    time_ms: i64,
) -> Result<i64, StorageError> {
    let before = dropped_sessions(evaluation)?;
    let mut after = before.clone();
    for last in dropped {
        let kept = after.entry(last.session_id.to_vec()).or_default();
        // It may have written later to another database, which was dropped before.
        if last.sequence >= kept.sequence {
            *kept = DroppedSession { format: wire::FORMAT, sequence: last.sequence, time_ms: last.time_ms };
        }
    }
    let newest_ms = after.values().map(|session| session.time_ms).fold(time_ms, i64::max);
    forget(&mut after, newest_ms);
    for session in before.keys().filter(|session| !after.contains_key(*session)) {
        evaluation.changes.delete(Key::dropped_session(session));
    }
    for (session, record) in after.iter().filter(|(session, record)| before.get(*session) != Some(record)) {
        evaluation.changes.put(Key::dropped_session(session), record.encode_to_vec());
    }
    Ok(newest_ms)
}

fn dropped_sessions(evaluation: &Evaluation<'_>) -> Result<Sessions, StorageError> {
    let all = evaluation.state.with_prefix(Key::DROPPED_SESSIONS);
    all.map(|item| {
        let (key, value) = item?;
        Ok((key[Key::DROPPED_SESSIONS.len()..].to_vec(), dropped_session(evaluation.state, &value)?))
    })
    .collect()
}

/// Removes expired sessions, and the oldest ones beyond the limit.
fn forget(sessions: &mut Sessions, now_ms: i64) {
    sessions.retain(|_, session| session.time_ms >= now_ms.saturating_sub(SESSION_MS));
    let Some(excess) = sessions.len().checked_sub(MOST_SESSIONS).filter(|excess| *excess > 0) else { return };
    let mut oldest: Vec<_> = sessions.iter().map(|(id, session)| (session.time_ms, id.clone())).collect();
    oldest.sort_unstable();
    for (_, id) in oldest.iter().take(excess) {
        sessions.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_forgotten_by_their_time_and_number() {
        let session = |time_ms| DroppedSession { time_ms, ..DroppedSession::default() };
        let mut few: Sessions = [(b"old".to_vec(), session(9)), (b"new".to_vec(), session(10))].into();
        forget(&mut few, 10 + SESSION_MS);
        assert_eq!(few.into_keys().collect::<Vec<_>>(), [b"new"]);

        let count = MOST_SESSIONS as u64 + 3;
        // The last are the oldest.
        let id = |number: u64| (count - number).to_be_bytes().to_vec();
        let mut many: Sessions = (0..count).map(|number| (id(number), session(number as i64))).collect();
        forget(&mut many, 0);
        assert_eq!(many.len(), MOST_SESSIONS);
        assert!(!many.contains_key(&id(2)) && many.contains_key(&id(3)));
    }
}
