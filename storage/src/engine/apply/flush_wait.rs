//! Keeps the write buffers within the memory budget while a member catches up.
//!
//! The leader paces new writes by its own flushes. But a member that is behind gets entries as fast as its log can read or store them,
//! and applying an entry is quicker than flushing it. RocksDB would let each database collect five memtables before it stalls a write.

use std::{thread, time::Duration};

use rocksdb::properties::NUM_RUNNING_FLUSHES;

use super::Applier;
use crate::{blocking::blocking, instance::opener::DATABASE_MEMTABLE_BYTES};

/// The time between two looks at the write buffers.
const POLL: Duration = Duration::from_millis(10);

impl Applier {
    /// Blocks while the write buffers are overfull and a flush is running. Call this before entries for which no client waits.
    ///
    /// Without a running flush nothing would free memory, so a full disk, or a cursor that keeps old memtables, causes no wait.
    #[expect(
        clippy::disallowed_methods,
        reason = "a poll loop, because RocksDB can only wait for a flush that it starts"
    )]
    pub(crate) fn wait_for_flushes(&self) {
        // The smallest write buffers hold one memtable. The next memtable may fill halfway while the first is flushed.
        let limit = self.databases.options().write_buffer_bytes.saturating_add(DATABASE_MEMTABLE_BYTES / 2);
        let is_overfull = || self.databases.opener().write_buffer_usage() > limit;
        let is_flushing = || {
            self.databases.open_instances().iter().any(|instance| {
                matches!(instance.db().property_int_value(NUM_RUNNING_FLUSHES), Ok(Some(1..)))
            })
        };
        if is_overfull() {
            blocking(|| {
                while is_overfull() && is_flushing() {
                    thread::sleep(POLL);
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use coffer_keyring::DatabaseId;
    use coffer_testkit::chaos::ChaosDisk;

    use super::*;
    use crate::{
        StorageOptions,
        testing::{TestNode, commands::create_database, keyring},
    };

    #[test]
    fn overfull_write_buffers_are_flushed_before_more_is_applied() {
        let dir = tempfile::tempdir().unwrap();
        let disk = ChaosDisk::with_journal(&dir.path().join("journal")).unwrap();
        let small = StorageOptions::small(dir.path().join("member-1"));
        let options = StorageOptions { disk: Arc::new(disk.clone()), write_buffer_bytes: 0, ..small };
        let mut node = TestNode::try_open_with(options, keyring(dir.path(), 1)).unwrap();
        let id = DatabaseId(node.run(create_database("shop")).database_id);
        let databases = node.engine.databases();
        let instance = databases.instance(id).unwrap();
        let is_overfull = || databases.opener().write_buffer_usage() > 2 * DATABASE_MEMTABLE_BYTES;

        // Two full memtables and the start of a third, of which the first is slow to flush.
        disk.set_faults(|faults| faults.slow_sync = Duration::from_millis(500));
        let value = vec![0; 1 << 20];
        (0..140).for_each(|key| instance.db().put([b'z', key], &value).unwrap());
        while is_overfull() && instance.db().property_int_value(NUM_RUNNING_FLUSHES).unwrap() == Some(0) {
            thread::yield_now();
        }
        node.engine.applier().wait_for_flushes();
        assert!(!is_overfull());
    }
}
