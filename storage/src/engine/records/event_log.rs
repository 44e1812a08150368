//! The stored events of one database.
//!
//! Invariant: every write that records also notes its index, so one that hasn't is recognized by the gap: also if an
//! older version has applied it. In the admin database only drops of databases count as writes.

use coffer_document::Direction;
use coffer_proto::internal::v1::{EventLogRecord, Events, EventsRecord, LastChange, LostEvents};
use prost::Message;

use super::{ADMIN, Position, last_drop, shared};
use crate::{
    engine::state::{Changes, KeyScan, State},
    error::StorageError,
    instance::Key,
    raft_types::wire,
};

/// The size from which a record takes no further event: a reader decodes the whole one in which its position is.
const RECORD_BYTES: usize = 64 << 10;

/// The format of a record with [shared] documents, which programs without them must refuse.
const SHARING_FORMAT: u32 = 2;

/// The stored events of one database.
pub struct EventLog<'a> {
    state: &'a State,
    head: EventLogRecord,
    /// One more than the index of its last write.
    writes_end: u64,
}

/// The records of a log, each with its log index.
pub struct Records<'a> {
    state: &'a State,
    scan: KeyScan<'a>,
}

impl<'a> EventLog<'a> {
    /// That of a state without an overlay.
    ///
    /// # Errors
    /// The disk fails, as for all methods.
    pub fn of(state: &'a State) -> Result<Self, StorageError> {
        Self::with_writes(state, state.writes_end())
    }

    /// That of a state whose writes end before `writes_end`.
    pub fn with_writes(state: &'a State, writes_end: u64) -> Result<Self, StorageError> {
        let head = read(state, Key::EVENT_LOG, |head: &EventLogRecord| head.format)?.unwrap_or_default();
        let writes_end = match state.instance.id() {
            ADMIN => last_drop(state)?.map_or(0, |last| last.log_index + 1),
            _ => writes_end,
        };
        Ok(Self { state, head, writes_end })
    }

    /// Adds to `changes` what stores the events of the entry `index`.
    pub fn append(
        self,
        changes: &mut Changes,
        index: u64,
        wall_ms: i64,
        mut events: Events,
    ) -> Result<(), StorageError> {
        shared::share(self.state, changes, (index, wall_ms), &mut events.events)?;
        let unrecorded = self.unrecorded(wall_ms);
        let last =
            events.events.last().map(|event| LastChange { log_index: index, number: event.number, wall_ms });
        let mut bytes = self.head.bytes;
        let mut rest = events.events.into_iter().peekable();
        while rest.peek().is_some() {
            let mut part = Vec::new();
            let mut size = 0;
            let offset = bytes;
            while let Some(mut event) = rest.next_if(|_| size < RECORD_BYTES) {
                size += event.encoded_len();
                if !event.record_key.is_empty() {
                    // It may yet have to be saved.
                    bytes += std::mem::take(&mut event.document).len() as u64;
                }
                part.push(event);
            }
            let key = Key::events(index, part.last().map_or(0, |event| event.number));
            let format = if bytes > offset { SHARING_FORMAT } else { wire::FORMAT };
            let events = Some(Events { events: part, transaction: events.transaction.clone() });
            let value = EventsRecord { format, wall_ms, offset, events }.encode_to_vec();
            bytes += value.len() as u64;
            changes.put(key, value);
        }
        let last = last.or(self.head.last);
        let head = EventLogRecord { format: wire::FORMAT, end: index + 1, bytes, unrecorded, last };
        changes.put(Key::EVENT_LOG, head.encode_to_vec());
        Ok(())
    }

    /// The last write that has recorded nothing. If no other has followed, it was not later than `wall_ms`.
    pub fn unrecorded(&self, wall_ms: i64) -> Option<LostEvents> {
        if self.writes_end <= self.head.end {
            return self.head.unrecorded;
        }
        Some(LostEvents { format: wire::FORMAT, log_index: self.writes_end - 1, wall_ms })
    }

    /// How far it was trimmed.
    pub fn trimmed(&self) -> Result<Option<LostEvents>, StorageError> {
        read(self.state, Key::TRIMMED, |trimmed: &LostEvents| trimmed.format)
    }

    /// What a reader must have seen to miss nothing if the database is dropped at `wall_ms`.
    pub fn last_change(&self, wall_ms: i64) -> LastChange {
        let last = self.head.last.unwrap_or_default();
        match self.unrecorded(wall_ms).filter(|lost| lost.log_index > last.log_index) {
            Some(lost) => LastChange { log_index: lost.log_index, number: u32::MAX, wall_ms: lost.wall_ms },
            None => last,
        }
    }

    /// Whether it has an event from `position` on.
    pub fn reaches(&self, position: Position) -> bool {
        self.head.last.is_some_and(|last| (last.log_index, last.number) >= (position.index, position.number))
    }

    /// The size of all records that were ever appended.
    pub fn end_offset(&self) -> u64 {
        self.head.bytes
    }

    /// The records with the events from `position` on.
    pub fn records(&self, position: Position) -> Records<'a> {
        let range = Key::events(position.index, position.number)..Key::after_prefix(Key::EVENTS);
        Records { state: self.state, scan: self.state.scan(range, Direction::Forward, true) }
    }

    /// Its first record.
    pub fn oldest(&self) -> Result<Option<(u64, EventsRecord)>, StorageError> {
        let start = Position::end_of(self.trimmed()?.map_or(0, |trimmed| trimmed.log_index));
        if self.reaches(start) { self.records(start).next().transpose() } else { Ok(None) }
    }

    /// The last entry whose first record `is_early`, as those before it are and the later ones are not.
    pub fn last_early(
        &self,
        is_early: impl Fn(&EventsRecord) -> bool,
    ) -> Result<Option<(u64, EventsRecord)>, StorageError> {
        let Some(mut early) = self.oldest()?.filter(|(_, record)| is_early(record)) else { return Ok(None) };
        let mut end = self.head.end;
        while early.0 + 1 < end {
            let middle = early.0.midpoint(end);
            match self.records(Position::of_event(middle, 0)).next().transpose()? {
                Some(found) if is_early(&found.1) => early = found,
                _ => end = middle,
            }
        }
        Ok(Some(early))
    }
}

impl Iterator for Records<'_> {
    type Item = Result<(u64, EventsRecord), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = self.scan.item().transpose()?.and_then(|(key, value)| {
            let format = |record: &EventsRecord| {
                if record.format == SHARING_FORMAT { wire::FORMAT } else { record.format }
            };
            let record = self.state.decode("events", value, format)?;
            Ok((Key::entry_of(key).unwrap_or(0), record))
        });
        if item.is_ok() {
            self.scan.advance();
        }
        Some(item)
    }
}

fn read<M: Message + Default>(
    state: &State,
    key: &[u8],
    format: impl Fn(&M) -> u32,
) -> Result<Option<M>, StorageError> {
    state.get(key)?.map(|bytes| state.decode("event log", &bytes, format)).transpose()
}
