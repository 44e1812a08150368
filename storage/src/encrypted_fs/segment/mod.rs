//! The segments of the Raft log: stream files that contain records, and can be read from the start of a frame.
//!
//! A record is its length (u32) and a protobuf message. One that does not fit into the rest of a frame starts a new one, so
//! a torn tail can be cut off at a frame. With encryption off, the frames have a checksum in place of their tag.

mod reader;
#[cfg(test)]
mod tests;
mod writer;

use std::path::PathBuf;
use std::sync::Arc;

use coffer_disk::{Disk, DiskFile, OpenMode, read_full, write_full};

use super::cipher::{FileCipher, Unauthentic};
use super::error::{EncryptedFsError, Result};
use super::file_system::{FileSystem, write_header};
use super::frame::FrameHead;
use super::header::HEADER_LEN;
use super::key::KeySource;
use super::kind::FileKind;
use super::read_buffer::ReadBuffer;
use super::stream_reader::find_mark;
pub(crate) use reader::SegmentReader;
pub(crate) use writer::SegmentWriter;

/// The start of a segment's header with encryption off; zeros follow.
const PLAIN_MAGIC: &[u8] = b"RAFT LOG\x01";

/// Bytes of a record's length.
const LENGTH_BYTES: usize = 4;

/// An open segment, shared by its readers and its writer.
pub(crate) struct Segment {
    file: Arc<dyn DiskFile>,
    /// `None` with encryption off.
    cipher: Option<FileCipher>,
    path: PathBuf,
}

impl Segment {
    /// Creates a segment under the current key; without `keys`, it is not encrypted.
    pub(crate) fn create(disk: &dyn Disk, keys: Option<&dyn KeySource>, path: PathBuf) -> Result<Self> {
        let file =
            disk.open(&path, OpenMode::Create).map_err(|e| EncryptedFsError::io("create", &path, e))?;
        let cipher = match keys {
            Some(keys) => Some(write_header(keys, &*file, &path, FileKind::Stream)?.cipher),
            None => {
                write_full(&*file, &plain_header(), 0)
                    .map_err(|e| EncryptedFsError::io("write", &path, e))?;
                None
            }
        };
        Ok(Self { file, cipher, path })
    }

    /// Opens a segment; `None` if its header was never synced.
    pub(crate) fn open(
        disk: &dyn Disk,
        keys: Option<&dyn KeySource>,
        path: PathBuf,
        mode: OpenMode,
    ) -> Result<Option<Self>> {
        let file = disk.open(&path, mode).map_err(|e| EncryptedFsError::io("open", &path, e))?;
        if let Some(keys) = keys {
            let unlocked = FileSystem::unlock(keys, &*file, &path)?;
            return Ok(unlocked.map(|(_, cipher)| Self { file, cipher: Some(cipher), path }));
        }
        FileSystem::refuse_encrypted(&*file, &path)?;
        let mut header = [0; HEADER_LEN];
        let read = read_full(&*file, &mut header, 0).map_err(|e| EncryptedFsError::io("read", &path, e))?;
        if read == HEADER_LEN && header == plain_header() {
            return Ok(Some(Self { file, cipher: None, path }));
        }
        if find_mark(&*file, &path, &mut ReadBuffer::default(), 0)? {
            return Err(EncryptedFsError::damaged(&path, 0, "the header is not that of a segment"));
        }
        Ok(None)
    }

    /// Completes the frame at `offset`: `frame` has room for its head, its plaintext, and room for its tag.
    fn seal(&self, head: &FrameHead, offset: u64, frame: &mut [u8]) {
        match &self.cipher {
            Some(cipher) => head.seal_in_place(cipher, offset, frame),
            None => head.checksum_in_place(offset, frame),
        }
    }

    /// Verifies the rest of the frame at `offset`, and leaves its plaintext at the start of `body`.
    fn unseal(&self, head: &FrameHead, offset: u64, body: &mut [u8]) -> std::result::Result<(), Unauthentic> {
        match &self.cipher {
            Some(cipher) => head.open(cipher, offset, body).map(drop),
            None => head.verify_checksum(offset, body),
        }
    }

    fn failed(&self, op: &'static str) -> impl Fn(std::io::Error) -> EncryptedFsError {
        move |error| EncryptedFsError::io(op, &self.path, error)
    }
}

fn plain_header() -> [u8; HEADER_LEN] {
    let mut header = [0; HEADER_LEN];
    header[..PLAIN_MAGIC.len()].copy_from_slice(PLAIN_MAGIC);
    header
}
