//! Errors of messages, and the replies that report them. They contain nothing that a client sent, so they can be logged.

use bson::{RawDocumentBuf, rawdoc};

use crate::{CompressionError, FrameError, MsgError, QueryError, Responder};

/// One of MongoDB's error codes (<https://www.mongodb.com/docs/manual/reference/error-codes/>).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Code {
    /// `code` in replies.
    pub number: i32,
    /// `codeName` in replies.
    pub name: &'static str,
}

impl Code {
    /// A message that is too long or too short.
    pub const INVALID_LENGTH: Self = Self { number: 16, name: "InvalidLength" };
    /// A malformed message.
    pub const PROTOCOL_ERROR: Self = Self { number: 17, name: "ProtocolError" };
    /// A malformed document.
    pub const INVALID_BSON: Self = Self { number: 22, name: "InvalidBSON" };
    /// An unknown required flag.
    pub const ILLEGAL_FLAG: Self = Self { number: 223, name: "IllegalOpMsgFlag" };
    /// A legacy opcode, or an unsupported use of `OP_QUERY`.
    pub const LEGACY_OPCODE: Self = Self { number: 352, name: "UnsupportedOpQueryCommand" };
    /// A command without `$db`.
    pub const NO_DATABASE: Self = Self { number: 40571, name: "Location40571" };
}

/// How the caller handles an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// Reply with the code, and continue with the next message.
    Answer(Code),
    /// Reply with the code if possible, and close the connection: the client and the server disagree about the protocol.
    Close(Code),
}

/// Why a message was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// An invalid message length.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// An invalid `OP_COMPRESSED`.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// An invalid `OP_MSG`.
    #[error(transparent)]
    Msg(#[from] MsgError),
    /// An invalid `OP_QUERY`.
    #[error(transparent)]
    Query(#[from] QueryError),
    /// An opcode of old drivers.
    #[error("opcode {0} is not supported: upgrade the driver")]
    LegacyOpcode(i32),
    /// Not an opcode of a request.
    #[error("unknown opcode {0}")]
    UnknownOpcode(i32),
}

impl WireError {
    /// How the caller handles it.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Frame(error) => error.kind(),
            Self::Compression(error) => error.kind(),
            Self::Msg(error) => error.kind(),
            Self::Query(error) => error.kind(),
            Self::LegacyOpcode(_) => ErrorKind::Close(Code::LEGACY_OPCODE),
            Self::UnknownOpcode(_) => ErrorKind::Close(Code::PROTOCOL_ERROR),
        }
    }

    /// The error document for the client.
    pub fn to_document(&self) -> RawDocumentBuf {
        let (ErrorKind::Answer(code) | ErrorKind::Close(code)) = self.kind();
        let message = self.to_string();
        rawdoc! {
            "ok": 0.0,
            "errmsg": message.as_str(),
            "code": code.number,
            "codeName": code.name,
            // Read by drivers that use OP_QUERY.
            "$err": message.as_str(),
        }
    }
}

/// A rejected message.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{error}")]
pub struct Refusal {
    /// The reason.
    pub error: WireError,
    /// Encodes the reply, or `None` if the client doesn't expect one.
    pub responder: Option<Responder>,
}

impl Refusal {
    /// Appends the error reply to `out` if the client expects a reply. `id` is the `requestID` of the reply.
    pub fn write(&self, out: &mut Vec<u8>, id: i32) {
        if let Some(responder) = &self.responder {
            let written = responder.write_refusal(out, id, &self.error.to_document());
            debug_assert!(written.is_ok(), "error documents are short");
        }
    }
}
