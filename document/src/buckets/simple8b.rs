//! Simple-8b (Anh and Moffat, 2010), as compressed columns have it: words of 64 bits with numbers of one width.
//!
//! The lowest four bits select the width. After 7 and 8, four more can select numbers that end with a count of their
//! trailing zeros. After 15, they count repetitions. A number whose bits are all set stands for a missing one.

use std::{collections::VecDeque, iter};

const WIDTHS: [u32; 14] = [1, 2, 3, 4, 5, 6, 7, 8, 10, 12, 15, 20, 30, 60];
const WIDTHS_WITH_ZEROS: [u32; 9] = [6, 7, 8, 9, 11, 14, 18, 28, 56];
const REPETITIONS: usize = 120;

/// Appends the numbers of a word; `None` if it is malformed. `last` is the number before them.
pub fn decode(word: u64, last: Option<u128>, numbers: &mut VecDeque<Option<u128>>) -> Option<()> {
    let selector = (word & 15) as usize;
    let extension = (word >> 4 & 15) as usize;
    // Where the numbers start, their width, that of their count, and how many zeros a unit of it means.
    let (start, width, count_width, unit) = match (selector, extension) {
        (15, _) => {
            numbers.extend(iter::repeat_n(last, (extension + 1) * REPETITIONS));
            return Some(());
        }
        (7 | 8, 0) => (8, WIDTHS[selector - 1], 0, 0),
        (7, 1..=9) => (8, WIDTHS_WITH_ZEROS[extension - 1], 4, 1),
        (8, 1..=7) => (8, WIDTHS_WITH_ZEROS[extension + 1], 4, 4),
        (8, 8..=13) => (8, WIDTHS_WITH_ZEROS[extension - 5], 5, 4),
        (0 | 7 | 8, _) => return None,
        _ => (4, WIDTHS[selector - 1], 0, 0),
    };
    let ones = |width: u32| (1_u64 << width) - 1;
    numbers.extend((0..(64 - start) / width).map(|place| {
        let bits = word >> (start + place * width) & ones(width);
        (bits != ones(width)).then(|| u128::from(bits >> count_width) << ((bits & ones(count_width)) * unit))
    }));
    Some(())
}
