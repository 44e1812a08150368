//! Writes a complete log into a directory. Used to turn encryption on or off, and to migrate a log of the first format
//! (RocksDB) to segments.

use coffer_proto::internal::v1::{LogEntry, LogState, StoredEntry, log_record::Change};
use prost::Message;

use super::{
    LogStore,
    appender::{Appender, LogFiles},
    directory::{LogDirectory, Phase},
    reader::entries_of,
    stored::StoredLog,
};
use crate::error::StorageError;

/// Writes a new log with `state` and the consecutive `entries` into `dir`, which must contain no segments.
///
/// The entries go into closed segments, and are read back and compared by checksum. The open segment, without which
/// recovery finds no log, is created last. So a crash never leaves a partial copy that looks like a log.
///
/// # Errors
/// `entries` yields an error, the disk fails, or the entries that were read back differ from the written ones.
pub(crate) fn write_log(
    dir: LogDirectory,
    state: LogState,
    entries: impl Iterator<Item = Result<LogEntry, StorageError>>,
) -> Result<(), StorageError> {
    dir.create_itself()?;
    // Start without entries. Appending them below rebuilds the last log id, the total size and the runs.
    let state = LogState { last: state.purged, total: 0, runs: Vec::new(), ..state };
    let files = LogFiles::new(dir, StoredLog { state, ..StoredLog::default() });
    let mut appender = Appender::begin(files.clone(), Phase::Closed)?;
    let mut written = crc32fast::Hasher::new();
    for entry in entries {
        if appender.is_full() {
            appender.sync()?;
            appender = Appender::begin(files.clone(), Phase::Closed)?;
        }
        let entry = entry?;
        written.update(&entry.encode_to_vec());
        appender.append(Change::Entry(StoredEntry { entry: Some(entry), run_offset: 0 }))?;
    }
    appender.sync()?;
    let runs: Vec<_> = files.stored().pin_all().collect();
    let mut read = crc32fast::Hasher::new();
    for entry in runs.iter().flat_map(entries_of) {
        read.update(&entry?.encode_to_vec());
    }
    if read.finalize() != written.finalize() {
        return Err(StorageError::copy_differs(super::recovery::INSTANCE));
    }
    files.dir.sync()?;
    Appender::begin(files, Phase::Open).map(drop)
}

impl LogStore {
    /// Copies the log to `dir`, encrypted with the keys of `dir` if it has any. Nothing else may change the log
    /// meanwhile.
    ///
    /// The checkpoint record of the database generation `from` becomes that of the generation `to`, and other
    /// checkpoint records are left out. `proceed` is called for each entry, and cancels the copy by returning an error.
    ///
    /// # Errors
    /// `proceed` returns an error, a segment is corrupted, or the disk fails.
    pub(crate) fn copy_to(
        &self,
        dir: LogDirectory,
        (from, to): (u64, u64),
        proceed: impl Fn() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.sync_records()?;
        let (mut state, runs) = {
            let stored = self.inner.files.stored();
            (stored.state.clone(), stored.pin_all().collect::<Vec<_>>())
        };
        state.checkpoints.retain(|checkpoint| checkpoint.generation == from);
        state.checkpoints.iter_mut().for_each(|checkpoint| checkpoint.generation = to);
        write_log(dir, state, runs.iter().flat_map(entries_of).map(|entry| proceed().and(entry)))
    }
}
