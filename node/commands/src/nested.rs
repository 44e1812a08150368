//! Writes nested BSON into one buffer. The `bson` crate would copy a batch of 16 MiB once for each level.

use std::fmt::Display;
use std::io::Write as _;

use bson::RawDocument;
use bson::spec::ElementType;

/// A document that is being written.
pub struct Nested {
    bytes: Vec<u8>,
    /// Where the open documents and arrays start.
    starts: Vec<usize>,
}

impl Nested {
    /// An empty document with room for `bytes`.
    pub fn with_capacity(bytes: usize) -> Self {
        let mut bytes = Vec::with_capacity(bytes);
        bytes.extend([0; 4]);
        Self { bytes, starts: vec![0] }
    }

    /// Starts a document or an array, which gets the following fields.
    pub fn open(&mut self, kind: ElementType, name: &str) {
        self.name(kind, name);
        self.starts.push(self.bytes.len());
        self.bytes.extend([0; 4]);
    }

    /// Adds the fields of `document`.
    pub fn append(&mut self, document: &RawDocument) {
        let bytes = document.as_bytes();
        self.bytes.extend(&bytes[4..bytes.len() - 1]);
    }

    /// Adds a field whose value is `document`.
    pub fn document(&mut self, name: impl Display, document: &RawDocument) {
        self.name(ElementType::EmbeddedDocument, name);
        self.bytes.extend(document.as_bytes());
    }

    /// Ends what was opened last.
    pub fn close(&mut self) {
        let Some(start) = self.starts.pop() else { return };
        self.bytes.push(0);
        let length = i32::try_from(self.bytes.len() - start).unwrap_or(i32::MAX);
        self.bytes[start..start + 4].copy_from_slice(&length.to_le_bytes());
    }

    /// Ends the whole document.
    pub fn finish(mut self) -> Vec<u8> {
        self.close();
        self.bytes
    }

    fn name(&mut self, kind: ElementType, name: impl Display) {
        self.bytes.push(kind as u8);
        // Writing to a vector can't fail.
        let _ = write!(self.bytes, "{name}\0");
    }
}
