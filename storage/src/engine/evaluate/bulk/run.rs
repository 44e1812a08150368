//! New keys and values in one buffer, which spares each of them its allocations.

use bytes::Bytes;

/// A key with its value.
pub struct NewKey {
    pub key: Bytes,
    pub value: Bytes,
    fields_length: usize,
}

impl NewKey {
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

    pub fn new(prefix: Vec<u8>) -> Self {
        Self { prefix, bytes: Vec::new(), places: Vec::new() }
    }

    /// Adds the key of the prefix, `fields` and `rest`.
    pub fn push(&mut self, fields: &[u8], rest: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        let [prefix_end, fields_end, key_end, end] = [&self.prefix, fields, rest, value].map(|piece| {
            self.bytes.extend_from_slice(piece);
            self.bytes.len()
        });
        let mut head = [0; 16];
        let length = head.len().min(key_end - prefix_end);
        head[..length].copy_from_slice(&self.bytes[prefix_end..prefix_end + length]);
        let (head, number) = (u128::from_be_bytes(head), self.places.len());
        self.places.push(Place { head, start, fields_end, key_end, end, number });
    }

    /// The keys in order. If there are `values`, they replace those that were pushed, in the same order.
    pub fn sorted(mut self, values: &[Bytes]) -> Vec<NewKey> {
        let bytes = Bytes::from(self.bytes);
        let key = |place: &Place| &bytes[place.start..place.key_end];
        self.places.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| key(a).cmp(key(b))));
        let new = |place: &Place| NewKey {
            key: bytes.slice(place.start..place.key_end),
            value: values
                .get(place.number)
                .map_or_else(|| bytes.slice(place.key_end..place.end), Bytes::clone),
            fields_length: place.fields_end - place.start,
        };
        self.places.iter().map(new).collect()
    }
}
