//! Encodes where the next part of a command continues; only this module reads the format.

use coffer_document::{Direction, DocumentError, KeyRange};
use coffer_proto::internal::v1::{ScanPlace, ScanPosition};
use prost::Message;

use crate::engine::state::Progress;

/// The first byte of a position that is more than an `_id`: no encoded `_id` starts with it.
const MARK: u8 = 0x01;

/// Parses `after` of a window, if present. A plain encoded `_id` is the format from before there were indexes, and
/// still the most common.
///
/// # Errors
/// `BadValue` for bytes that no result returned.
pub fn decode(after: &[u8]) -> Result<Option<ScanPosition>, DocumentError> {
    match after.split_first() {
        None => Ok(None),
        Some((&MARK, rest)) => ScanPosition::decode(rest)
            .map(Some)
            .map_err(|_| DocumentError::bad_value("the scan starts at an invalid position")),
        Some(_) => {
            let scan = ScanPlace { after: after.to_vec().into(), ..ScanPlace::default() };
            Ok(Some(ScanPosition { scans: vec![scan], ..ScanPosition::default() }))
        }
    }
}

/// The bytes of a position, which are never empty.
pub fn encode(position: &ScanPosition) -> Vec<u8> {
    if let ([ScanPlace { index_id: 0, after, done: false, with: false }], []) =
        (&position.scans[..], &position.first[..])
        && !after.is_empty()
        && !position.in_record_order
    {
        return after.to_vec();
    }
    let mut bytes = vec![MARK];
    bytes.extend(position.encode_to_vec());
    bytes
}

/// The position of a command that follows the record keys, and tests `key` next; the empty one is before all.
pub fn at_record(key: Vec<u8>) -> Vec<u8> {
    let scans = vec![ScanPlace { with: !key.is_empty(), after: key.into(), ..ScanPlace::default() }];
    encode(&ScanPosition { scans, in_record_order: true, ..ScanPosition::default() })
}

/// Whether `after` is a position among index entries, which can move past it.
pub fn is_in_index(after: &[u8]) -> bool {
    decode(after).ok().flatten().is_some_and(|position| position.scans.iter().any(|scan| scan.index_id != 0))
}

/// The remaining ranges of a scan.
pub fn left_of(ranges: &[KeyRange], direction: Direction, place: &ScanPlace) -> Vec<KeyRange> {
    progress(place).rest_of(ranges, direction)
}

/// Where a scan continues.
pub fn progress(place: &ScanPlace) -> Progress {
    match place {
        ScanPlace { done: true, .. } => Progress::End,
        ScanPlace { after, .. } if after.is_empty() => Progress::Beginning,
        ScanPlace { with: true, after, .. } => Progress::With(after.to_vec()),
        ScanPlace { after, .. } => Progress::Behind(after.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(index_id: u32, after: &[u8]) -> ScanPlace {
        ScanPlace { index_id, after: after.to_vec().into(), ..ScanPlace::default() }
    }

    #[test]
    fn positions_come_back_and_an_id_is_itself() {
        let id = coffer_document::encode_key(&bson::Bson::Int32(7)).unwrap();
        let by_id = ScanPosition { scans: vec![place(0, &id)], ..ScanPosition::default() };
        assert_eq!(encode(&by_id), id);
        let others = [
            ScanPosition { scans: vec![place(3, &id)], ..ScanPosition::default() },
            ScanPosition {
                scans: vec![place(0, &id)],
                first: vec![id.clone().into()],
                ranges: 7,
                in_record_order: false,
            },
            ScanPosition { in_record_order: true, ..by_id.clone() },
            ScanPosition { scans: vec![place(0, &id), place(3, &[])], ..ScanPosition::default() },
            ScanPosition {
                scans: vec![ScanPlace { done: true, ..place(0, &id) }],
                ..ScanPosition::default()
            },
            ScanPosition {
                scans: vec![ScanPlace { with: true, ..place(0, &id) }],
                ..ScanPosition::default()
            },
            ScanPosition::default(),
        ];
        for position in others.into_iter().chain([by_id]) {
            assert_eq!(decode(&encode(&position)).unwrap(), Some(position));
        }
        assert_eq!(decode(&[]).unwrap(), None);
        assert_eq!(decode(&[MARK, 0xff]).unwrap_err().code, 2);
    }

    #[test]
    fn what_is_left_begins_behind_the_place() {
        let range = |lower: &[u8], upper: &[u8]| KeyRange { lower: lower.to_vec(), upper: upper.to_vec() };
        let ranges = vec![range(b"b", b"d"), range(b"f", b"f\xff"), range(b"h", b"k")];
        for (after, expected) in [
            (&b""[..], ranges.clone()),
            (b"c", vec![range(b"c\0", b"d"), ranges[1].clone(), ranges[2].clone()]),
            (b"d", ranges[1..].to_vec()),
            (b"f", vec![range(b"f\0", b"f\xff"), ranges[2].clone()]),
            (b"z", vec![]),
        ] {
            assert!(left_of(&ranges, Direction::Forward, &place(0, after)) == expected, "behind {after:?}");
        }
        for (after, expected) in [
            (&b""[..], ranges.clone()),
            (b"i", vec![ranges[0].clone(), ranges[1].clone(), range(b"h", b"i")]),
            (b"f", ranges[..1].to_vec()),
            (b"b", vec![]),
        ] {
            assert!(left_of(&ranges, Direction::Backward, &place(0, after)) == expected, "before {after:?}");
        }
        let with = ScanPlace { with: true, ..place(0, b"f") };
        assert!(left_of(&ranges, Direction::Forward, &with) == ranges[1..], "with the first key of a range");
        let done = ScanPlace { done: true, ..ScanPlace::default() };
        assert!(left_of(&ranges, Direction::Forward, &done).is_empty());
    }
}
