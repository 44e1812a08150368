//! Converts keys of single fields to ranges of whole keys.

use super::{Edge, KeyRange, access::Access, bound::Bound, point};
use crate::{
    index::{FieldKind, IndexField, hash_of_key},
    key_encoding::KeyWriter,
};

/// An interval of one field's keys, as index bytes.
struct Part {
    lower: Vec<u8>,
    upper: Vec<u8>,
    is_point: bool,
}

/// The ascending ranges of an access; separately for each list of keys for the first `fixed` fields, with its length in
/// bytes.
pub(super) fn ranges(access: &Access<'_>, fixed: usize) -> Vec<(usize, Vec<KeyRange>)> {
    let fields = access.index.fields();
    let (first, rest) = access.bounds.split_at(fixed);
    let starts = extend(vec![Vec::new()], first, fields);
    let grouped = starts.into_iter().map(|start| {
        let length = start.len();
        (length, ranges_after(start, rest, &fields[fixed..]))
    });
    grouped.collect()
}

/// The ranges of the keys that continue `start` within `bounds`.
pub(super) fn ranges_after(start: Vec<u8>, bounds: &[Bound<'_>], fields: &[IndexField]) -> Vec<KeyRange> {
    let Some((last, points)) = bounds.split_last() else {
        return vec![if start.is_empty() { KeyRange::full() } else { KeyRange::starting_with(start) }];
    };
    let last = parts(last, &fields[points.len()]);
    let mut starts = extend(vec![start], points, fields);
    // The most common long list, an `$in` on the first field, is not copied.
    if starts.pop_if(|start| start.is_empty()).is_some() {
        let range = |Part { lower, upper, is_point }| match is_point {
            true => KeyRange::starting_with(lower),
            false => KeyRange { lower, upper },
        };
        return last.into_iter().map(range).collect();
    }
    let ranges = starts.iter().flat_map(|start| {
        last.iter().map(|part| {
            let lower = [start.as_slice(), &part.lower].concat();
            if part.is_point {
                KeyRange::starting_with(lower)
            } else {
                KeyRange { lower, upper: [start.as_slice(), &part.upper].concat() }
            }
        })
    });
    ranges.collect()
}

/// Combines each of `starts` with each list of keys for the following fields.
fn extend(mut starts: Vec<Vec<u8>>, points: &[Bound<'_>], fields: &[IndexField]) -> Vec<Vec<u8>> {
    for (bound, field) in points.iter().zip(fields) {
        let parts = parts(bound, field);
        starts = starts
            .iter()
            .flat_map(|start| parts.iter().map(|part| [start.as_slice(), &part.lower].concat()))
            .collect();
    }
    starts
}

/// The keys of a field in the order of the index.
fn parts(bound: &Bound<'_>, field: &IndexField) -> Vec<Part> {
    let part = |lower: &Edge, upper: &Edge, is_point| {
        let mut part = Part { lower: Vec::new(), upper: Vec::new(), is_point };
        lower.write(&mut part.lower);
        upper.write(&mut part.upper);
        part
    };
    match field.kind {
        FieldKind::Ascending | FieldKind::Term | FieldKind::Cell | FieldKind::LeafPath | FieldKind::Leaf => {
            bound
                .keys
                .intervals
                .iter()
                .map(|range| part(&range.0, &range.1, point(range).is_some()))
                .collect()
        }
        FieldKind::Descending => {
            let complemented = bound.keys.intervals.iter().rev().map(|range| match point(range) {
                Some(key) => {
                    let key = key.iter().map(|byte| !byte).collect();
                    Part { lower: key, upper: Vec::new(), is_point: true }
                }
                None => part(&range.1.complemented(), &range.0.complemented(), false),
            });
            complemented.collect()
        }
        FieldKind::Hashed => {
            let mut hashes: Vec<Vec<u8>> = bound
                .keys
                .intervals
                .iter()
                .filter_map(point)
                .map(|key| KeyWriter::hashed(hash_of_key(key)))
                .collect();
            hashes.sort_unstable();
            hashes.dedup();
            hashes.into_iter().map(|key| Part { lower: key, upper: Vec::new(), is_point: true }).collect()
        }
    }
}
