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

/// The skips of one block.
#[derive(Default)]
pub struct Skips {
    first_number: Number,
    /// Where the skips are in the block. The postings follow the skips.
    place: Range<usize>,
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
        Ok(Self { first_number, place: end - table.len()..end })
    }

    /// Where the block's postings begin.
    pub fn postings_start(&self) -> usize {
        self.place.end
    }

    /// The last skip before `target`: the number of the skip's posting, and where that posting ends in `block`.
    #[inline(always)]
    pub fn last_before(&self, block: &[u8], target: Number) -> Option<(Number, usize)> {
        let skips = block[self.place.clone()].as_chunks::<SKIP_BYTES>().0;
        let distance = target.checked_sub(self.first_number)?;
        let distance_of = |skip: &[u8; SKIP_BYTES]| u64::from(u16::from_le_bytes([skip[0], skip[1]]));
        // Most columns have a posting for every number. Then all of these skips are before the target, and no search is needed.
        let possible = &skips[..skips.len().min(distance as usize / POSTINGS_PER_SKIP)];
        let mut last = possible.last()?;
        if distance_of(last) >= distance {
            last = possible[..possible.partition_point(|skip| distance_of(skip) < distance)].last()?;
        }
        let end = self.place.end + usize::from(u16::from_le_bytes([last[2], last[3]]));
        Some((self.first_number + distance_of(last), end.min(block.len())))
    }

    /// Finds the first posting from `target` on among the postings between the [last skip](Self::last_before) and the next skip. Returns
    /// the posting's number and the place of its payload in `block`. Returns `None` unless these postings include the wanted posting, and
    /// all have distances and lengths of one byte.
    ///
    /// A processor can't predict after how many postings a loop would stop. Decoding all postings without a branch is quicker.
    #[inline(always)]
    pub fn find(&self, block: &[u8], target: Number) -> Option<(Number, Range<usize>)> {
        let (mut number, mut end) = self.last_before(block, target)?;
        let mut postings = [(0, 0, 0); POSTINGS_PER_SKIP];
        let mut passed = 0;
        let mut all_bits = 0;
        for posting in &mut postings {
            let [distance, length] = *block.get(end..)?.first_chunk()?;
            let start = end + 2;
            number = number.wrapping_add(distance.into());
            end = start + usize::from(length);
            *posting = (number, start, end);
            passed += usize::from(number < target);
            all_bits |= distance | length;
        }
        let (number, start, end) = *postings.get(passed)?;
        (all_bits < 0x80 && end <= block.len()).then_some((number, start..end))
    }
}
