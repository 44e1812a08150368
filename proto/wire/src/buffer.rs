//! Splits the bytes received on a connection into messages.
//!
//! Invariants:
//! - The capacity is at most [`GROWTH`] times the received bytes, or [`READ_BYTES`], whatever length a client claims.
//! - A long message has its own allocation, which is freed with the last document of the message. Between messages, a
//!   connection holds at most one buffer of [`READ_BYTES`].

use std::fmt;

use bytes::BytesMut;

use crate::{
    MAX_BYTES_BEFORE_LOGIN, Message,
    error::{Code, ErrorKind, Refusal},
    header::{HEADER_BYTES, Header, decoded_size},
    responder::Responder,
};

/// Read buffer of an idle connection. Most commands are smaller.
const READ_BYTES: usize = 4096;
/// With less space than this, a new command is likely to need a second read.
const MIN_SPACE: usize = 512;
/// Growth factor for long messages. Growing copies about a third of the message in total.
const GROWTH: usize = 4;

/// An invalid message length. The connection can't continue, because the start of the next message is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// Shorter than a header.
    #[error("invalid message length {0}: the minimum is {min}", min = HEADER_BYTES)]
    TooShort(i32),
    /// Longer than the limit.
    #[error(
        "the message has {length} bytes, but at most {limit} are allowed (before login: {before_login})",
        before_login = MAX_BYTES_BEFORE_LOGIN
    )]
    TooLong {
        /// As claimed by the message.
        length: usize,
        /// As set by the caller.
        limit: usize,
    },
}

impl FrameError {
    /// How the caller handles it.
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::Close(Code::INVALID_LENGTH)
    }
}

/// Received bytes that have not been returned as messages yet.
#[derive(Default)]
pub struct MessageBuffer {
    bytes: BytesMut,
}

impl MessageBuffer {
    /// Removes and returns the next message, or returns `None` if it is incomplete.
    ///
    /// `limit` is the maximum size of the message in bytes, including the header.
    ///
    /// # Errors
    /// [`FrameError`], as soon as the length has been received.
    pub fn take(&mut self, limit: usize) -> Result<Option<Message>, Refusal> {
        let Some(claimed) = self.claimed_length() else { return Ok(None) };
        let length = usize::try_from(claimed).unwrap_or(0);
        if length < HEADER_BYTES {
            return Err(self.refuse(FrameError::TooShort(claimed)));
        }
        if length > limit {
            return Err(self.refuse(FrameError::TooLong { length, limit }));
        }
        let Some(header) = Header::read(&self.bytes).filter(|_| self.bytes.len() >= length) else {
            return Ok(None);
        };
        let body = self.bytes.split_to(length).freeze().split_off(HEADER_BYTES);
        Ok(Some(Message { header, body }))
    }

    /// The number of bytes missing from the next message, or from its header if the length is still unknown.
    pub fn missing(&self) -> usize {
        let length = self.claimed_length().and_then(|length| usize::try_from(length).ok());
        length.unwrap_or(0).max(HEADER_BYTES).saturating_sub(self.bytes.len())
    }

    /// The size that the next message claims, or that of its decompressed form if that is larger.
    pub fn claimed_size(&self) -> usize {
        let decoded =
            Header::read(&self.bytes).and_then(|header| decoded_size(&header, &self.bytes[HEADER_BYTES..]));
        (self.bytes.len() + self.missing()).max(decoded.unwrap_or(0))
    }

    /// Whether no part of a message has been received.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the buffer with space for the next read. Call it when [`take`](Self::take) has returned `None`.
    pub fn space(&mut self) -> &mut BytesMut {
        let len = self.bytes.len();
        let capacity = match len + self.missing() {
            HEADER_BYTES => MIN_SPACE,
            length => length.min(READ_BYTES.max(len * GROWTH)),
        };
        if self.bytes.capacity() < capacity {
            let mut larger = BytesMut::with_capacity(capacity.max(READ_BYTES));
            larger.extend_from_slice(&self.bytes);
            self.bytes = larger;
        }
        &mut self.bytes
    }

    fn claimed_length(&self) -> Option<i32> {
        self.bytes.first_chunk().copied().map(i32::from_le_bytes)
    }

    fn refuse(&self, error: FrameError) -> Refusal {
        let responder = Header::read(&self.bytes).and_then(|header| Responder::new(&header));
        Refusal { error: error.into(), responder }
    }
}

/// Continues with bytes that were read to [detect the protocol](crate::Protocol::detect).
impl From<BytesMut> for MessageBuffer {
    fn from(bytes: BytesMut) -> Self {
        Self { bytes }
    }
}

impl fmt::Debug for MessageBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MessageBuffer").field("len", &self.bytes.len()).finish()
    }
}
