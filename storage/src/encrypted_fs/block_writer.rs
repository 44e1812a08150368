//! Writes a block file.
//!
//! Invariants: the last chunk, even a full one, is buffered until it is known whether it is the last (at a sync, a
//! close or the next write), so that its flag is right. If a chunk grows after it was written as the last, it is
//! encrypted again with a new nonce. A tenant's file that was synced once, at its end, gets a checksum when it is closed.

use std::path::PathBuf;
use std::sync::Arc;

use coffer_disk::{DiskFile, write_full};
use crc32fast::Hasher;
use parking_lot::Mutex;

use super::block_layout::{ENCRYPTED_CHUNK_LEN, chunk_aad, chunk_offset};
use super::cipher::{FileCipher, NONCE_LEN};
use super::error::{EncryptedFsError, Result};
use super::file_traits::{Poison, Writable};
use super::header::{BodyChecksum, CHUNK_LEN, FileHeader};
use super::key::EncryptionKey;

/// Encrypted bytes buffered before they are written.
const OUT_LEN: usize = 64 * ENCRYPTED_CHUNK_LEN;

/// A block file being written.
pub(super) struct BlockWriter {
    file: Arc<dyn DiskFile>,
    cipher: FileCipher,
    path: PathBuf,
    state: Mutex<BlockBuffer>,
}

struct BlockBuffer {
    /// Plaintext of the chunk at `index`.
    tail: Vec<u8>,
    index: u64,
    /// The current tail is on disk, as the last chunk.
    tail_encrypted: bool,
    /// Encrypted chunks that end before `index`.
    out: Vec<u8>,
    nonce_prefix: [u8; 8],
    nonce_counter: u32,
    closed: bool,
    poison: Poison,
    checksum: Option<PendingChecksum>,
}

/// What it takes to add the checksum to the header.
struct PendingChecksum {
    header: FileHeader,
    key: Arc<EncryptionKey>,
    crc: Hasher,
    is_synced: bool,
}

impl BlockWriter {
    /// Creates a writer for a new file that contains its header, with its cipher and 8 random bytes.
    pub(super) fn new(
        file: Arc<dyn DiskFile>,
        cipher: FileCipher,
        path: PathBuf,
        nonce_prefix: [u8; 8],
    ) -> Self {
        let state = BlockBuffer {
            tail: Vec::new(),
            index: 0,
            tail_encrypted: false,
            out: Vec::new(),
            nonce_prefix,
            nonce_counter: 0,
            closed: false,
            poison: Poison::default(),
            checksum: None,
        };
        Self { file, cipher, path, state: Mutex::new(state) }
    }

    /// Makes the writer add a checksum to the file's `header`, which was made with `key`.
    pub(super) fn with_checksum(mut self, header: FileHeader, key: Arc<EncryptionKey>) -> Self {
        self.state.get_mut().checksum =
            Some(PendingChecksum { header, key, crc: Hasher::new(), is_synced: false });
        self
    }

    /// Overwrites the header without a sync. The header is within one sector, so a power failure leaves the old or the new one.
    fn write_checksum(&self, state: &mut BlockBuffer) -> Result<()> {
        let Some(pending) = state.checksum.take().filter(|pending| pending.is_synced) else { return Ok(()) };
        let checksum = BodyChecksum { crc: pending.crc.finalize(), chunks: state.nonce_counter };
        let header = pending.header.with_body_checksum(&self.path, &pending.key, checksum)?;
        write_full(&*self.file, header.bytes(), 0)
            .map_err(|error| EncryptedFsError::io("write", &self.path, error))
    }

    /// Encrypts the tail and the `rest` of its chunk at the end of `out`.
    fn seal_tail(&self, state: &mut BlockBuffer, rest: &[u8], last: bool) -> Result<()> {
        let mut nonce = [0u8; NONCE_LEN];
        nonce[..8].copy_from_slice(&state.nonce_prefix);
        nonce[8..].copy_from_slice(&state.nonce_counter.to_le_bytes());
        state.nonce_counter = state.nonce_counter.checked_add(1).ok_or_else(|| EncryptedFsError::Limit {
            path: self.path.clone(),
            what: "a block file ends at 16 TiB",
        })?;
        state.out.extend_from_slice(&nonce);
        let from = state.out.len();
        state.out.extend_from_slice(&state.tail);
        state.out.extend_from_slice(rest);
        let tag = self.cipher.seal(nonce, &chunk_aad(state.index, last), &mut state.out[from..]);
        state.out.extend_from_slice(&tag);
        Ok(())
    }

    /// Writes `out`, whose first chunk is chunk number `first`.
    fn write_out(&self, state: &mut BlockBuffer, first: u64) -> Result<()> {
        let written = write_full(&*self.file, &state.out, chunk_offset(first));
        if let Some(pending) = &mut state.checksum {
            pending.crc.update(&state.out);
        }
        state.out.clear();
        written.map_err(|e| {
            state.poison.set("write", &e);
            EncryptedFsError::io("write", &self.path, e)
        })?;
        Ok(())
    }

    /// Writes the tail as the last chunk, unless it was already written.
    fn finish_tail(&self, state: &mut BlockBuffer) -> Result<()> {
        if !state.tail_encrypted {
            self.seal_tail(state, &[], true)?;
            let index = state.index;
            self.write_out(state, index)?;
            state.tail_encrypted = true;
        }
        Ok(())
    }
}

impl Writable for BlockWriter {
    fn append(&self, mut data: &[u8]) -> Result<()> {
        let state = &mut *self.state.lock();
        state.poison.check(&self.path)?;
        let mut first = state.index;
        if state.tail_encrypted && !data.is_empty() {
            // The last chunk will be written again, and the checksum can't take its first version back.
            state.tail_encrypted = false;
            state.checksum = None;
        }
        while state.tail.len() + data.len() > CHUNK_LEN {
            let (rest, later) = data.split_at(CHUNK_LEN - state.tail.len());
            self.seal_tail(state, rest, false)?;
            state.tail.clear();
            state.index += 1;
            data = later;
            if state.out.len() >= OUT_LEN {
                self.write_out(state, first)?;
                first = state.index;
            }
        }
        state.tail.extend_from_slice(data);
        if !state.out.is_empty() {
            self.write_out(state, first)?;
        }
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        // The tail is written by sync or close; readers open a block file only after that.
        self.state.lock().poison.check(&self.path)
    }

    fn sync(&self) -> Result<()> {
        {
            let state = &mut *self.state.lock();
            state.poison.check(&self.path)?;
            self.finish_tail(state)?;
        }
        self.file.sync().map_err(|e| {
            self.state.lock().poison.set("sync", &e);
            EncryptedFsError::io("sync", &self.path, e)
        })?;
        if let Some(pending) = &mut self.state.lock().checksum {
            pending.is_synced = true;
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
        self.finish_tail(state)?;
        state.out = Vec::new();
        self.write_checksum(state)
    }

    fn len(&self) -> u64 {
        let state = self.state.lock();
        state.index * CHUNK_LEN as u64 + state.tail.len() as u64
    }
}

impl Drop for BlockWriter {
    fn drop(&mut self) {
        // Errors are ignored: a writer that was dropped without a close is not needed.
        let _ = self.close();
    }
}
