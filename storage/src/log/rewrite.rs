//! Replaces the log's segments by copies under the current key, without purged and truncated entries.

use coffer_proto::internal::v1::{LogRecord, MovedRun, MovedRuns, StoredEntry, log_record::Change};

use super::{LogStore, directory::Phase, known_log::Work, reader::entries_of, stored::PinnedRun};
use crate::{encrypted_fs::SegmentWriter, error::StorageError};

/// A copy is synced in steps of this size, so that syncs of new entries don't wait behind a large one.
const SYNC_BYTES: u64 = 4 << 20;

impl LogStore {
    /// A number above those of all segments that may use a key from before this call.
    pub(crate) fn next_segment(&self) -> u64 {
        self.inner.files.dir.next_number()
    }

    /// Replaces the segments before the number `end`. Returns false if `is_stopping` became true first. Blocks; appends
    /// continue.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn rewrite_before(
        &self,
        end: u64,
        is_stopping: impl Fn() -> bool,
    ) -> Result<bool, StorageError> {
        let result = (|| {
            self.inner.state().push(Work::RollBefore(end));
            self.sync_records()?;
            while let Some(runs) = self.oldest_before(end) {
                if !self.copy_segment(&runs, &is_stopping)? {
                    return Ok(false);
                }
            }
            // The last entries of a segment may have been purged meanwhile, by a record that is not durable yet.
            self.sync_records()?;
            self.inner.remove_unused().map(|()| true)
        })();
        result.inspect_err(|error| drop(self.inner.fail(error)))
    }

    /// The entries of the first segment before the number `end` that has some.
    fn oldest_before(&self, end: u64) -> Option<Vec<PinnedRun>> {
        let stored = self.inner.files.stored();
        let number = stored.pin_all().map(|run| run.number).find(|number| *number < end)?;
        Some(stored.pin_all().filter(|run| run.number == number).collect())
    }

    fn copy_segment(&self, runs: &[PinnedRun], is_stopping: impl Fn() -> bool) -> Result<bool, StorageError> {
        let dir = &self.inner.files.dir;
        let (number, segment) = dir.create(Phase::Closed)?;
        let mut writer = SegmentWriter::new(segment.clone())?;
        let mut moved = MovedRuns { to_segment: number, ..MovedRuns::default() };
        let mut synced = 0;
        for run in runs {
            if is_stopping() {
                return dir.remove(number, Phase::Closed).map(|()| false);
            }
            moved.from_segment = run.number;
            moved.runs.push(MovedRun { from_offset: run.offset, to_offset: writer.begin_frame()? });
            for entry in entries_of(run) {
                let entry = StoredEntry { entry: Some(entry?), run_offset: 0 };
                writer.append(&LogRecord { change: Some(Change::Entry(entry)) })?;
            }
            if writer.position() - synced >= SYNC_BYTES {
                writer.sync()?;
                synced = writer.position();
            }
        }
        writer.sync()?;
        dir.sync()?;
        self.inner.state().push(Work::Adopt(moved, segment));
        self.sync_records().map(|()| true)
    }

    /// One more than the index up to which drops of databases are shredded.
    pub fn shredded_end(&self) -> u64 {
        self.inner.state().shredded_end
    }

    /// Records that drops up to `index` are shredded. Blocks until that is on stable storage.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn write_shredded(&self, index: u64) -> Result<(), StorageError> {
        self.inner.writable()?.record(Change::ShreddedEnd(index + 1));
        self.sync_records()?;
        let mut state = self.inner.state();
        state.shredded_end = state.shredded_end.max(index + 1);
        Ok(())
    }
}
