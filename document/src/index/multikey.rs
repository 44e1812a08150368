//! The fields of an index whose paths traverse arrays, as bits: in the lower half bit n for the nth field, in the upper
//! half the same for nested arrays.

use crate::limits::MAX_INDEX_FIELDS;

/// The bits after another array in the path of the field at `position`.
pub(super) fn met_array(bits: u64, position: usize) -> u64 {
    let nested = if has_array(bits, position) { 1 << (MAX_INDEX_FIELDS + position) } else { 0 };
    bits | 1 << position | nested
}

/// Whether the path of the field at `position` traverses an array in any document.
pub(crate) fn has_array(bits: u64, position: usize) -> bool {
    bits >> position & 1 == 1
}

/// Whether it traverses a nested array.
pub(crate) fn has_nested_array(bits: u64, position: usize) -> bool {
    bits >> (MAX_INDEX_FIELDS + position) & 1 == 1
}

/// The bits that allow the field at `position` any arrays.
pub(crate) fn any_arrays(position: usize) -> u64 {
    met_array(met_array(0, position), position)
}
