//! Appends records to the log's newest segment, and starts a new segment when asked to.

use std::sync::Arc;

use coffer_proto::internal::v1::{LogRecord, StoredEntry, log_record::Change};
use parking_lot::{Mutex, MutexGuard};

use super::{
    directory::{LogDirectory, Phase},
    stored::StoredLog,
};
use crate::{
    encrypted_fs::{Segment, SegmentWriter},
    error::StorageError,
};

/// The directory of a log, and an in-memory description of what its segments contain.
pub(super) struct LogFiles {
    pub(super) dir: LogDirectory,
    /// What the segments contain. The lock is never held during disk I/O, so readers do not wait for a slow disk here.
    stored: Mutex<StoredLog>,
}

impl LogFiles {
    pub(super) fn new(dir: LogDirectory, stored: StoredLog) -> Arc<Self> {
        Arc::new(Self { dir, stored: Mutex::new(stored) })
    }

    /// Locks the description of the segments. Release the guard before any disk I/O.
    pub(super) fn stored(&self) -> MutexGuard<'_, StoredLog> {
        self.stored.lock()
    }
}

/// The only writer of a log's newest segment. It must not be used after an error, because the state of the file is then
/// unknown.
pub(super) struct Appender {
    files: Arc<LogFiles>,
    /// The number of the segment that is being written.
    number: u64,
    writer: SegmentWriter,
    /// The offset from which the segment's size counts: after the initial state record of a new segment, and 0 for a
    /// segment that was resumed after a restart.
    begin: u64,
    /// The current run of entries: the offset at which it starts, and the index that the next entry must have to
    /// continue it. `None` if the next entry must start a new run.
    run: Option<(u64, u64)>,
}

impl Appender {
    /// Continues writing the existing segment `number` after a restart. `writer` is positioned after its last complete
    /// record.
    pub(super) fn resume(files: Arc<LogFiles>, number: u64, writer: SegmentWriter) -> Self {
        Self { files, number, writer, begin: 0, run: None }
    }

    /// Creates the next segment, and returns an appender for it.
    ///
    /// With `Phase::Open`, the segment starts with a record of the log's whole state, and is synced together with its
    /// name. From then on, recovery treats it as the newest segment. With `Phase::Closed`, the segment starts empty and
    /// is meant only for the entries of a copied log.
    pub(super) fn begin(files: Arc<LogFiles>, phase: Phase) -> Result<Self, StorageError> {
        let (number, segment) = files.dir.create(phase)?;
        let mut writer = SegmentWriter::new(segment.clone())?;
        if phase == Phase::Open {
            let state = files.stored().state.clone();
            writer.append(&LogRecord { change: Some(Change::State(state)) })?;
            writer.sync()?;
            files.dir.sync()?;
        }
        files.stored().segments.insert(number, segment);
        Ok(Self { files, number, begin: writer.position(), writer, run: None })
    }

    /// The number of the segment that is being written.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Whether the segment has reached the size at which a new one should be started.
    pub(super) fn is_full(&self) -> bool {
        self.writer.position() - self.begin >= self.files.dir.segment_bytes
    }

    /// Appends a record to the segment, and applies it to the `StoredLog`. The record may stay in a buffer until
    /// `write` or `sync` is called.
    pub(super) fn append(&mut self, mut change: Change) -> Result<(), StorageError> {
        match &mut change {
            Change::Entry(entry) => self.assign_run(entry)?,
            // The next entry must start a new run. Otherwise a read of the old run could return a truncated entry with
            // the same index, or the entry would continue a run that was just removed from the state.
            Change::Truncated(_) | Change::Purged(_) | Change::Reset(_) => self.run = None,
            _ => {}
        }
        let record = LogRecord { change: Some(change) };
        self.writer.append(&record)?;
        record.change.into_iter().for_each(|change| self.files.stored().apply(self.number, change));
        Ok(())
    }

    /// Adds the next entry to the current run if its index follows and the run has room. Otherwise starts a run in a
    /// new frame, and stores the frame's offset in `stored.run_offset`.
    fn assign_run(&mut self, stored: &mut StoredEntry) -> Result<(), StorageError> {
        let index = stored.entry.as_ref().and_then(|entry| entry.log_id).map_or(0, |id| id.index);
        let offset = match self.run {
            Some((offset, next))
                if next == index && self.writer.position() - offset < self.files.dir.run_bytes() =>
            {
                offset
            }
            _ => {
                stored.run_offset = self.writer.begin_frame()?;
                assert!(stored.run_offset != 0, "no run starts at offset 0, which marks a continued run");
                stored.run_offset
            }
        };
        self.run = Some((offset, index + 1));
        Ok(())
    }

    /// Passes all buffered records to the operating system, without syncing them.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        Ok(self.writer.write()?)
    }

    /// Writes and syncs all appended records.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        Ok(self.writer.sync()?)
    }

    /// Closes the current segment, and continues in a new one, which is encrypted under the current raft key.
    ///
    /// The old segment gets the name of a complete one only after the new segment is durable. So there is an open
    /// segment at every moment, and recovery can treat the absence of one as data loss.
    pub(super) fn roll(&mut self) -> Result<(), StorageError> {
        self.sync()?;
        let closed = self.number;
        *self = Self::begin(self.files.clone(), Phase::Open)?;
        let dir = &self.files.dir;
        dir.close(closed)?;
        dir.sync()?;
        // Reopen the old segment, so that error messages show its new file name.
        self.adopt(closed, dir.open_closed(closed)?);
        Ok(())
    }

    /// Registers a complete segment under `number`, so that reads can find it.
    pub(super) fn adopt(&self, number: u64, segment: Arc<Segment>) {
        self.files.stored().segments.insert(number, segment);
    }
}
