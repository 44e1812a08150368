//! Open files as RocksDB sees them: plaintext bytes and logical offsets.

use std::io;

use super::error::{EncryptedFsError, Result};

/// A file read in order.
pub(super) trait SequentialRead: Send {
    /// Fills `buf`; fewer bytes always mean the end of the file. Other errors are returned even if some bytes were
    /// read.
    fn read(&mut self, buf: &mut [u8]) -> Result<usize>;

    /// Passes over `n` bytes.
    fn skip(&mut self, n: u64) -> Result<()> {
        let mut sink = vec![0u8; usize::try_from(n.min(64 << 10)).unwrap_or(64 << 10)];
        let mut left = n;
        while left > 0 {
            let want = usize::try_from(left).unwrap_or(usize::MAX).min(sink.len());
            match self.read(&mut sink[..want])? {
                0 => break,
                got => left -= got as u64,
            }
        }
        Ok(())
    }
}

/// A file for random access from several threads.
pub(super) trait RandomRead: Send + Sync {
    /// Fills `buf` from a logical offset, up to the end of the file.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize>;
    /// Logical size.
    fn len(&self) -> Result<u64>;
}

/// A file for sequential writing from several threads.
pub(super) trait Writable: Send + Sync {
    /// Adds bytes at the end.
    fn append(&self, data: &[u8]) -> Result<()>;
    /// Writes all appended bytes to the operating system.
    fn flush(&self) -> Result<()>;
    /// Makes all appended bytes durable.
    fn sync(&self) -> Result<()>;
    /// Writes everything to the operating system and closes the file; a second call has no effect.
    fn close(&self) -> Result<()>;
    /// Logical size.
    fn len(&self) -> u64;
}

/// The state after an I/O error: after a failed write or sync, the data on disk is unknown (a failed `fsync` may have
/// dropped the pages), so the file accepts no more writes.
#[derive(Debug, Default)]
pub(super) struct Poison(Option<(&'static str, io::ErrorKind, Option<i32>)>);

impl Poison {
    /// Refuses writes after a failure.
    pub(super) fn check(&self, path: &std::path::Path) -> Result<()> {
        match self.0 {
            None => Ok(()),
            Some((op, kind, code)) => {
                let source = code.map_or_else(|| kind.into(), io::Error::from_raw_os_error);
                Err(EncryptedFsError::Poisoned { path: path.to_owned(), op, source })
            }
        }
    }

    /// Stores the first failure.
    pub(super) fn set(&mut self, op: &'static str, error: &io::Error) {
        self.0.get_or_insert((op, error.kind(), error.raw_os_error()));
    }
}

/// Reads a random-access file sequentially (checkpoints copy block files this way).
pub(super) struct InOrder<R> {
    inner: R,
    offset: u64,
}

impl<R> InOrder<R> {
    pub(super) fn new(inner: R) -> Self {
        Self { inner, offset: 0 }
    }
}

impl<R: RandomRead> SequentialRead for InOrder<R> {
    fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        let n = self.inner.read_at(self.offset, buf)?;
        self.offset += n as u64;
        Ok(n)
    }

    fn skip(&mut self, n: u64) -> Result<()> {
        self.offset = self.offset.saturating_add(n).min(self.inner.len()?.max(self.offset));
        Ok(())
    }
}
