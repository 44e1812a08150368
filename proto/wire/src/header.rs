//! The header of every message, and the opcodes.

use std::fmt;

use bytes::Bytes;

/// Size of the header: four little-endian 32-bit integers.
pub const HEADER_BYTES: usize = 16;

/// Opcodes. Current drivers send only the first three.
pub mod op_code {
    /// `OP_MSG`: a command or a reply.
    pub const MSG: i32 = 2013;
    /// `OP_COMPRESSED`: wraps another message.
    pub const COMPRESSED: i32 = 2012;
    /// `OP_QUERY`: the legacy `find`, still used for the first `isMaster`.
    pub const QUERY: i32 = 2004;
    /// `OP_REPLY`: the reply to `OP_QUERY` and `OP_GET_MORE`.
    pub const REPLY: i32 = 1;
    /// `OP_GET_MORE`
    pub const GET_MORE: i32 = 2005;
    /// `OP_UPDATE`, `OP_INSERT`, `OP_DELETE` and `OP_KILL_CURSORS`, which have no reply.
    pub const WITHOUT_REPLY: [i32; 4] = [2001, 2002, 2006, 2007];
}

/// A message header without the length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// `requestID`, chosen by the sender.
    pub id: i32,
    /// `responseTo`: in replies, the `id` of the request.
    pub response_to: i32,
    /// One of [`op_code`], or an unknown one.
    pub op_code: i32,
}

impl Header {
    /// Reads the header of a message, or returns `None` if it is incomplete.
    pub fn read(message: &[u8]) -> Option<Self> {
        let (header, _) = message.split_first_chunk::<HEADER_BYTES>()?;
        let [_, id, response_to, op_code] = header.as_chunks::<4>().0 else { return None };
        let [id, response_to, op_code] = [id, response_to, op_code].map(|bytes| i32::from_le_bytes(*bytes));
        Some(Self { id, response_to, op_code })
    }

    /// Encodes the header of a message of `length` bytes, including the header.
    pub fn to_bytes(self, length: i32) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let fields = [length, self.id, self.response_to, self.op_code];
        for (place, field) in bytes.as_chunks_mut::<4>().0.iter_mut().zip(fields) {
            *place = field.to_le_bytes();
        }
        bytes
    }
}

/// A complete message. Only its header has been decoded.
#[derive(Clone)]
pub struct Message {
    pub(crate) header: Header,
    /// The bytes after the header.
    pub(crate) body: Bytes,
}

impl Message {
    /// Size in bytes, including the header.
    pub fn size(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    /// The size that it claims to have after decompression.
    pub fn decoded_size(&self) -> usize {
        decoded_size(&self.header, &self.body).unwrap_or(self.size())
    }

    /// Whether decoding includes decompression, which takes milliseconds per megabyte.
    pub fn is_compressed(&self) -> bool {
        self.header.op_code == op_code::COMPRESSED
    }
}

/// What the start of a compressed message's body says of its size; `None` for other messages.
pub(crate) fn decoded_size(header: &Header, body: &[u8]) -> Option<usize> {
    let claimed = body.get(4..)?.first_chunk().filter(|_| header.op_code == op_code::COMPRESSED)?;
    Some(HEADER_BYTES + usize::try_from(i32::from_le_bytes(*claimed)).ok()?)
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message").field("header", &self.header).field("size", &self.size()).finish()
    }
}
