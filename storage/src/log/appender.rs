//! Writes records to the newest segment, and starts the next one.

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

/// The files of a log, and what they contain.
pub(super) struct LogFiles {
    pub(super) dir: LogDirectory,
    /// Never held during a call to the disk.
    stored: Mutex<StoredLog>,
}

impl LogFiles {
    pub(super) fn new(dir: LogDirectory, stored: StoredLog) -> Arc<Self> {
        Arc::new(Self { dir, stored: Mutex::new(stored) })
    }

    pub(super) fn stored(&self) -> MutexGuard<'_, StoredLog> {
        self.stored.lock()
    }
}

/// The one writer of a log. It must not be used after an error.
pub(super) struct Appender {
    files: Arc<LogFiles>,
    number: u64,
    writer: SegmentWriter,
    /// Where the segment's records after its state begin.
    begin: u64,
    /// The offset of the run that the next entry can continue, and the index that it must have.
    run: Option<(u64, u64)>,
}

impl Appender {
    /// Continues the segment `number`.
    pub(super) fn resume(files: Arc<LogFiles>, number: u64, writer: SegmentWriter) -> Self {
        Self { files, number, writer, begin: 0, run: None }
    }

    /// Starts a segment. An open one starts with the state, and is the log's newest once that is durable.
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

    /// The number of its segment.
    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(super) fn is_full(&self) -> bool {
        self.writer.position() - self.begin >= self.files.dir.segment_bytes
    }

    /// Appends a record, and applies it to the stored state.
    pub(super) fn append(&mut self, mut change: Change) -> Result<(), StorageError> {
        match &mut change {
            Change::Entry(entry) => self.place(entry)?,
            // The next entry may follow removed ones in the file, or have no run any more.
            Change::Truncated(_) | Change::Purged(_) | Change::Reset(_) => self.run = None,
            _ => {}
        }
        let record = LogRecord { change: Some(change) };
        self.writer.append(&record)?;
        record.change.into_iter().for_each(|change| self.files.stored().apply(self.number, change));
        Ok(())
    }

    fn place(&mut self, stored: &mut StoredEntry) -> Result<(), StorageError> {
        let index = stored.entry.as_ref().and_then(|entry| entry.log_id).map_or(0, |id| id.index);
        let offset = match self.run {
            Some((offset, next))
                if next == index && self.writer.position() - offset < self.files.dir.run_bytes() =>
            {
                offset
            }
            _ => {
                stored.run_offset = self.writer.begin_frame()?;
                stored.run_offset
            }
        };
        self.run = Some((offset, index + 1));
        Ok(())
    }

    /// Passes all records to the operating system.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        Ok(self.writer.write()?)
    }

    /// Makes all records durable.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        Ok(self.writer.sync()?)
    }

    /// Continues in a new segment, under the current key.
    pub(super) fn roll(&mut self) -> Result<(), StorageError> {
        self.sync()?;
        let closed = self.number;
        *self = Self::begin(self.files.clone(), Phase::Open)?;
        let dir = &self.files.dir;
        dir.close(closed)?;
        dir.sync()?;
        // Opened again, so that errors name the file as it is called now.
        self.adopt(closed, dir.open_closed(closed)?);
        Ok(())
    }

    /// Adds a complete segment to the log's files.
    pub(super) fn adopt(&self, number: u64, segment: Arc<Segment>) {
        self.files.stored().segments.insert(number, segment);
    }
}
