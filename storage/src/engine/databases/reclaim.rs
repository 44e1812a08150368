//! Compacts databases to give the space of dropped collections, dropped indexes, trimmed events and deleted documents
//! back to the disk, and to remove the dead keys that slow scans down. RocksDB would do so only when enough later
//! writes cause a compaction.
//!
//! A *dead range* is a range of keys that belongs to nothing that still exists. Dead ranges are derived from the
//! catalog, so work that a shutdown has interrupted is found again after the restart. A *dead key* is a deleted or
//! replaced key that scans still have to step over.
//!
//! On a disk that refuses writes, no later write causes a compaction. So dead ranges stay pending until their compaction
//! has succeeded, and that compaction may use most of the disk's reserve.

use std::{cmp::Reverse, collections::BTreeSet, ops::Range, sync::Arc, time::Instant};

use coffer_keyring::DatabaseId;
use rocksdb::properties;

use super::{Databases, Work, quota::compact_if_over_quota};
use crate::{
    Room,
    engine::{
        records::{EventLog, shared},
        state::State,
    },
    error::StorageError,
    instance::{
        CollectionId, DatabaseInstance, FIRST_LEVEL_BYTES, Key,
        live::approximate_size,
        rewrite::{compact, compact_range, try_compact_range},
    },
};

/// A dead range or a database with fewer bytes is not worth a compaction.
const MIN_BYTES: u64 = 1 << 20;

/// A dead range is compacted only if it takes at least `1 / MIN_SHARE` of its database, because the compaction also
/// rewrites the live data in the same files. This limit doesn't apply while the disk is short of space.
const MIN_SHARE: u64 = 16;

/// Compacting this many bytes takes about as long as stepping over one dead key.
const BYTES_PER_SKIP: u64 = 8;

/// The RocksDB property with the sequence number of the oldest snapshot.
const OLDEST_SNAPSHOT_SEQUENCE: &str = "rocksdb.oldest-snapshot-sequence";

/// Runs the compactions that free disk space and speed scans up.
#[derive(Clone, Copy)]
pub struct Compactions<'a>(pub(super) &'a Databases);

impl Compactions<'_> {
    /// Frees disk space in the open databases that have changed. Compacts new dead ranges, small databases that consist mostly
    /// of deleted keys, and the databases of tenants that are over their quota. Blocks; [`Databases::end_rewrites`] cancels the
    /// compactions.
    pub(crate) fn reclaim_space(self) {
        let unfinished = self.0.work_queues().search(Work::Space, |slot, instance| {
            if let Err(error) = self.reclaim(instance) {
                // Logging is enough here: a failing disk also fails the next write, which stops the member.
                tracing::debug!(%error, "the space of dropped data was not reclaimed");
            }
            if instance.dead_keys().pending_ranges().retry.is_some() {
                // A database that is closed as idle would get no further attempt.
                slot.note_use();
            }
            if is_mostly_deleted(instance) {
                compact(instance.db());
            }
            let is_quota_watched = compact_if_over_quota(slot, instance);
            (is_quota_watched || instance.dead_keys().may_need_compaction()).then_some(())
        });
        unfinished.for_each(drop);
    }

    /// Compacts the collections and indexes whose scans have spent as much time on stepping over dead keys as a
    /// compaction would take. With this rule, scans and compactions together cost at most about twice as much as with
    /// the best possible schedule.
    ///
    /// Compacts nothing while the disk is short of space. Blocks; [`Databases::end_rewrites`] cancels the compactions.
    pub(crate) fn compact_dead_keys(self) {
        let min_skips = self.0.options.thresholds.compaction_skips;
        let slowed = std::mem::take(&mut *self.0.opener.slowed.lock());
        for id in slowed.into_iter().take_while(|_| self.0.space.room() == Room::Enough) {
            let slot = self.0.map().get(id);
            let Some(instance) = slot.ok().and_then(|slot| slot.instance()) else { continue };
            for (range, skips) in instance.dead_keys().skipped_ranges(min_skips) {
                let own_bytes = approximate_size(instance.db(), &range.start, &range.end).unwrap_or(0);
                // Estimate what the compaction would write: the memtables, the range, and the first level.
                let bytes = instance.memory() + instance.size_on_disk().min(own_bytes + FIRST_LEVEL_BYTES);
                if skips >= min_skips + bytes / BYTES_PER_SKIP && !self.0.is_stopping() {
                    compact_range(instance.db(), &range);
                    instance.dead_keys().note_compacted(&range);
                }
            }
        }
    }

    /// Rewrites the files of a collection and its indexes on this member, without the data that was deleted. Returns
    /// the number of freed bytes; `None` if the collection doesn't exist. Blocks.
    ///
    /// # Errors
    /// The database does not exist or is locked, or the disk fails.
    pub fn compact_collection(
        self,
        database: DatabaseId,
        collection: &str,
    ) -> Result<Option<u64>, StorageError> {
        let state = self.0.state(database)?;
        let Some(id) = state.collection(collection)?.map(|record| CollectionId(record.id)) else {
            return Ok(None);
        };
        let instance = state.instance.clone();
        let catalog = state.catalog().collection(id);
        // The state is a RocksDB snapshot, which would make the compactions keep what is deleted from now on.
        drop(state);
        let before = instance.size_on_disk();
        let entries = catalog.entry_prefixes();
        for prefix in
            entries.chain([Key::documents(id), Key::sequence(id, &[])]).take_while(|_| !self.0.is_stopping())
        {
            compact_range(instance.db(), &(prefix.clone()..Key::after_prefix(&prefix)));
        }
        Ok(Some(before.saturating_sub(instance.size_on_disk())))
    }

    /// Compacts the pending dead ranges of one database, unless they must wait for a snapshot to end, for room on the
    /// disk, or for the pause after a failure.
    fn reclaim(self, instance: &Arc<DatabaseInstance>) -> Result<(), StorageError> {
        let mut pending = instance.dead_keys().pending_ranges();
        // Later deletions are not taken while earlier ones wait for a snapshot. Otherwise a database that always has
        // some snapshot, and keeps trimming events, would wait forever.
        if pending.deleted_at.is_none() {
            let is_due = instance.take_deleted_ranges()
                || pending.retry.is_some_and(|retry| retry.due <= Instant::now())
                || (pending.has_small_ranges && self.0.space.room() != Room::Enough);
            pending.deleted_at = is_due.then(|| instance.db().latest_sequence_number());
        }
        let Some(deleted_at) = pending.deleted_at else { return Ok(()) };
        if has_snapshot_before(instance, deleted_at) {
            return Ok(());
        }
        let ranges = large_dead_ranges(instance)?;
        let is_short = !ranges.is_empty() && self.0.space.measure() != Room::Enough;
        // A compaction begins with a flush, and a flush that finds no space stops the member.
        if is_short && !self.0.has_room_for_flush() {
            return Ok(());
        }
        pending.deleted_at = None;
        pending.has_small_ranges = false;
        // Only newly dropped data ends the pause after a failure early.
        let dead_bytes: u64 = ranges.iter().map(|(_, bytes)| bytes).sum();
        if pending
            .retry
            .is_some_and(|retry| Instant::now() < retry.due && dead_bytes < retry.left_bytes + MIN_BYTES)
        {
            return Ok(());
        }
        let loan = if is_short { self.0.space.lend_reserve(instance.db().path()) } else { None };
        if is_short && loan.is_none() {
            pending.note_failure(dead_bytes);
            return Ok(());
        }
        let mut left_bytes = 0;
        for (range, first_bytes) in ranges.iter().take_while(|_| !self.0.is_stopping()) {
            // Measure again, because the compaction of an earlier range may have covered this one.
            let measure =
                || approximate_size(instance.db(), &range.start, &range.end).unwrap_or(*first_bytes);
            let bytes = measure();
            if bytes < MIN_BYTES {
                continue;
            }
            if !is_short && bytes < instance.size_on_disk() / MIN_SHARE {
                pending.has_small_ranges = true;
            } else if !try_compact_range(instance.db(), range) && measure() >= MIN_BYTES {
                left_bytes += bytes;
            }
        }
        match left_bytes {
            0 => pending.retry = None,
            _ => pending.note_failure(left_bytes),
        }
        Ok(())
    }
}

/// Whether a reader has a snapshot from before the RocksDB sequence number `sequence`. A compaction would copy all data
/// that such a snapshot can read, and so free nothing.
fn has_snapshot_before(instance: &DatabaseInstance, sequence: u64) -> bool {
    let oldest = || instance.db().property_int_value(OLDEST_SNAPSHOT_SEQUENCE).ok().flatten();
    // The instance's own snapshot includes every drop, but can be older than writes that change no data.
    instance.is_pinned() && oldest().is_some_and(|oldest| oldest < sequence)
}

/// A range of keys, and about how many bytes it takes.
type SizedRange = (Range<Vec<u8>>, u64);

/// Returns the dead ranges of at least `MIN_BYTES`, the largest first.
fn large_dead_ranges(instance: &Arc<DatabaseInstance>) -> Result<Vec<SizedRange>, StorageError> {
    let mut large = Vec::new();
    if instance.size_on_disk() < MIN_BYTES {
        return Ok(large);
    }
    let ranges = dead_ranges(&State::written(instance.clone()))?;
    for range in ranges {
        let bytes = approximate_size(instance.db(), &range.start, &range.end)
            .map_err(|error| StorageError::io("measure dropped data", error))?;
        if bytes >= MIN_BYTES {
            large.push((range, bytes));
        }
    }
    large.sort_by_key(|(_, bytes)| Reverse(*bytes));
    Ok(large)
}

/// Whether a database smaller than RocksDB's first level has had at least as many keys deleted as it has left. A result
/// of true resets the count of deletions, so the caller must then compact the database.
fn is_mostly_deleted(instance: &DatabaseInstance) -> bool {
    instance.dead_keys().take_deletions(|| {
        let is_small = (MIN_BYTES..FIRST_LEVEL_BYTES).contains(&instance.size_on_disk());
        let live_keys =
            is_small.then(|| instance.db().property_int_value(properties::ESTIMATE_NUM_KEYS).ok()?);
        live_keys.flatten().unwrap_or(u64::MAX)
    })
}

/// Returns the ranges of keys that belong to no existing collection or index, and to no retained event.
fn dead_ranges(state: &State) -> Result<Vec<Range<Vec<u8>>>, StorageError> {
    let collections: BTreeSet<u32> = state.collections()?.iter().map(|record| record.id).collect();
    let indexes = state
        .catalog()
        .iter()
        .flat_map(|(_, collection)| &collection.indexes)
        .map(|index| index.id.0)
        .collect();
    let search_indexes = state
        .catalog()
        .iter()
        .flat_map(|(_, collection)| &collection.search_indexes)
        .map(|index| index.id.0)
        .collect();
    let mut ranges = Vec::new();
    // The events of inserts share their documents with the collection. So the documents of a sharing collection stay
    // live even after a drop, except for the ranges that the events have released.
    let mut sharing = BTreeSet::new();
    for collection in shared::sharing_collections(state)? {
        ranges.extend(shared::released_ranges(state, collection)?);
        sharing.insert(collection.0);
    }
    for (kind, live) in [
        (Key::DOCUMENTS, &(&collections | &sharing)),
        (Key::ORIGINALS, &sharing),
        (Key::ENTRIES, &indexes),
        (Key::SEARCH_ENTRIES, &search_indexes),
        (Key::SEQUENCES, &collections),
    ] {
        // The keys of each kind are sorted by id, so the gaps between the live ids are the dead ranges.
        let key = |id: u32| [kind, &id.to_be_bytes()].concat();
        let mut from = 0;
        for &id in live.iter().chain(&[u32::MAX]) {
            ranges.extend((from < id).then(|| key(from)..key(id)));
            from = id.saturating_add(1);
        }
    }
    let trimmed = EventLog::of(state)?.trimmed()?;
    ranges.extend(trimmed.map(|trimmed| Key::events(0, 0)..Key::events(trimmed.log_index + 1, 0)));
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use bson::{Binary, doc, spec::BinarySubtype};
    use coffer_keyring::DatabaseId;
    use coffer_proto::internal::v1::{DropCollection, command::Action};
    use rand::RngExt;

    use crate::{
        FindQuery,
        testing::{
            TestNode,
            commands::{create_database, insert},
        },
    };

    #[test]
    fn a_dropped_collection_frees_its_space_also_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let mut node = TestNode::open(dir.path(), 1);
        node.append(openraft::EntryPayload::Blank);
        let db = node.run(create_database("shop")).database_id;
        for (id, name) in (0..60).zip(["a", "b", "c"].into_iter().cycle()) {
            let mut bytes = vec![0_u8; 100_000];
            random.fill(&mut bytes[..]);
            node.run(insert(
                db,
                name,
                &[doc! {"_id": id, "noise": Binary { subtype: BinarySubtype::Generic, bytes }}],
            ));
        }
        // Trim the events, which would keep the documents of a dropped collection alive. Only the one document that is
        // inserted into `a` afterwards keeps its event.
        for trim in node.due_trims(i64::MAX) {
            node.run(Action::TrimEvents(trim));
        }
        node.run(insert(db, "a", &[doc! {"_id": -1, "pad": "x".repeat(40_000)}]));
        node.engine.databases().checkpoint().unwrap();
        node.engine.databases().compactions().reclaim_space();
        let size =
            |node: &TestNode| node.engine.databases().state(DatabaseId(db)).unwrap().instance.size_on_disk();
        for (name, restarts) in [("a", false), ("c", true)] {
            node.run(Action::DropCollection(DropCollection { database_id: db, name: name.into() }));
            if restarts {
                node.commit();
                node.engine.databases().checkpoint().unwrap();
                node.crash();
                node = TestNode::open(dir.path(), 1);
            }
            let before = size(&node);
            node.engine.databases().compactions().reclaim_space();
            assert!(size(&node) + 1_900_000 < before, "{} of {before} bytes are left", size(&node));
        }
        let kept =
            FindQuery { filter: doc! {"noise": {"$exists": true}}, ..FindQuery::new(DatabaseId(db), "b") };
        assert_eq!(node.engine.queries().count(kept).unwrap().0, 20);
    }
}
