//! Sizes as people write them.

use std::fmt;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

/// A size in bytes, written like `64MiB` or `1GiB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Size(pub u64);

/// The text is no size.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid size `{0}`: use a number with a unit, such as 512KiB, 64MiB or 1GiB")]
pub struct SizeError(String);

impl Size {
    /// `n` mebibytes.
    pub const fn mib(n: u64) -> Self {
        Self(n << 20)
    }

    /// As a length in memory.
    pub fn as_usize(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

/// Exact, in the largest binary unit that divides the size.
impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (shift, unit) in [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")] {
            if self.0 != 0 && self.0.trailing_zeros() >= shift {
                return write!(f, "{}{unit}", self.0 >> shift);
            }
        }
        write!(f, "{}B", self.0)
    }
}

impl TryFrom<String> for Size {
    type Error = SizeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        // A plain number is rejected, because its unit would be ambiguous.
        let unit = text.trim_end().ends_with(|c: char| c.is_ascii_alphabetic());
        match text.parse::<ByteSize>() {
            Ok(size) if unit => Ok(Self(size.as_u64())),
            _ => Err(SizeError(text.chars().take(64).collect())),
        }
    }
}

impl From<Size> for String {
    fn from(size: Size) -> Self {
        size.to_string()
    }
}

/// A size, or `auto` for one that follows from the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum AutoSize {
    /// `auto`.
    Auto,
    /// This size.
    Fixed(Size),
}

impl AutoSize {
    /// Its bytes; `automatic` for `auto`.
    pub fn or(self, automatic: u64) -> u64 {
        if let Self::Fixed(size) = self { size.0 } else { automatic }
    }
}

impl TryFrom<String> for AutoSize {
    type Error = SizeError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text == "auto" { Ok(Self::Auto) } else { text.try_into().map(Self::Fixed) }
    }
}

impl From<AutoSize> for String {
    fn from(size: AutoSize) -> Self {
        if let AutoSize::Fixed(size) = size { size.into() } else { "auto".to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_and_written_exactly() {
        for (text, bytes) in [("64MiB", 64 << 20), ("1GiB", 1 << 30), ("1025B", 1025), ("3KiB", 3072)] {
            let size = Size::try_from(text.to_owned()).unwrap();
            assert_eq!(size.0, bytes);
            assert_eq!(size.to_string(), text);
        }
        for bad in ["", "64", "much", "-1MiB", "64 parsecs"] {
            assert!(Size::try_from(bad.to_owned()).is_err(), "{bad}");
        }
    }
}
