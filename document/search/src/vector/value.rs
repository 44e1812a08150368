//! Vectors as documents and queries have them: arrays of numbers, or BSON's binary vectors.

use std::borrow::Cow;

use bson::{Bson, RawBsonRef, spec::BinarySubtype};

use super::{MAX_DIMENSIONS, Similarity, kernels};
use crate::{
    Definition,
    definition::VectorField,
    error::{Result, SearchError},
    keys,
    options::as_number,
};

/// With a longer vector, sums of products could overflow.
const MAX_SQUARED_LENGTH: f32 = 1e34;

/// The type of a vector's elements, by its number in BSON.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Element {
    Byte = 0x03,
    Bit = 0x10,
    Float = 0x27,
}

/// The vectors of one field that have one type of elements. A query is compared only with vectors of the query's own type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Space {
    /// The place of the field in the definition.
    place: u8,
    pub(super) element: Element,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Vector {
    pub(super) element: Element,
    dimensions: usize,
    /// The elements as BSON packs them, which is also how they are stored.
    pub bytes: Vec<u8>,
}

impl Element {
    fn of(number: u8) -> Option<Self> {
        [Self::Byte, Self::Bit, Self::Float].into_iter().find(|element| *element as u8 == number)
    }

    /// Packed elements as encoded floats.
    pub fn floats(self, bytes: &[u8], dimensions: usize) -> Result<Cow<'_, [[u8; 4]]>> {
        let floats: Cow<'_, [[u8; 4]]> = match self {
            Self::Float => Cow::Borrowed(bytes.as_chunks().0),
            Self::Byte => bytes.iter().map(|byte| f32::from(byte.cast_signed()).to_le_bytes()).collect(),
            Self::Bit => {
                let bits = bytes.iter().flat_map(|byte| (0..8).rev().map(move |shift| (byte >> shift) & 1));
                bits.take(dimensions).map(|bit| f32::from(bit).to_le_bytes()).collect()
            }
        };
        if floats.len() == dimensions {
            Ok(floats)
        } else {
            Err(SearchError::Damaged("a vector has the wrong length"))
        }
    }
}

impl Space {
    pub fn of(place: u8, vector: &Vector) -> Self {
        Self { place, element: vector.element }
    }

    /// The space of a key.
    pub fn of_key(key: &[u8]) -> Result<Self> {
        let space =
            key.get(1..3).and_then(|bytes| Some(Self { place: bytes[0], element: Element::of(bytes[1])? }));
        space.ok_or(SearchError::Damaged("a key names no type of vectors"))
    }

    pub fn field(self, definition: &Definition) -> Result<&VectorField> {
        definition
            .vectors
            .get(usize::from(self.place))
            .ok_or(SearchError::Damaged("a key names no vector field"))
    }

    /// The start of the space's keys of one kind.
    pub fn prefix(self, kind: u8) -> [u8; 3] {
        [kind, self.place, self.element as u8]
    }

    /// The space's key of one kind with this number.
    pub fn key(self, kind: u8, number: u64) -> Vec<u8> {
        keys::numbered(&self.prefix(kind), number)
    }
}

impl Vector {
    /// The vector that a document's value is, if it is one.
    pub fn from_raw(value: RawBsonRef<'_>) -> Option<Self> {
        match value {
            RawBsonRef::Binary(binary) => Self::from_binary(binary.subtype, binary.bytes),
            RawBsonRef::Array(array) => {
                Self::from_numbers(array.into_iter().map(|element| match element.ok()? {
                    RawBsonRef::Double(number) => Some(number),
                    RawBsonRef::Int32(number) => Some(f64::from(number)),
                    RawBsonRef::Int64(number) => Some(number as f64),
                    _ => None,
                }))
            }
            _ => None,
        }
    }

    /// The vector that a query's value is, if that value is a vector.
    pub fn from_bson(value: &Bson) -> Option<Self> {
        match value {
            Bson::Binary(binary) => Self::from_binary(binary.subtype, &binary.bytes),
            Bson::Array(elements) => Self::from_numbers(elements.iter().map(as_number)),
            _ => None,
        }
    }

    fn from_numbers(numbers: impl Iterator<Item = Option<f64>>) -> Option<Self> {
        let mut bytes = Vec::new();
        // One more shows that there are too many.
        for number in numbers.take(MAX_DIMENSIONS as usize + 1) {
            bytes.extend_from_slice(&(number? as f32).to_le_bytes());
        }
        Some(Self { element: Element::Float, dimensions: bytes.len() / 4, bytes })
    }

    fn from_binary(subtype: BinarySubtype, bytes: &[u8]) -> Option<Self> {
        let ([element, unused_bits], bytes) =
            bytes.split_first_chunk().filter(|_| subtype == BinarySubtype::Vector)?;
        let element = Element::of(*element)?;
        let dimensions = match (element, usize::from(*unused_bits)) {
            (Element::Float, 0) if bytes.len().is_multiple_of(4) => bytes.len() / 4,
            (Element::Byte, 0) => bytes.len(),
            (Element::Bit, unused @ 0..8) => (8 * bytes.len()).checked_sub(unused)?,
            _ => return None,
        };
        Some(Self { element, dimensions, bytes: bytes.to_vec() })
    }

    /// Says why the vector doesn't fit a field.
    pub fn check(&self, field: &VectorField) -> std::result::Result<(), String> {
        if self.dimensions != field.dimensions {
            return Err(format!(
                "vector field is indexed with {} dimensions but queried with {}",
                field.dimensions, self.dimensions
            ));
        }
        if self.element == Element::Bit && field.similarity != Similarity::Euclidean {
            return Err("a vector of bits needs an index with the similarity euclidean".to_owned());
        }
        let squared = self
            .element
            .floats(&self.bytes, self.dimensions)
            .map_or(f32::NAN, |all| kernels::squared_length(&all));
        if squared.is_nan() || squared > MAX_SQUARED_LENGTH {
            return Err("the elements of a vector must be finite, and below 1e15".to_owned());
        }
        if squared < f32::MIN_POSITIVE && field.similarity == Similarity::Cosine {
            return Err("a vector of zeros has no cosine with others".to_owned());
        }
        Ok(())
    }
}
