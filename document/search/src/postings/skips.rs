//! The table with which a cursor jumps over most postings of a column's block.
//!
//! ```text
//! table      0, the length of the rest, the number of the block's first posting, skips
//! skip       a posting's distance from that first number (2), where the posting ends, counted from the end of the table (2)
//! ```
//!
//! A block may begin with a table. No posting has the distance 0, so the first byte tells a table from a posting.

use std::ops::Range;

use crate::{
    Number,
    codec::{read_bytes, read_varint, write_varint},
    error::Result,
};

/// A table has a skip for one in so many postings.
const POSTINGS_PER_SKIP: usize = 4;

const SKIP_BYTES: usize = 4;

/// The skips of one block that a cursor has not passed yet.
#[derive(Default)]
pub struct Skips {
    first_number: Number,
    /// Where the skips are in the block. The postings follow them.
    rest: Range<usize>,
}

impl Skips {
    /// Encodes the table for postings with these numbers, each with the offset of its end.
    pub fn encode(postings: &[(Number, usize)]) -> Vec<u8> {
        let Some(((first_number, _), (_, earlier))) = postings.first().zip(postings.split_last()) else {
            return Vec::new();
        };
        let mut table = Vec::new();
        write_varint(&mut table, *first_number);
        for (number, end) in earlier.iter().skip(POSTINGS_PER_SKIP - 1).step_by(POSTINGS_PER_SKIP) {
            let (Ok(distance), Ok(end)) = (u16::try_from(number - first_number), u16::try_from(*end)) else {
                break;
            };
            table.extend([distance, end].into_iter().flat_map(u16::to_le_bytes));
        }
        let mut out = vec![0];
        write_varint(&mut out, table.len() as u64);
        out.extend(table);
        out
    }

    /// Reads the table of a block. A block without a table has no skips.
    pub fn of_block(block: &[u8]) -> Result<Self> {
        let Some(mut rest) = block.strip_prefix(&[0]) else { return Ok(Self::default()) };
        let length = read_varint(&mut rest)?;
        let mut table = read_bytes(&mut rest, length as usize)?;
        let first_number = read_varint(&mut table)?;
        let end = block.len() - rest.len();
        Ok(Self { first_number, rest: end - table.len()..end })
    }

    /// Where the block's postings begin.
    pub fn postings_start(&self) -> usize {
        self.rest.end
    }

    /// Passes the skips before `target`. Returns the number of the last passed skip's posting, and where that posting ends in `block`.
    #[inline]
    pub fn pass(&mut self, block: &[u8], target: Number) -> Option<(Number, usize)> {
        let skips = block[self.rest.clone()].as_chunks::<SKIP_BYTES>().0;
        let number_of = |skip: &[u8; SKIP_BYTES]| {
            self.first_number.saturating_add(u16::from_le_bytes([skip[0], skip[1]]).into())
        };
        let passed = skips.iter().take_while(|skip| number_of(skip) < target).count();
        let last = skips[..passed].last()?;
        let end = self.rest.end + usize::from(u16::from_le_bytes([last[2], last[3]]));
        let number = number_of(last);
        self.rest.start += passed * SKIP_BYTES;
        Some((number, end.min(block.len())))
    }
}
