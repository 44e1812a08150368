//! Reads the records of a segment, and distinguishes a torn tail from corruption as [`super::super::stream_reader`] does.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};

use super::super::error::{EncryptedFsError, Result};
use super::super::frame::{FRAME_HEAD, FRAME_OVERHEAD, FrameHead};
use super::super::header::HEADER_LEN;
use super::super::read_buffer::ReadBuffer;
use super::super::stream_reader::find_mark;
use super::{LENGTH_BYTES, Segment};

/// The place of a frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) offset: u64,
    pub(super) index: u32,
}

/// The largest record for which memory is taken before the record is read. No entry of the log is larger.
const MOST_RESERVED: usize = 64 << 20;

/// Reads a segment from one of its frames on.
pub(crate) struct SegmentReader {
    pub(super) segment: Arc<Segment>,
    window: ReadBuffer,
    next: Place,
    /// The frame after the last one that ends with a whole record.
    pub(super) whole: Place,
    /// The highest offset that a frame declares as synced.
    pub(super) synced: u64,
    /// Plaintext that was not returned yet.
    plain: BytesMut,
}

impl SegmentReader {
    /// Starts at the first frame.
    pub(crate) fn new(segment: Arc<Segment>) -> Self {
        Self::at(segment, HEADER_LEN as u64)
    }

    /// Starts at the frame at `offset`, which must start with a record.
    pub(crate) fn at(segment: Arc<Segment>, offset: u64) -> Self {
        let next = Place { offset, index: 0 };
        Self { segment, window: ReadBuffer::default(), next, whole: next, synced: 0, plain: BytesMut::new() }
    }

    /// The next record; `None` at the end, torn or not. Only for a segment that is not being written.
    pub(crate) fn next_or_end(&mut self) -> Result<Option<Bytes>> {
        if let Some(record) = self.next_valid()? {
            return Ok(Some(record));
        }
        let Segment { file, path, .. } = &*self.segment;
        match find_mark(&**file, path, &mut self.window, self.next.offset)? {
            true => Err(self.damaged()),
            false => Ok(None),
        }
    }

    /// The next record, which is known to have been written.
    pub(crate) fn next_written(&mut self) -> Result<Bytes> {
        self.next_valid()?.ok_or_else(|| self.damaged())
    }

    fn damaged(&self) -> EncryptedFsError {
        EncryptedFsError::damaged(&self.segment.path, self.next.offset, "a synced frame fails authentication")
    }

    fn next_valid(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some((length, rest)) = self.plain.split_first_chunk::<LENGTH_BYTES>() {
                let length = u32::from_le_bytes(*length) as usize;
                let missing = length.saturating_sub(rest.len());
                if missing == 0 {
                    self.plain.advance(LENGTH_BYTES);
                    return Ok(Some(self.plain.split_to(length).freeze()));
                }
                // A buffer that grew frame by frame would leave as much memory again with the allocator.
                if length <= MOST_RESERVED {
                    self.plain.reserve(missing + FRAME_OVERHEAD);
                }
            }
            if self.plain.is_empty() {
                self.whole = self.next;
            }
            if !self.read_frame()? {
                return Ok(None);
            }
        }
    }

    /// Adds the plaintext of the next frame; false if there is no valid one.
    fn read_frame(&mut self) -> Result<bool> {
        let Segment { file, path, .. } = &*self.segment;
        let offset = self.next.offset;
        let bytes = self.window.get(&**file, path, offset, FRAME_HEAD)?;
        let Some(head) = FrameHead::decode(bytes, offset) else { return Ok(false) };
        let frame = self.window.get(&**file, path, offset, FRAME_OVERHEAD + head.len as usize)?;
        let before = self.plain.len();
        self.plain.extend_from_slice(frame.get(FRAME_HEAD..).unwrap_or_default());
        if self.segment.unseal(&head, offset, &mut self.plain[before..]).is_err() {
            self.plain.truncate(before);
            return Ok(false);
        }
        self.plain.truncate(before + head.len as usize);
        self.synced = self.synced.max(head.synced);
        self.next = Place { offset: offset + head.physical_len(), index: head.index().wrapping_add(1) };
        Ok(true)
    }
}
