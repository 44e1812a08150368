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
        // One busy database needs a memtable that fills while another is flushed.
        let limit = self.databases.options().write_buffer_bytes.saturating_add(2 * DATABASE_MEMTABLE_BYTES);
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
