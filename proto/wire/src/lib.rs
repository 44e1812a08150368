//! A codec for MongoDB's wire protocol, without I/O: bytes from clients become commands, replies become bytes.
//!
//! Invariants:
//! - A claimed length allocates nothing: memory use is a small multiple of the bytes received or decompressed.
//! - Documents are not copied: they are slices of the received message.
//! - Client input can't cause a panic, an endless loop or recursion.
//! - Content doesn't leak: `Debug` and errors show lengths and numbers, but no names or values.
//!
//! | module | content |
//! | --- | --- |
//! | [`Protocol`] | detects what a connection speaks |
//! | [`MessageBuffer`] | splits the received bytes into messages |
//! | [`Request`], [`Sequence`] | a decoded command with its document sequences |
//! | [`Responder`] | encodes the replies to a request |
//! | [`Compressor`] | snappy, zlib and zstd |
//! | [`Refusal`], [`WireError`], [`ErrorKind`] | why a message is rejected, the error reply, and whether to close the connection |
//!
//! The protocol is specified in `source/message/OP_MSG.md`, `source/compression/OP_COMPRESSED.md` and
//! `source/mongodb-handshake/handshake.md` of <https://github.com/mongodb/specifications>.
//!
//! A connection loop:
//!
//! ```
//! use bson::rawdoc;
//! use coffer_wire::{ErrorKind, MAX_BYTES_BEFORE_LOGIN, MessageBuffer, Request};
//!
//! // `{ping: 1, $db: "test"}`
//! let mut socket: &[u8] = b"\x32\0\0\0\x07\0\0\0\0\0\0\0\xdd\x07\0\0\0\0\0\0\0\
//!     \x1d\0\0\0\x10ping\0\x01\0\0\0\x02$db\0\x05\0\0\0test\0\0";
//! let limit = MAX_BYTES_BEFORE_LOGIN;
//! let (mut input, mut output, mut last_id) = (MessageBuffer::default(), Vec::new(), 0);
//! loop {
//!     last_id += 1;
//!     let message = input.take(limit).transpose();
//!     match message.map(|message| Request::decode(message?, limit)) {
//!         None if socket.is_empty() => break,
//!         None => {
//!             // With tokio: `stream.read_buf(input.space()).await`.
//!             input.space().extend_from_slice(&socket[..1]);
//!             socket = &socket[1..];
//!         }
//!         Some(Ok(request)) => {
//!             assert_eq!((request.name(), request.database.as_str()), ("ping", "test"));
//!             // None if the client doesn't expect a reply.
//!             if let Some(responder) = &request.responder {
//!                 responder.write(&mut output, last_id, &[&rawdoc! { "ok": 1.0 }]).unwrap();
//!             }
//!         }
//!         Some(Err(refusal)) => {
//!             refusal.write(&mut output, last_id);
//!             if let ErrorKind::Close(_) = refusal.error.kind() {
//!                 break;
//!             }
//!         }
//!     }
//! }
//! assert_eq!(output.len(), 38);
//! ```

#![forbid(unsafe_code)]

mod buffer;
mod compression;
mod document;
mod error;
mod header;
mod op_msg;
mod op_query;
mod protocol;
mod request;
mod responder;

pub use buffer::{FrameError, MessageBuffer};
pub use compression::{CompressionError, Compressor};
pub use error::{Code, ErrorKind, Refusal, WireError};
pub use header::Message;
pub use op_msg::{Documents, MsgError, Sequence};
pub use op_query::QueryError;
pub use protocol::{MAX_BYTES_BEFORE_LOGIN, Protocol};
pub use request::Request;
pub use responder::{ReplyTooLong, Responder, fields};
