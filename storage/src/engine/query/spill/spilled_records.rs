//! Records in a temporary file.
//!
//! ```text
//! length (4, LE)  record  length  record …
//! ```

use std::sync::Arc;

use coffer_document::Temporary;

use super::{Spill, spilled_file::SpilledFile};
use crate::{
    encrypted_fs::direct::{FileStream, NewFile},
    error::StorageError,
};

/// Records that were written in sequence. The file exists as long as this or one of its readers.
pub struct SpilledRecords {
    file: Arc<SpilledFile>,
    /// Until it is read.
    writer: Option<NewFile>,
    bytes: u64,
    count: u64,
}

impl SpilledRecords {
    /// Creates an empty file.
    ///
    /// # Errors
    /// There is no space, or the disk fails.
    pub fn new(spill: &Spill) -> Result<Self, StorageError> {
        let mut file = SpilledFile::new(&spill.folder, spill.files()?)?;
        file.reserve(1)?;
        let writer = file.files.create(&file.path)?;
        Ok(Self { file: Arc::new(file), writer: Some(writer), bytes: 0, count: 0 })
    }

    /// Finishes writing, so that the file isn't open until it is read.
    ///
    /// # Errors
    /// The disk fails.
    pub fn close(&mut self) -> Result<(), StorageError> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        writer.close()?;
        if let Some(file) = Arc::get_mut(&mut self.file) {
            file.settle(self.bytes);
        }
        Ok(())
    }

    /// Whether there are no records.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

fn written_late() -> StorageError {
    StorageError::io("write a temporary file", std::io::Error::other("it is already being read"))
}

impl Temporary for SpilledRecords {
    type Error = StorageError;
    type Records = RecordReader;

    fn append(&mut self, record: &[u8]) -> Result<(), StorageError> {
        let writer = self.writer.as_ref().ok_or_else(written_late)?;
        let file = Arc::get_mut(&mut self.file).ok_or_else(written_late)?;
        let length = u32::try_from(record.len()).map_err(|_| {
            StorageError::io("write a temporary file", std::io::ErrorKind::FileTooLarge.into())
        })?;
        self.bytes += 4 + record.len() as u64;
        file.reserve(self.bytes)?;
        writer.append(&length.to_le_bytes())?;
        writer.append(record)?;
        self.count += 1;
        Ok(())
    }

    fn records(&mut self) -> Result<RecordReader, StorageError> {
        self.close()?;
        let stream = self.file.files.stream(&self.file.path)?;
        Ok(RecordReader { stream, left: self.count, _file: self.file.clone() })
    }
}

/// Reads records from the first.
pub struct RecordReader {
    stream: FileStream,
    left: u64,
    /// Keeps it.
    _file: Arc<SpilledFile>,
}

impl RecordReader {
    /// Whether all were read.
    pub fn is_done(&self) -> bool {
        self.left == 0
    }

    fn fill(&mut self, buffer: &mut [u8]) -> Result<(), StorageError> {
        // An unsynced file can end early without an error.
        match self.stream.read(buffer)? == buffer.len() {
            true => Ok(()),
            false => Err(StorageError::io("read a temporary file", std::io::ErrorKind::UnexpectedEof.into())),
        }
    }

    fn read(&mut self) -> Result<Vec<u8>, StorageError> {
        let mut length = [0; 4];
        self.fill(&mut length)?;
        let mut record = vec![0; u32::from_le_bytes(length) as usize];
        self.fill(&mut record)?;
        Ok(record)
    }
}

impl Iterator for RecordReader {
    type Item = Result<Vec<u8>, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let record = self.read();
        // After an unreadable record, nothing more can be read.
        self.left = if record.is_ok() { self.left - 1 } else { 0 };
        Some(record)
    }
}
