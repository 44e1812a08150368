//! The position of a scan, to continue it later with another iterator of the same snapshot.

use coffer_document::{Direction, KeyRange};

/// Where a scan continues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// It was not begun.
    #[default]
    Beginning,
    /// Behind this key.
    Behind(Vec<u8>),
    /// Including this key, which was read ahead and not used.
    With(Vec<u8>),
    /// Nowhere: all was read.
    End,
}

impl Progress {
    /// The remaining ranges of a scan.
    pub fn rest_of(&self, ranges: &[KeyRange], direction: Direction) -> Vec<KeyRange> {
        // No key is a prefix of another: a key with an appended zero is above the key and below all later ones.
        let above = |key: &[u8]| [key, &[0]].concat();
        let (lower, upper) = match (self, direction) {
            (Self::Beginning, _) => return ranges.to_vec(),
            (Self::End, _) => return Vec::new(),
            (Self::Behind(key), Direction::Forward) => (Some(above(key)), None),
            (Self::With(key), Direction::Forward) => (Some(key.clone()), None),
            (Self::Behind(key), Direction::Backward) => (None, Some(key.clone())),
            (Self::With(key), Direction::Backward) => (None, Some(above(key))),
        };
        let rest = ranges.iter().map(|range| KeyRange {
            lower: lower
                .as_ref()
                .map_or_else(|| range.lower.clone(), |lower| range.lower.clone().max(lower.clone())),
            upper: upper
                .as_ref()
                .map_or_else(|| range.upper.clone(), |upper| range.upper.clone().min(upper.clone())),
        });
        rest.filter(|range| range.lower < range.upper).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_begins_where_the_scan_was() {
        let range = |lower: &[u8], upper: &[u8]| KeyRange { lower: lower.to_vec(), upper: upper.to_vec() };
        let ranges = vec![range(b"b", b"d"), range(b"f", b"f\xff"), range(b"h", b"k")];
        let last = |n: usize| ranges[n..].to_vec();
        for (progress, forward, backward) in [
            (Progress::Beginning, ranges.clone(), ranges.clone()),
            (Progress::End, vec![], vec![]),
            (
                Progress::Behind(b"c".to_vec()),
                [vec![range(b"c\0", b"d")], last(1)].concat(),
                vec![range(b"b", b"c")],
            ),
            (
                Progress::With(b"c".to_vec()),
                [vec![range(b"c", b"d")], last(1)].concat(),
                vec![range(b"b", b"c\0")],
            ),
            (
                Progress::Behind(b"f".to_vec()),
                [vec![range(b"f\0", b"f\xff")], last(2)].concat(),
                ranges[..1].to_vec(),
            ),
            (Progress::With(b"f".to_vec()), last(1), vec![ranges[0].clone(), range(b"f", b"f\0")]),
        ] {
            assert!(progress.rest_of(&ranges, Direction::Forward) == forward, "forward: {progress:?}");
            assert!(progress.rest_of(&ranges, Direction::Backward) == backward, "backward: {progress:?}");
        }
    }
}
