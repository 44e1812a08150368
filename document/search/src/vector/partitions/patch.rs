//! The latest changes of a partition, which spare most writes a new copy of the partition's block. All numbers are little-endian.
//!
//! ```text
//! count of removed codes (4)  count of added codes (4)  the removed codes' numbers (8 each)  the added codes, as in a block
//! ```

use super::super::block::{Block, Code, encode_codes};
use crate::{
    Number,
    error::{Result, SearchError},
};

/// A stored patch.
pub struct Patch<'a> {
    /// The numbers of the codes in the partition's block that no longer count.
    removed: &'a [[u8; 8]],
    /// Codes around the mean of the partition's block.
    pub added: Block<'a>,
}

impl<'a> Patch<'a> {
    /// Decodes the patch of `block`. No bytes stand for no changes.
    pub fn decode(bytes: &'a [u8], block: &Block<'a>) -> Result<Self> {
        let mut rest = if bytes.is_empty() { &[0; 8] } else { bytes };
        let mut split = || {
            let mut count = || Some(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?) as usize);
            let removed = count()?;
            let added = count()?;
            let removed = rest.split_off(..8 * removed)?.as_chunks().0;
            Some(Self { removed, added: Block::of_codes(block.mean, added, rest)? })
        };
        split().ok_or(SearchError::Damaged("a patch of a partition has the wrong length"))
    }

    /// `None` if there are no changes.
    pub fn encode(removed: &[Number], added: &[Code]) -> Option<Vec<u8>> {
        let mut out = Vec::from_iter(
            [removed.len(), added.len()].into_iter().flat_map(|count| (count as u32).to_le_bytes()),
        );
        out.extend(removed.iter().flat_map(|number| number.to_le_bytes()));
        encode_codes(added, &mut out);
        (!removed.is_empty() || !added.is_empty()).then_some(out)
    }

    pub fn removes(&self, number: Number) -> bool {
        self.removed.contains(&number.to_le_bytes())
    }

    pub fn removed(&self) -> Vec<Number> {
        self.removed.iter().map(|number| Number::from_le_bytes(*number)).collect()
    }
}
