//! New keys and values in one buffer, which spares each of them its allocations.

use bytes::Bytes;

/// The first key can be far larger than the others, or the only one.
const MAX_RESERVED_BYTES: usize = 512 << 10;

/// A key with its value.
pub struct NewKey {
    pub key: Bytes,
    pub value: Bytes,
    fields_length: usize,
}

impl NewKey {
    /// One that only the same key duplicates.
    pub fn whole(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        let key = key.into();
        Self { fields_length: key.len(), key, value: value.into() }
    }

    /// The start of the key that a duplicate would have too.
    pub fn fields(&self) -> &[u8] {
        &self.key[..self.fields_length]
    }
}

/// Keys with the same prefix, in any order.
pub struct Run {
    prefix: Vec<u8>,
    bytes: Vec<u8>,
    places: Vec<Place>,
    expected: usize,
}

/// Offsets in the buffer.
struct Place {
    /// The first bytes after the prefix, padded with zeros. Most comparisons end here.
    head: u128,
    start: usize,
    fields_end: usize,
    key_end: usize,
    end: usize,
    number: usize,
}

impl Run {
    /// The memory that a key takes beside its bytes.
    pub const OVERHEAD: usize = size_of::<NewKey>();

    /// For about `keys` of them.
    pub fn new(prefix: Vec<u8>, keys: usize) -> Self {
        Self { prefix, bytes: Vec::new(), places: Vec::new(), expected: keys }
    }

    /// Adds the key of the prefix, `fields` and `rest`.
    pub fn push(&mut self, fields: &[u8], rest: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        if start == 0 {
            // Growing would copy and wipe all of it several times.
            let bytes = self.prefix.len() + fields.len() + rest.len() + value.len();
            self.bytes.reserve(((bytes + bytes / 8) * self.expected).min(MAX_RESERVED_BYTES));
            self.places.reserve(self.expected.min(MAX_RESERVED_BYTES / size_of::<Place>()));
        }
        let [prefix_end, fields_end, key_end, end] = [&self.prefix, fields, rest, value].map(|piece| {
            self.bytes.extend_from_slice(piece);
            self.bytes.len()
        });
        let mut head = [0; 16];
        let length = head.len().min(key_end - prefix_end);
        head[..length].copy_from_slice(&self.bytes[prefix_end..prefix_end + length]);
        let head = u128::from_be_bytes(head);
        let number = self.places.len();
        self.places.push(Place { head, start, fields_end, key_end, end, number });
    }

    /// The keys in order.
    pub fn sorted(self) -> Vec<NewKey> {
        self.into_keys(|bytes, place| bytes.slice(place.key_end..place.end))
    }

    /// The same with other `values`, one for each key in the order of pushing.
    pub fn sorted_with(self, values: &[Bytes]) -> Vec<NewKey> {
        self.into_keys(|_, place| values[place.number].clone())
    }

    /// Lends the keys in order, with their values, each after the part of it up to the end of its `fields`.
    pub fn in_order(&mut self) -> impl Iterator<Item = (&[u8], (&[u8], &[u8]))> {
        self.sort();
        self.places.iter().map(|place| {
            let (key, value) = self.bytes[place.start..place.end].split_at(place.key_end - place.start);
            (&key[..place.fields_end - place.start], (key, value))
        })
    }

    fn sort(&mut self) {
        let key = |place: &Place| &self.bytes[place.start..place.key_end];
        self.places.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| key(a).cmp(key(b))));
    }

    fn into_keys(mut self, value: impl Fn(&Bytes, &Place) -> Bytes) -> Vec<NewKey> {
        self.sort();
        let bytes = Bytes::from(self.bytes);
        let new = |place: &Place| NewKey {
            key: bytes.slice(place.start..place.key_end),
            value: value(&bytes, place),
            fields_length: place.fields_end - place.start,
        };
        self.places.iter().map(new).collect()
    }
}
