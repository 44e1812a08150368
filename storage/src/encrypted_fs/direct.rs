//! Encrypted files without RocksDB: for the temporary files of long reads, for backlogs, and for benchmarks, which would otherwise
//! measure RocksDB.

use std::path::Path;
use std::sync::Arc;

use coffer_disk::Disk;

use super::error::Result;
use super::file_system::FileSystem;
use super::file_traits::{RandomRead, SequentialRead, Writable};
use super::key::KeySource;

/// The files of an instance, as its environment opens them for RocksDB.
pub struct Files(FileSystem);

impl Files {
    /// Without `keys`, files are not encrypted.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, keys: Option<Arc<dyn KeySource>>) -> Self {
        Self(FileSystem::new(disk, keys))
    }

    /// Creates or truncates a file. Its name determines its layout: chunks for `.sst`, frames for `.log`.
    ///
    /// # Errors
    /// The disk's.
    pub fn create(&self, path: &Path) -> Result<NewFile> {
        self.0.create(path).map(NewFile)
    }

    /// Opens a closed file for random access.
    ///
    /// # Errors
    /// The disk's, or the file is corrupted or encrypted with another key.
    pub fn open(&self, path: &Path) -> Result<OpenFile> {
        self.0.open_random(path).map(OpenFile)
    }

    /// Opens a closed file for sequential reading.
    ///
    /// # Errors
    /// As [`Files::open`].
    pub fn stream(&self, path: &Path) -> Result<FileStream> {
        self.0.open_sequential(path).map(FileStream)
    }
}

/// A file for sequential reading.
pub struct FileStream(Box<dyn SequentialRead>);

impl FileStream {
    /// Fills `buf` with the next plaintext, up to the end of the file; returns the number of bytes.
    ///
    /// # Errors
    /// The disk's, or the file is corrupted.
    pub fn read(&mut self, buf: &mut [u8]) -> Result<usize> {
        self.0.read(buf)
    }
}

/// A file for sequential writing. If dropped without [`NewFile::close`], it can lose its tail.
pub struct NewFile(Box<dyn Writable>);

impl NewFile {
    /// Appends bytes.
    ///
    /// # Errors
    /// The disk's.
    pub fn append(&self, data: &[u8]) -> Result<()> {
        self.0.append(data)
    }

    /// Writes appended bytes to the operating system; a file of chunks keeps the last one until it is closed.
    ///
    /// # Errors
    /// The disk's.
    pub fn flush(&self) -> Result<()> {
        self.0.flush()
    }

    /// Makes the appended bytes of a file of frames durable.
    ///
    /// # Errors
    /// The disk's.
    pub fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    /// Writes everything to the operating system and closes the file.
    ///
    /// # Errors
    /// The disk's.
    pub fn close(&self) -> Result<()> {
        self.0.close()
    }
}

/// A file for random access.
pub struct OpenFile(Box<dyn RandomRead>);

impl OpenFile {
    /// Fills `buf` with the plaintext from byte `offset`, up to the end of the file; returns the number of bytes.
    ///
    /// # Errors
    /// The disk's, or a chunk fails authentication.
    pub fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<usize> {
        self.0.read_at(offset, buf)
    }
}
