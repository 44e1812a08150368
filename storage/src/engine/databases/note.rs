//! Builds the *note* of a database: the summary that stands in for the database while it is closed, and that
//! checkpoints record. See [`DatabaseSlot`](super::DatabaseSlot).

use std::sync::Arc;

use coffer_proto::internal::v1::{CheckpointDatabase, ClosedDatabaseStats};

use crate::{
    engine::{
        records::{
            ADMIN, EventLog, TEMPORARY_PREFIX, collections_of, expiries, newest_time_of,
            overfull_collections, stored_bytes, summary,
        },
        state::State,
    },
    error::StorageError,
    instance::{DatabaseInstance, Key},
};

/// Builds the note of an open database: its log position, and the statistics that are needed while it is closed. The
/// note's `backlog` is left empty. Blocks.
///
/// `closed_stats` is `None` for a database that must stay open: the admin database, and any with an index build, a
/// temporary collection or an overfull capped collection.
///
/// # Errors
/// The disk fails, or a record can't be read.
pub fn note_of(instance: &Arc<DatabaseInstance>) -> Result<CheckpointDatabase, StorageError> {
    // Read the position first, so that the statistics below are at least as new as the position that the note states.
    let writes_end = instance.writes_end();
    let state = State::written(instance.clone());
    let collections = collections_of(&state)?;
    let has_work = state.catalog().iter().any(|(_, collection)| collection.is_building())
        || state.with_prefix(&Key::collection(TEMPORARY_PREFIX)).next().transpose()?.is_some()
        || !overfull_collections(&state)?.is_empty();
    let events = EventLog::of(&state)?;
    let oldest = events.oldest()?.map(|(_, record)| record);
    let closed_stats = match has_work || instance.id() == ADMIN {
        true => None,
        false => Some(ClosedDatabaseStats {
            newest_time_ms: newest_time_of(instance)?,
            oldest_event_ms: oldest.as_ref().map(|oldest| oldest.wall_ms),
            event_bytes: oldest.map_or(0, |oldest| events.end_offset() - oldest.offset),
            next_expiry_ms: expiries(&state)?.into_iter().map(|(_, _, first_ms)| first_ms).min(),
            stored_bytes: instance.tenant_key().and_then(|_| stored_bytes(&state).ok()),
            ..summary(instance, &collections)
        }),
    };
    Ok(CheckpointDatabase {
        database_id: instance.id().0,
        writes_end,
        closed_stats,
        tables: instance.table_count(),
        ..CheckpointDatabase::default()
    })
}

/// One more than the index of the last write that the statistics in `note` include.
pub fn stats_end(note: &CheckpointDatabase) -> u64 {
    note.stats_end.max(note.writes_end)
}
