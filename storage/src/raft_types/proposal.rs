//! The content of a client write in the Raft log, and its result.

use std::{fmt, sync::Arc};

use bytes::{Bytes, BytesMut};
use coffer_proto::internal::v1::{Command, CommandResult};
use prost::Message;

use super::Link;
use crate::write_stages::WriteTrace;

/// Room for the field `now_ms`, so that [dating](Proposal::dated_by_log) copies nothing.
const TIME_BYTES: usize = 11;

/// An encoded [`Command`]. The leader encodes it once, and the same bytes are sent and stored.
#[derive(Clone)]
pub struct Proposal {
    bytes: Bytes,
    /// On the leader that proposes it, until its log has the entry: it is neither sent nor stored.
    trace: Option<Arc<WriteTrace>>,
    /// Likewise: what it depends on.
    link: Option<Arc<Link>>,
    /// Likewise: whether the log gives it its time.
    needs_time: bool,
    /// Whether this proposal only stands for a command that is in the log: see [`Proposal::omitted`].
    is_omitted: bool,
}

impl Proposal {
    /// Encodes `command`.
    pub fn new(command: &Command) -> Self {
        let mut bytes = Vec::with_capacity(command.encoded_len() + TIME_BYTES);
        command.encode(&mut bytes).expect("a vector grows");
        Self::from_bytes(bytes.into())
    }

    /// Wraps the bytes of a log entry.
    pub fn from_bytes(bytes: Bytes) -> Self {
        Self { bytes, trace: None, link: None, needs_time: false, is_omitted: false }
    }

    /// Stands for the content of an entry that stays in the log, so that openraft can hold any number of entries.
    pub(crate) fn omitted() -> Self {
        Self { is_omitted: true, ..Self::from_bytes(Bytes::new()) }
    }

    /// The encoded command.
    ///
    /// # Panics
    /// If the command was omitted. Such an entry must never be stored, sent or applied.
    pub fn bytes(&self) -> &Bytes {
        assert!(!self.is_omitted, "an omitted command is read from the log before it is used");
        &self.bytes
    }

    /// The same, with measured latency.
    pub fn traced(self, trace: Arc<WriteTrace>) -> Self {
        Self { trace: Some(trace), ..self }
    }

    /// The same, as a part of a chain.
    pub(crate) fn linked(self, link: Link) -> Self {
        Self { link: Some(Arc::new(link)), ..self }
    }

    /// The same, whose `now_ms` will be the time at which the leader's log takes it. So times ascend in the log.
    pub fn dated_by_log(self) -> Self {
        Self { needs_time: true, ..self }
    }

    /// Sets its time, if it has asked for that.
    pub(crate) fn date(&mut self, now_ms: impl FnOnce() -> i64) {
        if std::mem::take(&mut self.needs_time) {
            let mut bytes = BytesMut::from(std::mem::take(&mut self.bytes));
            // Of a repeated field, protobuf takes the last.
            Command { now_ms: now_ms(), ..Command::default() }.encode(&mut bytes).expect("a buffer grows");
            self.bytes = bytes.freeze();
        }
    }

    /// Whether it may be the log's entry at `index`: see [`Link::admit`].
    pub(crate) fn admit(&mut self, index: u64) -> bool {
        self.link.take().is_none_or(|link| link.admit(index))
    }

    /// The latency measurement, if enabled.
    pub(crate) fn into_trace(self) -> Option<Arc<WriteTrace>> {
        self.trace
    }

    /// Decodes the command.
    ///
    /// # Errors
    /// The bytes are not a command.
    pub fn decode(&self) -> Result<Command, prost::DecodeError> {
        Command::decode(self.bytes().clone())
    }
}

/// The same command, without its trace.
impl PartialEq for Proposal {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Eq for Proposal {}

/// Only the size: commands contain documents, and openraft logs entries.
impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.bytes.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of a command; empty for entries without one.
#[derive(Clone, PartialEq, Default)]
pub struct Outcome(pub CommandResult);

impl Outcome {
    /// Whether the entry had no command. For a proposal: it followed one that Raft refused, and did nothing.
    pub fn is_blank(&self) -> bool {
        self.0.format == 0
    }
}

/// Only the index: results can contain `_id`s, and openraft logs responses.
impl fmt::Debug for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "outcome at {}", self.0.applied_index)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
