//! The key under which a document is stored, and with which its index entries end.
//!
//! ```text
//! by `_id`             encoded _id
//! in insertion order   marker (1)  sequence number (2 to 8, BE)  encoded _id
//! ```
//!
//! The marker gives the length of the number, and is below the first byte of every encoded value. So keys ascend with
//! their numbers, and a key shows which kind it is. The `_id` stays in the key, so that indexes can cover it.

use crate::{KeyRange, compare::TypeClass};

/// Above the byte with which the store marks positions of scans.
const FIRST_MARKER: u8 = 0x02;

/// The bytes of a number, for each marker.
const LENGTHS: [usize; (TypeClass::MinKey as u8 - FIRST_MARKER) as usize] = [2, 3, 4, 5, 6, 8];

/// The start of the key of the document with this sequence number.
pub fn sequence_key(sequence: u64) -> Vec<u8> {
    let needed = 8 - sequence.leading_zeros() as usize / 8;
    let (marker, length) =
        (FIRST_MARKER..).zip(LENGTHS).find(|(_, length)| *length >= needed).expect("the last has 8 bytes");
    [&[marker], &sequence.to_be_bytes()[8 - length..]].concat()
}

/// The start of a record key, which is empty without a sequence number, and the encoded `_id`.
pub fn split_record_key(key: &[u8]) -> (&[u8], &[u8]) {
    let length = key.first().and_then(|marker| LENGTHS.get(usize::from(marker.checked_sub(FIRST_MARKER)?)));
    key.split_at(length.map_or(0, |length| key.len().min(1 + length)))
}

/// The sequence number in a record key; 0 if it has none.
pub fn sequence_of(key: &[u8]) -> u64 {
    split_record_key(key).0.iter().skip(1).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

impl KeyRange {
    /// All record keys with a sequence number.
    pub fn insertion_order() -> Self {
        Self { lower: vec![FIRST_MARKER], upper: vec![TypeClass::MinKey.tag()] }
    }

    /// Whether it is a part of [`KeyRange::insertion_order`], and no range of `_id`s.
    pub fn is_in_insertion_order(&self) -> bool {
        !split_record_key(&self.lower).0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use bson::Bson;

    use super::*;
    use crate::encode_key;

    #[test]
    fn keys_ascend_with_their_numbers_and_keep_their_id() {
        let numbers = (0..64).flat_map(|bits| [(1_u64 << bits) - 1, 1 << bits]).skip(2).chain([u64::MAX]);
        let keys: Vec<_> = numbers.map(sequence_key).collect();
        assert!(keys.is_sorted_by(|a, b| a < b && !b.starts_with(a)));
        assert_eq!(sequence_key(0x01_0203), [3, 1, 2, 3]);
        for id in [Bson::MinKey, Bson::Int32(2), Bson::MaxKey].map(|id| encode_key(&id).unwrap()) {
            assert_eq!(split_record_key(&id), (&[][..], &id[..]));
            for start in &keys {
                let key = [&start[..], &id].concat();
                assert!(KeyRange::insertion_order().contains(&key));
                assert_eq!(split_record_key(&key), (&start[..], &id[..]));
            }
        }
        assert!(
            KeyRange::insertion_order().is_in_insertion_order() && !KeyRange::full().is_in_insertion_order()
        );
    }
}
