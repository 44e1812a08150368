//! What everything here is measured in both of.

/// Whether files are encrypted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    /// As a member has them.
    Sealed,
    /// Byte for byte as RocksDB writes them: what encryption is to be compared with.
    Plain,
}

impl Form {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Sealed, Self::Plain];

    /// The name in results.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sealed => "sealed",
            Self::Plain => "plain",
        }
    }
}
