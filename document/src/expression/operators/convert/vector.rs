//! Conversions between arrays and BSON's binary vectors: a type, the number of unused bits, and the elements.

use bson::{Binary, Bson, spec::BinarySubtype};

use super::{Conversion, failure};
use crate::{
    DocumentError, memory,
    number::{Number, double},
};

const INT8: u8 = 0x03;
const BITS: u8 = 0x10;
const FLOAT32: u8 = 0x27;

impl Conversion {
    /// With the narrowest type that holds all elements.
    pub(super) fn to_vector(&self, elements: &[Bson]) -> Result<Bson, DocumentError> {
        let number = |element: &Bson| match (element, Number::of(element)) {
            (Bson::Boolean(bit), _) => Ok(f64::from(*bit)),
            (_, Some(number)) if number.to_integer().is_none_or(|whole| i8::try_from(whole).is_ok()) => {
                Ok(number.to_double())
            }
            _ => Err(failure("A vector takes booleans, fractions, and integers from -128 to 127")),
        };
        let numbers = elements.iter().map(number).collect::<Result<Vec<_>, _>>()?;
        let bytes = if numbers.iter().all(|number| [0.0, 1.0].contains(number)) {
            let byte =
                |bits: &[f64]| bits.iter().zip((0..8).rev()).map(|(bit, shift)| (*bit as u8) << shift).sum();
            [BITS, numbers.len().wrapping_neg() as u8 % 8]
                .into_iter()
                .chain(numbers.chunks(8).map(byte))
                .collect()
        } else if numbers.iter().all(|number| f64::from(*number as i8) == *number) {
            [INT8, 0]
                .into_iter()
                .chain(numbers.iter().map(|number| (*number as i8).cast_unsigned()))
                .collect()
        } else {
            let encode = if self.is_big_endian { f32::to_be_bytes } else { f32::to_le_bytes };
            [FLOAT32, 0].into_iter().chain(numbers.iter().flat_map(|number| encode(*number as f32))).collect()
        };
        Ok(Binary { subtype: BinarySubtype::Vector, bytes }.into())
    }

    pub(super) fn vector_elements(&self, vector: &Binary) -> Result<Bson, DocumentError> {
        memory::reserve::<Bson>(
            vector.bytes.len() * if vector.bytes.first() == Some(&BITS) { 8 } else { 1 },
        )?;
        let decode = if self.is_big_endian { f32::from_be_bytes } else { f32::from_le_bytes };
        Ok(match &vector.bytes[..] {
            _ if vector.subtype != BinarySubtype::Vector => {
                return Err(failure("Only binData of the vector subtype converts to an array"));
            }
            [INT8, 0, rest @ ..] => rest.iter().map(|byte| i32::from(byte.cast_signed())).collect(),
            [FLOAT32, 0, rest @ ..] if rest.len() % 4 == 0 => {
                rest.as_chunks().0.iter().map(|bytes| double(decode(*bytes).into())).collect()
            }
            [BITS, unused @ 0..8, rest @ ..] => (0..(rest.len() * 8).saturating_sub((*unused).into()))
                .map(|bit| rest[bit / 8] << (bit % 8) >= 0x80)
                .collect(),
            _ => return Err(failure("The vector is malformed")),
        })
    }
}
