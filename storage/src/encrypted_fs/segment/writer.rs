//! Appends records to a segment: all frames since the last write go to the file in one call.
//!
//! Invariants
//! * The owner stops at the first error, because the state of the file is then unknown.
//! * Nonces are unique: every writer has its own random prefix, and counts its frames.

use std::sync::Arc;

use coffer_disk::{read_full, write_full};
use prost::Message;

use super::super::cipher::TAG_LEN;
use super::super::error::{EncryptedFsError, Result};
use super::super::file_system::random;
use super::super::frame::{FRAME_HEAD, FrameHead, MAX_FRAME};
use super::super::header::HEADER_LEN;
use super::reader::Place;
use super::{LENGTH_BYTES, Segment, SegmentReader};

/// Frames are written when they exceed this size, which limits the buffer.
const WRITE_BYTES: usize = 1 << 20;

/// Zeros that are written ahead of small frames. A sync that has to store a new file size takes about twice as long.
const ZEROS_AHEAD: usize = 256 << 10;

/// Larger writes get no zeros ahead: writing everything twice would cost more than storing the size.
const SMALL_WRITE: usize = ZEROS_AHEAD / 4;

/// The one writer of a segment.
pub(crate) struct SegmentWriter {
    segment: Arc<Segment>,
    nonce_prefix: [u8; 8],
    /// Frames that are not in the file yet.
    buffer: Vec<u8>,
    /// Where the open frame starts in the buffer.
    open: Option<usize>,
    /// The file offset of the buffer.
    written: u64,
    index: u32,
    synced: u64,
    /// The size of the file, with the zeros ahead.
    size: u64,
    /// Whether records were appended since the last sync.
    is_dirty: bool,
}

impl SegmentWriter {
    /// Starts a new segment.
    pub(crate) fn new(segment: Arc<Segment>) -> Result<Self> {
        Self::at(segment, Place { offset: HEADER_LEN as u64, index: 0 })
    }

    /// Continues after the last whole record of `reader`, which has reached the end. Makes all that it read durable, and
    /// cuts off the rest, so that old frames can't reappear after new ones.
    pub(crate) fn resume(reader: SegmentReader) -> Result<Self> {
        let segment = &reader.segment;
        let end = reader.whole.offset;
        // After a failed sync, Linux serves pages from its cache that it will never store, unless they are written again.
        let mut buffer = vec![0; MAX_FRAME];
        for at in (reader.synced..end).step_by(MAX_FRAME) {
            let part = &mut buffer[..usize::try_from(end - at).unwrap_or(MAX_FRAME).min(MAX_FRAME)];
            let read = read_full(&*segment.file, part, at).map_err(segment.failed("read"))?;
            write_full(&*segment.file, &part[..read], at).map_err(segment.failed("write"))?;
        }
        segment.file.truncate(end).map_err(segment.failed("truncate"))?;
        let mut writer = Self::at(reader.segment, reader.whole)?;
        writer.sync()?;
        Ok(writer)
    }

    fn at(segment: Arc<Segment>, Place { offset, index }: Place) -> Result<Self> {
        Ok(Self {
            nonce_prefix: random(&segment.path)?,
            segment,
            buffer: Vec::new(),
            open: None,
            written: offset,
            index,
            synced: 0,
            size: offset,
            is_dirty: true,
        })
    }

    /// The offset after everything that was appended.
    pub(crate) fn position(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Makes the next record start a frame, and returns its offset.
    pub(crate) fn begin_frame(&mut self) -> Result<u64> {
        self.end_frame()?;
        Ok(self.position())
    }

    /// Appends a record, which may stay in memory until [`Self::write`].
    pub(crate) fn append(&mut self, record: &impl Message) -> Result<()> {
        let length = record.encoded_len();
        let prefix = u32::try_from(length).map_err(|_| self.limit("a record ends at 4 GiB"))?.to_le_bytes();
        self.is_dirty = true;
        let used = self.open.map_or(0, |start| self.buffer.len() - start - FRAME_HEAD);
        if used + LENGTH_BYTES + length > MAX_FRAME {
            self.end_frame()?;
        }
        if LENGTH_BYTES + length <= MAX_FRAME {
            self.open_frame();
            self.buffer.extend_from_slice(&prefix);
            return record
                .encode(&mut self.buffer)
                .map_err(|_| self.limit("there is no memory for a record"));
        }
        let mut bytes = Vec::with_capacity(LENGTH_BYTES + length);
        bytes.extend_from_slice(&prefix);
        record.encode(&mut bytes).map_err(|_| self.limit("there is no memory for a record"))?;
        bytes.chunks(MAX_FRAME).try_for_each(|part| {
            self.open_frame();
            self.buffer.extend_from_slice(part);
            self.end_frame()
        })
    }

    /// Passes all records to the operating system.
    pub(crate) fn write(&mut self) -> Result<()> {
        self.end_frame()?;
        self.write_frames()
    }

    /// Makes all records durable, and appends a mark that says so: without it, a corrupted last frame would look torn.
    pub(crate) fn sync(&mut self) -> Result<()> {
        if !self.is_dirty {
            return Ok(());
        }
        self.write()?;
        self.segment.file.sync().map_err(self.segment.failed("sync"))?;
        (self.synced, self.is_dirty) = (self.written, false);
        self.open_frame();
        self.write()
    }

    fn open_frame(&mut self) {
        if self.open.is_none() {
            self.open = Some(self.buffer.len());
            self.buffer.extend_from_slice(&[0; FRAME_HEAD]);
        }
    }

    fn end_frame(&mut self) -> Result<()> {
        let Some(start) = self.open.take() else { return Ok(()) };
        let length = u32::try_from(self.buffer.len() - start - FRAME_HEAD).expect("frames end at 256 KiB");
        let head = FrameHead::new(length, self.synced, self.nonce_prefix, self.index);
        self.index = self.index.checked_add(1).ok_or_else(|| self.limit("a segment ends at 2^32 frames"))?;
        self.buffer.extend_from_slice(&[0; TAG_LEN]);
        self.segment.seal(&head, self.written + start as u64, &mut self.buffer[start..]);
        if self.buffer.len() >= WRITE_BYTES { self.write_frames() } else { Ok(()) }
    }

    fn write_frames(&mut self) -> Result<()> {
        let length = self.buffer.len();
        let end = self.position();
        // As much again as the file has: that of an idle member stays small. Marks follow large writes too.
        if end > self.size && self.is_dirty && length <= SMALL_WRITE {
            self.buffer.resize(length + usize::try_from(end).unwrap_or(ZEROS_AHEAD).min(ZEROS_AHEAD), 0);
        }
        write_full(&*self.segment.file, &self.buffer, self.written).map_err(self.segment.failed("write"))?;
        self.size = self.size.max(self.position());
        self.written = end;
        self.buffer.clear();
        Ok(())
    }

    fn limit(&self, what: &'static str) -> EncryptedFsError {
        EncryptedFsError::Limit { path: self.segment.path.clone(), what }
    }
}
