//! The stored form of a bucket: the byte 1, and then in Snappy's raw format
//!
//! ```text
//! keys and values, in turn | the end (2, BE) of each | the number (1) of keys
//! ```

use crate::engine::state::stored_keys::Item;

const FORMAT: u8 = 1;

/// [`Removals`](super::Removals) has a bit for each.
const MAX_KEYS: usize = u128::BITS as usize;

/// Keys in order with their values.
#[derive(Clone, Default)]
pub struct Bucket {
    bytes: Vec<u8>,
    /// Zero, and the end of each key and each value.
    offsets: Vec<u16>,
}

impl Bucket {
    /// `None` if it is corrupted.
    pub fn decode(stored: &[u8]) -> Option<Self> {
        let compressed = stored.strip_prefix(&[FORMAT])?;
        if snap::raw::decompress_len(compressed).ok()? > usize::from(u16::MAX) {
            return None;
        }
        let mut bytes = snap::raw::Decoder::new().decompress_vec(compressed).ok()?;
        let keys = Some(usize::from(bytes.pop()?)).filter(|keys| (1..=MAX_KEYS).contains(keys))?;
        let length = bytes.len().checked_sub(4 * keys)?;
        let ends = bytes[length..].as_chunks().0.iter().copied().map(u16::from_be_bytes);
        let offsets = Vec::from_iter([0].into_iter().chain(ends));
        bytes.truncate(length);
        (offsets.is_sorted() && usize::from(offsets[2 * keys]) == length).then_some(Self { bytes, offsets })
    }

    /// The number of its keys.
    pub fn count(&self) -> usize {
        self.offsets.len() / 2
    }

    /// The bytes of its keys and values.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The key and the value at a position.
    #[inline]
    pub fn item(&self, position: usize) -> Item<'_> {
        let [start, middle, end] = [0, 1, 2].map(|step| usize::from(self.offsets[2 * position + step]));
        (&self.bytes[start..middle], &self.bytes[middle..end])
    }

    /// Its keys and values in order.
    pub fn items(&self) -> impl Iterator<Item = Item<'_>> {
        (0..self.count()).map(|position| self.item(position))
    }

    /// The number of its keys that are less than `key`.
    pub fn rank(&self, key: &[u8]) -> usize {
        let mut low = 0;
        let mut high = self.count();
        while low < high {
            let middle = low.midpoint(high);
            if self.item(middle).0 < key { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// The position of `key`, if it has it.
    pub fn position(&self, key: &[u8]) -> Option<usize> {
        Some(self.rank(key)).filter(|position| *position < self.count() && self.item(*position).0 == key)
    }
}

/// Makes buckets, one after the other.
pub struct NewBucket {
    bytes: Vec<u8>,
    ends: Vec<u8>,
    encoder: snap::raw::Encoder,
}

impl Default for NewBucket {
    fn default() -> Self {
        Self { bytes: Vec::new(), ends: Vec::new(), encoder: snap::raw::Encoder::new() }
    }
}

impl NewBucket {
    /// How many of the first keys fit into one of `max_bytes`, given their sizes with their values.
    pub fn fitting(sizes: impl Iterator<Item = usize>, max_bytes: usize) -> usize {
        let totals = sizes.scan(0, |total, size| {
            *total += size;
            Some(*total)
        });
        totals.take(MAX_KEYS).take_while(|total| *total <= max_bytes).count()
    }

    /// The stored form of ascending keys that [fit](Self::fitting); `None` if there are none.
    pub fn encode<'i>(&mut self, items: impl Iterator<Item = Item<'i>>) -> Option<Vec<u8>> {
        let Self { bytes, ends, encoder } = self;
        bytes.clear();
        ends.clear();
        for part in items.flat_map(|(key, value)| [key, value]) {
            bytes.extend_from_slice(part);
            ends.extend_from_slice(&u16::try_from(bytes.len()).expect("the keys fit").to_be_bytes());
        }
        let keys = ends.len() / 4;
        assert!(keys <= MAX_KEYS, "the keys fit");
        bytes.extend_from_slice(ends);
        bytes.push(keys as u8);
        let mut stored = vec![FORMAT; 1 + snap::raw::max_compress_len(bytes.len())];
        let length = encoder.compress(bytes, &mut stored[1..]).expect("there is room for the worst case");
        (keys > 0).then(|| stored[..=length].to_vec())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEMS: [Item<'static>; 3] = [(b"a", b"one"), (b"bb", b""), (b"d", b"three")];

    #[test]
    fn the_format_stays() {
        let stored = b"\x01\x19\x60aonebbdthree\0\x01\0\x04\0\x06\0\x06\0\x07\0\x0c\x03";
        assert!(Bucket::decode(stored).unwrap().items().eq(ITEMS));
    }

    #[test]
    fn keys_are_found_by_their_order() {
        let bucket = Bucket::decode(&NewBucket::default().encode(ITEMS.into_iter()).unwrap()).unwrap();
        let keys = ["", "a", "b", "bb", "c", "d", "e"].map(str::as_bytes);
        assert_eq!(keys.map(|key| bucket.rank(key)), [0, 0, 1, 1, 2, 2, 3]);
        assert_eq!(keys.map(|key| bucket.position(key)), [None, Some(0), None, Some(1), None, Some(2), None]);
        assert_eq!(NewBucket::default().encode([].into_iter()), None);
    }

    #[test]
    fn damage_causes_no_panic() {
        let stored = NewBucket::default().encode(ITEMS.into_iter()).unwrap();
        for position in 0..stored.len() {
            assert!(Bucket::decode(&stored[..position]).is_none());
            for byte in 0..=u8::MAX {
                let mut damaged = stored.clone();
                damaged[position] = byte;
                Bucket::decode(&damaged).iter().for_each(|bucket| bucket.items().for_each(drop));
            }
        }
    }
}
