//! Opens the segments of a log after a shutdown or a crash. Only the newest one is read.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use coffer_proto::internal::v1::{LogRecord, LogState, log_record::Change};
use prost::Message;

use super::{
    appender::{Appender, LogFiles},
    directory::{LogDirectory, Phase},
    stored::StoredLog,
};
use crate::{
    encrypted_fs::{SegmentReader, SegmentWriter},
    error::StorageError,
    raft_types::wire::{self, WireError},
};

/// The name of the log in messages.
pub(crate) const INSTANCE: &str = "raft";

/// Opens the log in `dir`; with `may_create`, an empty one if there is none.
pub(super) fn open(dir: LogDirectory, may_create: bool) -> Result<(Arc<LogFiles>, Appender), StorageError> {
    let found = dir.segments()?;
    // The creation of the last one may have been interrupted. The one before it is then still open.
    let open = found.iter().rev().filter(|(_, phase)| *phase == Phase::Open);
    let newest = open.map(|(number, _)| replay(&dir, *number)).find_map(Result::transpose).transpose()?;
    let Some(Replayed { number: newest, mut stored, reader }) = newest else {
        if !may_create {
            return Err(missing());
        }
        dir.create_itself()?;
        found.into_iter().try_for_each(|(number, phase)| dir.remove(number, phase))?;
        let state = LogState { format: wire::FORMAT, ..LogState::default() };
        let files = LogFiles::new(dir, StoredLog { state, ..StoredLog::default() });
        return Ok((files.clone(), Appender::begin(files, Phase::Open)?));
    };
    let used = stored.in_use();
    if let Some(lost) = used.iter().find(|used| found.iter().all(|(number, _)| number != *used)) {
        return Err(dir.missing(*lost));
    }
    // What was read must be durable, with its name, before the files that it replaces are deleted.
    let writer = SegmentWriter::resume(reader)?;
    dir.sync()?;
    let others: Vec<_> = found.into_iter().filter(|(number, _)| *number != newest).collect();
    for (number, phase) in &others {
        if !used.contains(number) {
            dir.remove(*number, *phase)?;
            continue;
        }
        if *phase == Phase::Open {
            dir.close(*number)?;
        }
        stored.segments.insert(*number, dir.open_closed(*number)?);
    }
    if !others.is_empty() {
        dir.sync()?;
    }
    let files = LogFiles::new(dir, stored);
    Ok((files.clone(), Appender::resume(files, newest, writer)))
}

/// The newest segment, read to its end.
struct Replayed {
    number: u64,
    stored: StoredLog,
    reader: SegmentReader,
}

/// `None` if the segment's state was never synced.
fn replay(dir: &LogDirectory, number: u64) -> Result<Option<Replayed>, StorageError> {
    let Some(segment) = dir.open_newest(number)? else { return Ok(None) };
    let mut reader = SegmentReader::new(segment.clone());
    let Some(first) = reader.next_or_end()? else { return Ok(None) };
    let Change::State(state) = decode(first)? else {
        return Err(unreadable(WireError::Missing { what: "the newest segment", field: "its state" }));
    };
    wire::check_format("log", state.format).map_err(unreadable)?;
    let mut stored = StoredLog { state, segments: BTreeMap::from([(number, segment)]) };
    while let Some(record) = reader.next_or_end()? {
        stored.apply(number, decode(record)?);
    }
    Ok(Some(Replayed { number, stored, reader }))
}

/// Decodes a record of a segment.
pub(super) fn decode(bytes: Bytes) -> Result<Change, StorageError> {
    const WHAT: &str = "log record";
    let record = LogRecord::decode(bytes).map_err(|source| WireError::Decode { what: WHAT, source });
    let missing = WireError::Missing { what: WHAT, field: "a change that this version of cofferd knows" };
    record.and_then(|record| record.change.ok_or(missing)).map_err(unreadable)
}

pub(super) fn missing() -> StorageError {
    StorageError::RolledBack { what: format!("{INSTANCE} is missing") }
}

pub(crate) fn unreadable(source: WireError) -> StorageError {
    StorageError::Record { instance: INSTANCE.to_owned(), source }
}
