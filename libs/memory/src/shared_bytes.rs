//! Bytes that a cache shares with its readers.

use std::{ops::Deref, sync::Arc};

/// The end of a shared buffer. A cache keeps a key and its value in one buffer, and lends the value without a copy.
#[derive(Clone, Default)]
pub struct SharedBytes {
    buffer: Arc<[u8]>,
    start: usize,
}

impl SharedBytes {
    /// The bytes of `buffer` from `start` on. `start` must not exceed the buffer's length.
    pub fn new(buffer: Arc<[u8]>, start: usize) -> Self {
        Self { buffer, start }
    }
}

impl From<&[u8]> for SharedBytes {
    fn from(bytes: &[u8]) -> Self {
        Self::new(bytes.into(), 0)
    }
}

impl Deref for SharedBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.buffer[self.start..]
    }
}
