//! The two layouts of an encrypted file.

use std::path::Path;

/// The layout of an encrypted file. Selected by the name when a file is created, and read from the header afterwards,
/// because files are renamed (`.dbtmp`, `.trash`, ingestion).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum FileKind {
    /// Fixed chunks, for random access: `.sst`, `.blob`.
    Block = 1,
    /// Frames of variable length, for sequential access: WAL, MANIFEST, CURRENT, OPTIONS, IDENTITY, segments.
    Stream = 2,
}

impl FileKind {
    /// The layout of a new file with this name, and the best guess for a file with an unreadable header.
    pub(super) fn for_new(path: &Path) -> Self {
        let name = path.file_name().map(|n| n.as_encoded_bytes()).unwrap_or_default();
        let has = |part: &[u8]| name.windows(part.len()).any(|w| w == part);
        if has(b".sst") || has(b".blob") { Self::Block } else { Self::Stream }
    }

    /// From the byte in the header.
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Block),
            2 => Some(Self::Stream),
            _ => None,
        }
    }
}
