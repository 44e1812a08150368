//! Closes idle databases, and notes the information that is still needed: see [`DatabaseSlot`](super::DatabaseSlot).

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{CheckpointDatabase, ClosedDatabaseStats};

use super::Databases;
use crate::{
    engine::{
        records::{
            ADMIN, EventLog, TEMPORARY_PREFIX, collections_of, newest_time_of, overfull_collections, summary,
        },
        state::State,
    },
    error::StorageError,
    instance::DatabaseInstance,
};

/// Number of idle checks, one a minute, after which a database is closed.
const IDLE_CHECKS: u32 = 5;

impl Databases {
    /// Checks all databases, and returns those that have been idle for a while.
    pub(crate) fn idle(&self) -> Vec<DatabaseId> {
        let slots = self.slots();
        let idle = slots.iter().filter(|slot| slot.id() != ADMIN);
        idle.filter(|slot| slot.count_idle_check().is_some_and(|checks| checks > IDLE_CHECKS))
            .map(|slot| slot.id())
            .collect()
    }

    /// Closes a database until the next access. Returns false if it is in use or has pending work. Blocks.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn close_idle(&self, id: DatabaseId) -> Result<bool, StorageError> {
        let _structure = self.structure();
        let Ok(slot) = self.map().get(id) else { return Ok(false) };
        let Some(instance) = slot.instance() else { return Ok(false) };
        match instance.flush().and_then(|_| note_of(&instance)) {
            Ok(note) => {
                drop(instance);
                Ok(note.closed_stats.is_some() && slot.close_idle(note))
            }
            Err(_) if instance.is_closed() => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// The note about a closed database. Blocks.
///
/// # Errors
/// The disk fails, or a record can't be read.
pub fn note_of(instance: &Arc<DatabaseInstance>) -> Result<CheckpointDatabase, StorageError> {
    // Read first: what is read below is of this moment or later.
    let writes_end = instance.writes_end();
    let state = State::written(instance.clone());
    let collections = collections_of(&state)?;
    let mut indexes = state.catalog().iter().flat_map(|(_, collection)| &collection.indexes);
    let has_work = indexes.any(|index| !index.is_ready() || index.spec.expire_after_seconds().is_some())
        || state.catalog().iter().any(|(_, collection)| collection.options.expire_after_seconds.is_some())
        || collections.iter().any(|collection| collection.name.starts_with(TEMPORARY_PREFIX))
        || !overfull_collections(&state)?.is_empty();
    let events = EventLog::of(&state)?;
    let oldest = events.oldest()?.map(|(_, record)| record);
    let closed_stats = match has_work || instance.id() == ADMIN {
        true => None,
        false => Some(ClosedDatabaseStats {
            newest_time_ms: newest_time_of(instance)?,
            oldest_event_ms: oldest.as_ref().map(|oldest| oldest.wall_ms),
            event_bytes: oldest.map_or(0, |oldest| events.end_offset() - oldest.offset),
            ..summary(instance, &collections)
        }),
    };
    Ok(CheckpointDatabase { database_id: instance.id().0, writes_end, closed_stats, backlog: None })
}
