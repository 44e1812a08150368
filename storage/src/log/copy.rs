//! Writes a whole log into a directory: for a change of encryption, and for a log of the first format.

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

/// Writes `state` and `entries` into `dir`, which has no segments. The segment that makes them a log is created last, after
/// they were read back.
pub(crate) fn write_log(
    dir: LogDirectory,
    state: LogState,
    entries: impl Iterator<Item = Result<LogEntry, StorageError>>,
) -> Result<(), StorageError> {
    dir.create_itself()?;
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
    /// Copies the log to `dir`, with the checkpoint of the generation `from` as that of `to`. Nothing else may use the log.
    /// `go_on` is asked before each entry.
    ///
    /// # Errors
    /// The disk fails, or that of `go_on`.
    pub(crate) fn copy_to(
        &self,
        dir: LogDirectory,
        (from, to): (u64, u64),
        go_on: impl Fn() -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.sync_records()?;
        let (mut state, runs) = {
            let stored = self.inner.files.stored();
            (stored.state.clone(), stored.pin_all().collect::<Vec<_>>())
        };
        state.checkpoints.retain(|checkpoint| checkpoint.generation == from);
        state.checkpoints.iter_mut().for_each(|checkpoint| checkpoint.generation = to);
        write_log(dir, state, runs.iter().flat_map(entries_of).map(|entry| go_on().and(entry)))
    }
}
