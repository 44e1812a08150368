//! `OP_COMPRESSED`, which wraps the body of another message:
//!
//! ```text
//! opcode: i32 | uncompressed length: i32 | compressor: u8 | compressed body
//! ```
//!
//! Invariants:
//! - The uncompressed length is checked against the limit before decompression, and the output never exceeds it.
//! - The uncompressed length alone allocates nothing: the output buffer grows with the output.
//! - Replies use the compressor of their request. Replies that can contain secrets are never compressed, because the
//!   compressed length would reveal something about them.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, Decompress, FlushDecompress, Status, write::ZlibEncoder};
use zstd_safe::zstd_sys::ZSTD_ErrorCode::ZSTD_error_dstSize_tooSmall;

use crate::{
    error::{Code, ErrorKind},
    header::{HEADER_BYTES, Header, Message, op_code},
};

/// Handshakes, logins and user management, which clients never compress either.
const NEVER_COMPRESSED: [&str; 12] = [
    "hello",
    "isMaster",
    "saslStart",
    "saslContinue",
    "getnonce",
    "authenticate",
    "createUser",
    "updateUser",
    "usersInfo",
    "copydbSaslStart",
    "copydbgetnonce",
    "copydb",
];

/// The fastest level, because clients wait for replies. zlib uses its fastest level, too.
const ZSTD_LEVEL: i32 = 1;

/// The maximum compression ratio of snappy: its densest element encodes 64 bytes in 3.
const SNAPPY_RATIO: usize = 22;
/// The output buffer starts with this multiple of the input.
const EXPECTED_RATIO: usize = 8;
/// Growth factor of the output buffer.
const GROWTH: usize = 4;

/// An invalid `OP_COMPRESSED`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompressionError {
    /// Incomplete fields.
    #[error("the compressed message is truncated")]
    Truncated,
    /// `OP_COMPRESSED` within `OP_COMPRESSED`.
    #[error("the message is compressed twice")]
    Nested,
    /// Longer than the limit.
    #[error("the message has {length} bytes after decompression, but at most {limit} are allowed")]
    TooLong {
        /// As claimed by the message, plus a header.
        length: usize,
        /// As set by the caller.
        limit: usize,
    },
    /// An unknown compressor.
    #[error("unknown compressor {0}")]
    Unknown(u8),
    /// Invalid compressed data, or a wrong uncompressed length.
    #[error("the compressed data is corrupt, or has a wrong length")]
    Corrupt,
}

impl CompressionError {
    /// How the caller handles it.
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::Close(match self {
            Self::TooLong { .. } => Code::INVALID_LENGTH,
            _ => Code::PROTOCOL_ERROR,
        })
    }
}

/// A compression algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compressor {
    /// Snappy, without its framing format.
    Snappy,
    /// zlib
    Zlib,
    /// Zstandard
    Zstd,
}

impl Compressor {
    /// All supported compressors.
    pub const ALL: [Self; 3] = [Self::Snappy, Self::Zlib, Self::Zstd];

    /// The name used in `hello`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Snappy => "snappy",
            Self::Zlib => "zlib",
            Self::Zstd => "zstd",
        }
    }

    /// Returns the supported compressors of a client's `compression` list, in the client's order. `hello` returns them
    /// to the client, which uses the first one.
    pub fn common<'a>(client: impl IntoIterator<Item = &'a str>) -> Vec<Self> {
        let mut common = Vec::new();
        for name in client {
            let supported = Self::ALL.into_iter().find(|compressor| compressor.name() == name);
            if let Some(compressor) = supported.filter(|compressor| !common.contains(compressor)) {
                common.push(compressor);
            }
        }
        common
    }

    fn id(self) -> u8 {
        match self {
            Self::Snappy => 1,
            Self::Zlib => 2,
            Self::Zstd => 3,
        }
    }

    /// Compresses the message that starts at `start`, if this makes it smaller.
    pub(crate) fn compress_message(self, out: &mut Vec<u8>, start: usize, header: Header) {
        let body = &out[start + HEADER_BYTES..];
        let Some(compressed) = self.compress(body) else { return };
        let fields = [header.op_code.to_le_bytes(), (body.len() as i32).to_le_bytes()];
        let length = HEADER_BYTES + fields.as_flattened().len() + 1 + compressed.len();
        if length >= out.len() - start {
            return;
        }
        out.truncate(start);
        out.extend_from_slice(&Header { op_code: op_code::COMPRESSED, ..header }.to_bytes(length as i32));
        out.extend_from_slice(fields.as_flattened());
        out.push(self.id());
        out.extend_from_slice(&compressed);
    }

    /// Returns `None` if the data can't be compressed.
    fn compress(self, data: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Snappy => snap::raw::Encoder::new().compress_vec(data).ok(),
            Self::Zlib => {
                let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
                encoder.write_all(data).ok()?;
                encoder.finish().ok()
            }
            Self::Zstd => {
                let mut compressed = Vec::with_capacity(data.len());
                zstd_safe::compress(&mut compressed, data, ZSTD_LEVEL).ok()?;
                Some(compressed)
            }
        }
    }

    /// Decompresses data that has `length` bytes. Returns `None` if it is corrupt or longer.
    fn decompress(self, data: &[u8], length: usize) -> Option<Vec<u8>> {
        match self {
            Self::Snappy => {
                let is_possible = length <= data.len().saturating_mul(SNAPPY_RATIO);
                if !is_possible || snap::raw::decompress_len(data).ok()? != length {
                    return None;
                }
                snap::raw::Decoder::new().decompress_vec(data).ok()
            }
            Self::Zlib => decompress_zlib(data, length),
            Self::Zstd => decompress_zstd(data, length),
        }
    }
}

fn initial_capacity(data: &[u8], length: usize) -> usize {
    length.min(data.len().saturating_mul(EXPECTED_RATIO).max(1024))
}

fn decompress_zlib(data: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut stream = Decompress::new(true);
    // One extra byte, to reach the end of the stream and to detect output that is too long.
    let mut output = Vec::with_capacity(initial_capacity(data, length) + 1);
    loop {
        let progress = (stream.total_in(), stream.total_out());
        let rest = &data[usize::try_from(progress.0).ok()?..];
        let status = stream.decompress_vec(rest, &mut output, FlushDecompress::None).ok()?;
        if output.len() > length {
            return None;
        }
        if status == Status::StreamEnd {
            return Some(output);
        }
        if output.len() == output.capacity() {
            output.reserve_exact((length + 1 - output.len()).min(output.len() * (GROWTH - 1)));
        } else if progress == (stream.total_in(), stream.total_out()) {
            // Truncated.
            return None;
        }
    }
}

/// Doesn't use a stream, because a stream allocates the window size that the data claims.
fn decompress_zstd(data: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut capacity = initial_capacity(data, length);
    loop {
        let mut output = Vec::with_capacity(capacity);
        match zstd_safe::decompress(&mut output, data) {
            Ok(_) => return Some(output),
            Err(code) if capacity < length && zstd_safe::is_error_kind(code, ZSTD_error_dstSize_tooSmall) => {
                capacity = length.min(capacity * GROWTH);
            }
            Err(_) => return None,
        }
    }
}

/// Whether replies to this command may be compressed.
pub fn may_compress(command: &str) -> bool {
    !NEVER_COMPRESSED.iter().any(|never| never.eq_ignore_ascii_case(command))
}

/// Returns the decompressed message and its compressor. Other messages are returned unchanged.
pub fn decompress(message: Message, limit: usize) -> Result<(Message, Option<Compressor>), CompressionError> {
    if !message.is_compressed() {
        return Ok((message, None));
    }
    let (fields, data) = message.body.split_first_chunk::<9>().ok_or(CompressionError::Truncated)?;
    let [c0, c1, c2, c3, l0, l1, l2, l3, id] = *fields;
    let header = Header { op_code: i32::from_le_bytes([c0, c1, c2, c3]), ..message.header };
    if header.op_code == op_code::COMPRESSED {
        return Err(CompressionError::Nested);
    }
    let length = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
    if length + HEADER_BYTES > limit {
        return Err(CompressionError::TooLong { length: length + HEADER_BYTES, limit });
    }
    let (body, compressor) = match Compressor::ALL.into_iter().find(|compressor| compressor.id() == id) {
        Some(compressor) => (compressor.decompress(data, length).map(Bytes::from), Some(compressor)),
        // noop
        None if id == 0 => (Some(message.body.slice_ref(data)), None),
        None => return Err(CompressionError::Unknown(id)),
    };
    let body = body.filter(|body| body.len() == length).ok_or(CompressionError::Corrupt)?;
    Ok((Message { header, body }, compressor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hello_returns_the_common_compressors() {
        let common = |client: &[&str]| Compressor::common(client.iter().copied());
        assert_eq!(common(&["zstd", "lz4", "snappy", "zstd"]), [Compressor::Zstd, Compressor::Snappy]);
        assert_eq!(common(&["zlib"]), [Compressor::Zlib]);
        assert_eq!(common(&["noop", "ZLIB", ""]), []);
    }

    #[test]
    fn replies_with_secrets_are_not_compressed() {
        for command in
            ["hello", "ismaster", "isMaster", "saslStart", "saslContinue", "createUser", "usersInfo"]
        {
            assert!(!may_compress(command), "{command}");
        }
        assert!(may_compress("find") && may_compress("insert"));
    }

    #[test]
    fn decompression_restores_the_data_and_rejects_other_lengths() {
        let numbers = (0..60_000).flat_map(|i| (i % 1000_u32).to_le_bytes()).collect();
        let text = b"No two words here are alike, more or less.".to_vec();
        for data in [vec![7; 3_000_000], numbers, text, vec![1], vec![]] {
            for compressor in Compressor::ALL {
                let what = (compressor, data.len());
                let mut compressed = Vec::with_capacity(data.len() + 100);
                match compressor {
                    // `compress` returns no zstd data that is longer than the input.
                    Compressor::Zstd => _ = zstd_safe::compress(&mut compressed, &data, 1).unwrap(),
                    _ => compressed = compressor.compress(&data).unwrap(),
                }
                assert_eq!(compressor.decompress(&compressed, data.len()).as_ref(), Some(&data), "{what:?}");
                if !data.is_empty() {
                    assert!(compressor.decompress(&compressed, data.len() - 1).is_none(), "{what:?}");
                    let truncated = &compressed[..compressed.len() - 1];
                    assert!(compressor.decompress(truncated, data.len()).is_none(), "{what:?}");
                }
            }
        }
    }
}
