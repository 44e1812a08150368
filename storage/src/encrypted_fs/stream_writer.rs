//! Writes a stream file frame by frame.
//!
//! Invariants
//! * Appended bytes become a frame at each flush, sync or close, or at 256 KiB; a frame never spans two flushes, so
//!   flushed data is on disk completely or not at all.
//! * A frame index is never reused with the same nonce prefix: after a failed write, the file accepts no more writes,
//!   and reopening it generates a new prefix.
//! * `synced` only increases, after an `fdatasync` that started after those bytes were written.
//! * After a sync without later frames, a mark frame records it. The mark itself is not synced. Without it, a corrupted
//!   last frame would look like a torn tail.

use std::path::PathBuf;
use std::sync::Arc;

use coffer_disk::{DiskFile, write_full};
use crc32fast::Hasher;
use parking_lot::Mutex;

use super::cipher::FileCipher;
use super::error::{EncryptedFsError, Result};
use super::file_traits::{Poison, Writable};
use super::frame::{FRAME_HEAD, FrameHead, MAX_FRAME};
use super::header::HEADER_LEN;

/// Larger buffers are freed after a flush, so that an idle file needs little memory.
const KEEP_BUFFER: usize = 16 << 10;

/// A stream file being written.
pub(super) struct StreamWriter {
    file: Arc<dyn DiskFile>,
    cipher: FileCipher,
    path: PathBuf,
    nonce_prefix: [u8; 8],
    state: Mutex<StreamBuffer>,
    syncing: Mutex<()>,
}

struct StreamBuffer {
    /// [`FRAME_HEAD`] free bytes and the plaintext of the next frame; empty if there is none.
    frame: Vec<u8>,
    /// Physical end: the position of the next frame.
    end: u64,
    index: u32,
    /// Physical offset known to be on stable storage.
    synced: u64,
    /// Physical end of the last frame with content; only marks follow.
    data_end: u64,
    len: u64,
    /// Of all frames so far. Absent in a reopened file, whose marks must have random nonces: they may repeat an index.
    checksum: Option<Hasher>,
    closed: bool,
    poison: Poison,
}

/// Where an existing stream file continues, from [`super::stream_reader::StreamReader`].
#[derive(Clone, Copy, Debug)]
pub(super) struct StreamEnd {
    /// Physical end of the last valid frame.
    pub(super) end: u64,
    /// Index of the next frame.
    pub(super) index: u32,
    /// Logical size.
    pub(super) len: u64,
}

impl StreamWriter {
    /// Creates a writer for a new file that contains its header, with its cipher and 8 random bytes.
    pub(super) fn create(
        file: Arc<dyn DiskFile>,
        cipher: FileCipher,
        path: PathBuf,
        nonce_prefix: [u8; 8],
    ) -> Self {
        let end = StreamEnd { end: HEADER_LEN as u64, index: 0, len: 0 };
        let mut writer = Self::new(file, cipher, path, nonce_prefix, end, 0);
        writer.state.get_mut().checksum = Some(Hasher::new());
        writer
    }

    /// Continues after the last valid frame of an existing file. Truncates the rest durably first, so that old frames
    /// can't reappear after new ones.
    pub(super) fn reopen(
        file: Arc<dyn DiskFile>,
        cipher: FileCipher,
        path: PathBuf,
        nonce_prefix: [u8; 8],
        end: StreamEnd,
    ) -> Result<Self> {
        file.truncate(end.end).map_err(|e| EncryptedFsError::io("truncate", &path, e))?;
        file.sync().map_err(|e| EncryptedFsError::io("sync", &path, e))?;
        Ok(Self::new(file, cipher, path, nonce_prefix, end, end.end))
    }

    fn new(
        file: Arc<dyn DiskFile>,
        cipher: FileCipher,
        path: PathBuf,
        nonce_prefix: [u8; 8],
        end: StreamEnd,
        synced: u64,
    ) -> Self {
        let state = StreamBuffer {
            frame: Vec::new(),
            end: end.end,
            index: end.index,
            synced,
            data_end: end.end,
            len: end.len,
            checksum: None,
            closed: false,
            poison: Poison::default(),
        };
        Self { file, cipher, path, nonce_prefix, state: Mutex::new(state), syncing: Mutex::new(()) }
    }

    /// Encrypts and writes the buffered frame (or an empty one: a mark).
    fn write_frame(&self, state: &mut StreamBuffer) -> Result<()> {
        if state.frame.is_empty() {
            state.frame.resize(FRAME_HEAD, 0);
        }
        let len = u32::try_from(state.frame.len() - FRAME_HEAD).expect("append cuts frames at 256 KiB");
        let head = match &state.checksum {
            Some(checksum) if len == 0 => {
                FrameHead::mark(state.synced, checksum.clone().finalize(), state.index)
            }
            _ => FrameHead::new(len, state.synced, self.nonce_prefix, state.index),
        };
        let Some(next_index) = state.index.checked_add(1) else {
            let what = "a stream file ends at 2^32 frames";
            return Err(EncryptedFsError::Limit { path: self.path.clone(), what });
        };
        head.seal(&self.cipher, state.end, &mut state.frame);
        write_full(&*self.file, &state.frame, state.end).map_err(|e| {
            state.poison.set("write", &e);
            EncryptedFsError::io("write", &self.path, e)
        })?;
        if let Some(checksum) = &mut state.checksum {
            checksum.update(&state.frame);
        }
        state.end += head.physical_len();
        state.index = next_index;
        state.frame.clear();
        state.frame.shrink_to(KEEP_BUFFER);
        Ok(())
    }

    /// Writes all buffered data to the operating system.
    fn write_pending(&self, state: &mut StreamBuffer) -> Result<()> {
        if state.frame.len() > FRAME_HEAD {
            self.write_frame(state)?;
            state.data_end = state.end;
        }
        Ok(())
    }
}

impl Writable for StreamWriter {
    fn append(&self, mut data: &[u8]) -> Result<()> {
        let state = &mut *self.state.lock();
        state.poison.check(&self.path)?;
        while !data.is_empty() {
            if state.frame.is_empty() {
                state.frame.resize(FRAME_HEAD, 0);
            }
            let take = data.len().min(FRAME_HEAD + MAX_FRAME - state.frame.len());
            state.frame.extend_from_slice(&data[..take]);
            state.len += take as u64;
            data = &data[take..];
            if state.frame.len() == FRAME_HEAD + MAX_FRAME {
                self.write_pending(state)?;
            }
        }
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        let state = &mut *self.state.lock();
        state.poison.check(&self.path)?;
        self.write_pending(state)
    }

    fn sync(&self) -> Result<()> {
        // One at a time: the system reports a failed sync only once, so a concurrent one could wrongly succeed.
        let _turn = self.syncing.lock();
        let end = {
            let state = &mut *self.state.lock();
            state.poison.check(&self.path)?;
            self.write_pending(state)?;
            if state.synced >= state.data_end {
                return Ok(()); // only marks were written since the last sync
            }
            state.end
        };
        // Without the state's lock, so that appends continue.
        let synced = self.file.sync();
        let state = &mut *self.state.lock();
        if let Err(e) = synced {
            state.poison.set("sync", &e);
            return Err(EncryptedFsError::io("sync", &self.path, e));
        }
        state.synced = state.synced.max(end);
        if state.end == end && state.frame.is_empty() && state.poison.check(&self.path).is_ok() {
            // The data is synced; a failed mark only prevents later writes.
            let _ = self.write_frame(state);
        }
        Ok(())
    }

    fn close(&self) -> Result<()> {
        let state = &mut *self.state.lock();
        if state.closed {
            return Ok(());
        }
        state.closed = true;
        state.poison.check(&self.path)?;
        self.write_pending(state)?;
        state.frame = Vec::new();
        Ok(())
    }

    fn len(&self) -> u64 {
        self.state.lock().len
    }
}

impl Drop for StreamWriter {
    fn drop(&mut self) {
        // Errors are ignored: a writer that was dropped without a close does not rely on its tail.
        let _ = self.close();
    }
}
