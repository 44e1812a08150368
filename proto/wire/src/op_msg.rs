//! Decodes `OP_MSG`:
//!
//! ```text
//! flags: u32 | section … | crc32c: u32, if checksumPresent is set
//!
//! section: 0 | command: document
//!          1 | length from here on: i32 | name: cstring | document …
//! ```

use std::fmt;

use bson::{RawDocument, raw::RawBsonRef};
use bytes::{Buf, Bytes};

use crate::{
    document::document_len,
    error::{Code, ErrorKind},
    header::Message,
};

/// `checksumPresent`
pub const CHECKSUM_PRESENT: u32 = 1;
/// `moreToCome`: the client expects no reply. In a reply: another reply follows without a request.
pub const MORE_TO_COME: u32 = 1 << 1;
/// `exhaustAllowed`: the client accepts several replies.
const EXHAUST_ALLOWED: u32 = 1 << 16;
/// Unknown flags must be rejected in the lower 16 bits, and ignored in the upper 16 bits.
const UNKNOWN_REQUIRED: u32 = 0xffff & !(CHECKSUM_PRESENT | MORE_TO_COME);

/// Drivers send at most two.
const MAX_SEQUENCES: usize = 8;

/// An invalid `OP_MSG`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MsgError {
    /// No complete flags or checksum.
    #[error("the message is truncated")]
    Truncated,
    /// Unknown required flags.
    #[error("unknown required flags {0:#06x}")]
    Flags(u32),
    /// A wrong checksum.
    #[error("the checksum of the message is wrong")]
    Checksum,
    /// Neither a command nor a document sequence.
    #[error("unknown section kind {0}")]
    SectionKind(u8),
    /// A document sequence with an invalid length or name.
    #[error("a document sequence has an invalid length or name")]
    SequenceFrame,
    /// Too many document sequences.
    #[error("a message can have at most {max} document sequences", max = MAX_SEQUENCES)]
    Sequences,
    /// Invalid BSON in the command, or between the documents of a sequence.
    #[error("the message contains invalid BSON")]
    Document,
    /// No section of kind 0.
    #[error("the message has no command section")]
    NoCommand,
    /// Several sections of kind 0.
    #[error("the message has more than one command section")]
    Commands,
    /// Two document sequences, or a sequence and a field of the command, have the same name.
    #[error("a document sequence has the name of another argument")]
    Duplicate,
    /// `$db` is missing, duplicate or not a string.
    #[error("the command must have exactly one '$db' field, which must be a string")]
    Database,
}

impl MsgError {
    /// How the caller handles it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Truncated | Self::Checksum | Self::SectionKind(_) | Self::SequenceFrame => {
                ErrorKind::Close(Code::PROTOCOL_ERROR)
            }
            Self::Flags(_) => ErrorKind::Close(Code::ILLEGAL_FLAG),
            Self::Sequences | Self::NoCommand | Self::Commands | Self::Duplicate => {
                ErrorKind::Answer(Code::PROTOCOL_ERROR)
            }
            Self::Document => ErrorKind::Answer(Code::INVALID_BSON),
            Self::Database => ErrorKind::Answer(Code::NO_DATABASE),
        }
    }
}

/// A document sequence: an array argument of a command, sent outside of the command document.
#[derive(Clone)]
pub struct Sequence {
    /// Name of the argument, such as `documents`, `updates`, `deletes`, `ops` or `nsInfo`.
    pub name: String,
    documents: Documents,
}

impl Sequence {
    /// The documents. Their fields have not been validated.
    pub fn documents(&self) -> Documents {
        self.documents.clone()
    }
}

impl fmt::Debug for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sequence").field("documents", &self.documents).finish_non_exhaustive()
    }
}

/// Iterator over the documents of a sequence, which are slices of the message.
#[derive(Clone)]
pub struct Documents {
    bytes: Bytes,
    count: usize,
}

impl Documents {
    /// Checks the length of every document.
    fn new(bytes: Bytes) -> Result<Self, MsgError> {
        let mut rest = &bytes[..];
        let mut count = 0;
        while !rest.is_empty() {
            rest = &rest[document_len(rest).ok_or(MsgError::Document)?..];
            count += 1;
        }
        Ok(Self { bytes, count })
    }

    /// The remaining documents, concatenated.
    pub fn as_bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl Iterator for Documents {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let len = document_len(&self.bytes)?;
        self.count -= 1;
        Some(self.bytes.split_to(len))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Documents {}

impl fmt::Debug for Documents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Documents").field("count", &self.count).field("bytes", &self.bytes.len()).finish()
    }
}

/// The flags of an `OP_MSG`.
#[derive(Clone, Copy)]
pub struct Flags(u32);

impl Flags {
    /// Reads the flags of a message. A truncated message has none.
    pub fn of(message: &Message) -> Self {
        Self(message.body.first_chunk().copied().map_or(0, u32::from_le_bytes))
    }

    /// Whether any of these flags is set.
    pub fn has(self, flags: u32) -> bool {
        self.0 & flags != 0
    }
}

/// A decoded `OP_MSG`.
pub struct Msg {
    pub command: Bytes,
    pub database: String,
    pub sequences: Vec<Sequence>,
    pub exhaust_allowed: bool,
}

impl Msg {
    /// Decodes a message with the opcode `OP_MSG`.
    pub fn read(message: &Message) -> Result<Self, MsgError> {
        let mut rest = message.body.clone();
        let flags = Flags(rest.try_get_u32_le().map_err(|_| MsgError::Truncated)?);
        if flags.has(UNKNOWN_REQUIRED) {
            return Err(MsgError::Flags(flags.0 & UNKNOWN_REQUIRED));
        }
        if flags.has(CHECKSUM_PRESENT) {
            let checksum_at = rest.len().checked_sub(size_of::<u32>()).ok_or(MsgError::Truncated)?;
            let checksum = rest.split_off(checksum_at).get_u32_le();
            if checksum != checksum_of(message)? {
                return Err(MsgError::Checksum);
            }
        }
        let mut command = None;
        let mut sequences = Vec::new();
        while let Ok(kind) = rest.try_get_u8() {
            match kind {
                0 if command.is_some() => return Err(MsgError::Commands),
                0 => command = Some(rest.split_to(document_len(&rest).ok_or(MsgError::Document)?)),
                1 if sequences.len() == MAX_SEQUENCES => return Err(MsgError::Sequences),
                1 => sequences.push(sequence(&mut rest)?),
                _ => return Err(MsgError::SectionKind(kind)),
            }
        }
        let command = command.ok_or(MsgError::NoCommand)?;
        let database = database(&command, &sequences)?;
        Ok(Self { command, database, sequences, exhaust_allowed: flags.has(EXHAUST_ALLOWED) })
    }
}

/// The CRC-32C of a message, which covers everything except the checksum itself.
fn checksum_of(message: &Message) -> Result<u32, MsgError> {
    let length = i32::try_from(message.size()).map_err(|_| MsgError::Checksum)?;
    let (body, _) = message.body.split_last_chunk::<4>().ok_or(MsgError::Truncated)?;
    Ok(crc32c::crc32c_append(crc32c::crc32c(&message.header.to_bytes(length)), body))
}

/// Removes a document sequence from the start of `rest`.
fn sequence(rest: &mut Bytes) -> Result<Sequence, MsgError> {
    let length = rest.first_chunk().and_then(|length| usize::try_from(i32::from_le_bytes(*length)).ok());
    let length = length.filter(|length| *length <= rest.len()).ok_or(MsgError::SequenceFrame)?;
    let mut sequence = rest.split_to(length);
    let named = sequence.get(size_of::<i32>()..).ok_or(MsgError::SequenceFrame)?;
    let end = named.iter().position(|byte| *byte == 0).ok_or(MsgError::SequenceFrame)?;
    let name = std::str::from_utf8(&named[..end]).map_err(|_| MsgError::SequenceFrame)?.to_owned();
    sequence.advance(size_of::<i32>() + end + 1);
    Ok(Sequence { name, documents: Documents::new(sequence)? })
}

/// Returns `$db`, and checks that all arguments have different names.
fn database(command: &[u8], sequences: &[Sequence]) -> Result<String, MsgError> {
    for (index, sequence) in sequences.iter().enumerate() {
        if sequences[..index].iter().any(|earlier| earlier.name == sequence.name) {
            return Err(MsgError::Duplicate);
        }
    }
    let mut database = None;
    for element in RawDocument::from_bytes(command).map_err(|_| MsgError::Document)?.iter_elements() {
        let element = element.map_err(|_| MsgError::Document)?;
        let name = element.key().as_str();
        if sequences.iter().any(|sequence| sequence.name == name) {
            return Err(MsgError::Duplicate);
        }
        if name == "$db" {
            match element.value() {
                Ok(RawBsonRef::String(value)) if database.is_none() => database = Some(value.to_owned()),
                _ => return Err(MsgError::Database),
            }
        }
    }
    database.ok_or(MsgError::Database)
}
