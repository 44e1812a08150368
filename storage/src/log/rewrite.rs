//! Replaces the log's segments by copies under the current raft key, without purged and truncated entries.
//!
//! Afterwards the older raft keys can be destroyed. This is how the raft key is rotated, and how the entries of dropped
//! databases are shredded.

use coffer_proto::internal::v1::{LogRecord, MovedRun, MovedRuns, StoredEntry, log_record::Change};

use super::{LogStore, directory::Phase, known_log::Work, reader::entries_of, stored::PinnedRun};
use crate::{encrypted_fs::SegmentWriter, error::StorageError};

/// The copy of a segment is synced after about this many bytes, so that syncs of new entries do not wait behind one
/// large sync.
const SYNC_BYTES: u64 = 4 << 20;

impl LogStore {
    /// The number that the next new segment will get. Called after a key rotation, it is higher than the number of
    /// every segment that may use an older key, and so serves as the `end` for `rewrite_before`.
    pub(crate) fn next_segment(&self) -> u64 {
        self.inner.files.dir.next_number()
    }

    /// Copies the remaining entries of all segments with numbers below `end` to new segments, and deletes the old
    /// files. Blocks the caller, while appends to the log continue.
    ///
    /// Returns true when no such segment is left, and false if `is_stopping` returned true before that.
    ///
    /// # Errors
    /// The disk fails, or a segment is corrupted. The log is then marked as failed.
    pub(crate) fn rewrite_before(
        &self,
        end: u64,
        is_stopping: impl Fn() -> bool,
    ) -> Result<bool, StorageError> {
        let result = (|| {
            // The newest segment may use an old key too, and can be replaced only after it is closed.
            self.inner.state().push(Work::RollBefore(end));
            self.sync_records()?;
            while let Some(runs) = self.oldest_before(end) {
                if !self.copy_segment(&runs, &is_stopping)? {
                    return Ok(false);
                }
            }
            // A purge may have emptied a segment in the meantime, so that the loop skipped it. Such a segment is listed
            // for deletion only once the record of the purge is synced.
            self.sync_records()?;
            self.inner.remove_unused().map(|()| true)
        })();
        result.inspect_err(|error| drop(self.inner.fail(error)))
    }

    /// Finds the first segment, in the order of the log, that has a number below `end` and still contains entries.
    /// Returns the runs of that segment, or `None` if there is no such segment.
    fn oldest_before(&self, end: u64) -> Option<Vec<PinnedRun>> {
        let stored = self.inner.files.stored();
        let number = stored.pin_all().map(|run| run.number).find(|number| *number < end)?;
        Some(stored.pin_all().filter(|run| run.number == number).collect())
    }

    /// Copies `runs`, which all belong to one segment, to a new segment, and durably records their new locations. The
    /// old segment is then unused. Returns false, after deleting the partial copy, if `is_stopping` returned true.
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
        // The copy and its name must be durable before a record refers to it. After a crash before that record,
        // recovery deletes the copy as unused.
        writer.sync()?;
        dir.sync()?;
        self.inner.state().push(Work::Adopt(moved, segment));
        self.sync_records().map(|()| true)
    }

    /// The index before which all drops of databases are shredded: no remaining key can decrypt a log file that ever
    /// contained their data. 0 if no drop has been shredded.
    pub fn shredded_end(&self) -> u64 {
        self.inner.state().shredded_end
    }

    /// Records that all drops up to and including the entry `index` are shredded. Blocks until the record is on stable
    /// storage, and only then raises `shredded_end`, so that a crash cannot take back what was reported.
    ///
    /// # Errors
    /// The log has failed earlier, or the disk fails now.
    pub(crate) fn write_shredded(&self, index: u64) -> Result<(), StorageError> {
        self.inner.writable()?.record(Change::ShreddedEnd(index + 1));
        self.sync_records()?;
        let mut state = self.inner.state();
        state.shredded_end = state.shredded_end.max(index + 1);
        Ok(())
    }
}
