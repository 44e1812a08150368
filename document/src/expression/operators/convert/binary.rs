//! Conversions between bytes and strings or numbers.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use bson::{Binary, Bson, Uuid};

use super::{Conversion, failure, is_null, number::overflow};
use crate::{DocumentError, compare::type_name, limits::MAX_DOCUMENT_BYTES, number::Number};

/// The subtype of UUIDs.
pub(super) const UUID: u8 = 4;

/// The text format of bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    /// As a UUID if it is one, otherwise base64.
    Auto,
    Base64,
    Base64Url,
    Hex,
    Utf8,
    Uuid,
}

/// Parses the `format` of `$convert`; None for null.
pub(super) fn parse_format(value: &Bson) -> Result<Option<Format>, DocumentError> {
    Ok(Some(match value {
        value if is_null(value) => return Ok(None),
        Bson::String(name) => match name.as_str() {
            "auto" => Format::Auto,
            "base64" => Format::Base64,
            "base64url" => Format::Base64Url,
            "hex" => Format::Hex,
            "utf8" => Format::Utf8,
            "uuid" => Format::Uuid,
            _ => {
                return Err(DocumentError::location(
                    4_341_125,
                    "Invalid 'format' argument for $convert; use auto, base64, base64url, hex, utf8 or uuid",
                ));
            }
        },
        other => {
            return Err(DocumentError::location(
                4_341_114,
                format!("$convert requires that 'format' be a string, found: {}", type_name(other)),
            ));
        }
    }))
}

/// Parses the `byteOrder` of `$convert`: true for big-endian.
pub(super) fn parse_byte_order(value: &Bson) -> Result<bool, DocumentError> {
    match value {
        value if is_null(value) => Ok(false),
        Bson::String(order) if order == "little" => Ok(false),
        Bson::String(order) if order == "big" => Ok(true),
        Bson::String(_) => Err(DocumentError::location(
            9_130_002,
            "Invalid 'byteOrder' argument for $convert; use little or big",
        )),
        other => Err(DocumentError::location(
            9_130_001,
            format!("$convert requires that 'byteOrder' be a string, found: {}", type_name(other)),
        )),
    }
}

/// Parses the subtype of a `to`.
pub(super) fn parse_subtype(value: &Bson) -> Result<u8, DocumentError> {
    let number = Number::of(value).ok_or_else(|| {
        DocumentError::location(
            4_341_108,
            format!("In $convert, the binData subtype must be a number, but is {}", type_name(value)),
        )
    })?;
    match number.to_integer() {
        Some(subtype @ (0..=9 | 128..=255)) => Ok(subtype as u8),
        None => Err(DocumentError::location(
            4_341_106,
            "In $convert, numeric 'subtype' argument is not an integer",
        )),
        _ => Err(DocumentError::location(
            4_341_107,
            "In $convert, the binData subtype must be a BSON subtype, or 128 to 255",
        )),
    }
}

/// The format, which conversions between bytes and strings require.
pub(super) fn required(format: Option<Format>) -> Result<Format, DocumentError> {
    format.ok_or_else(|| {
        DocumentError::location(
            4_341_115,
            "Format must be specified when converting between 'binData' and 'string'",
        )
    })
}

/// Formats bytes as a string.
pub(super) fn write(bytes: &[u8], is_uuid: bool, format: Format) -> Result<String, DocumentError> {
    let text = match format {
        Format::Auto if is_uuid => return write(bytes, is_uuid, Format::Uuid),
        Format::Auto | Format::Base64 => STANDARD.encode(bytes),
        Format::Base64Url => URL_SAFE_NO_PAD.encode(bytes),
        Format::Hex => {
            let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            digits.map(|digit| char::from(b"0123456789ABCDEF"[usize::from(digit)])).collect()
        }
        Format::Utf8 => String::from_utf8(bytes.to_vec())
            .map_err(|_| failure("Failed to convert binData to string: the bytes are not UTF-8"))?,
        Format::Uuid => match bytes.try_into() {
            Ok(bytes) if is_uuid => Uuid::from_bytes(bytes).to_string(),
            _ => return Err(failure("Failed to convert binData to string: the value is not a UUID")),
        },
    };
    if text.len() > MAX_DOCUMENT_BYTES {
        return Err(DocumentError::bson_object_too_large(format!(
            "the result of an expression exceeds {MAX_DOCUMENT_BYTES} bytes"
        )));
    }
    Ok(text)
}

fn read(text: &str, format: Format) -> Option<Vec<u8>> {
    match format {
        Format::Auto => None,
        Format::Base64 => STANDARD.decode(text).ok(),
        Format::Base64Url => URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok(),
        Format::Hex if text.len().is_multiple_of(2) => text
            .as_bytes()
            .chunks(2)
            .map(|pair| {
                let digit = |index: usize| char::from(pair[index]).to_digit(16);
                Some((digit(0)? * 16 + digit(1)?) as u8)
            })
            .collect(),
        Format::Hex => None,
        Format::Utf8 => Some(text.as_bytes().to_vec()),
        // With hyphens, which the crate would not require.
        Format::Uuid => {
            Uuid::parse_str(text).ok().filter(|_| text.len() == 36).map(|uuid| uuid.bytes().to_vec())
        }
    }
}

impl Conversion {
    pub(super) fn to_binary(&self, value: &Bson, subtype: u8) -> Result<Binary, DocumentError> {
        let order = |mut bytes: Vec<u8>| {
            if self.is_big_endian {
                bytes.reverse();
            }
            bytes
        };
        let bytes = match value {
            Bson::Binary(binary) if u8::from(binary.subtype) == subtype => return Ok(binary.clone()),
            Bson::Binary(_) => {
                return Err(failure("Conversions between different binData subtypes are not supported"));
            }
            // UUIDs can be created only from their text form.
            Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_) if subtype == UUID => {
                return Err(self.unsupported(value));
            }
            Bson::Int32(number) => order(number.to_le_bytes().to_vec()),
            Bson::Int64(number) => order(number.to_le_bytes().to_vec()),
            Bson::Double(number) => order(number.to_le_bytes().to_vec()),
            Bson::String(text) => {
                let format = required(self.format)?;
                if (format == Format::Uuid) != (subtype == UUID) {
                    return Err(failure("The format 'uuid' and the binData subtype 4 must be used together"));
                }
                read(text, format)
                    .ok_or_else(|| failure("Input is not a valid string of the given format"))?
            }
            _ => return Err(self.unsupported(value)),
        };
        Ok(Binary { subtype: subtype.into(), bytes })
    }

    /// The integer encoded in one, two, four or eight bytes.
    pub(super) fn integer_of_bytes(&self, bytes: &[u8]) -> Result<i64, DocumentError> {
        let bytes = self.little_endian(bytes);
        match bytes[..] {
            [byte] => Ok(i64::from(byte as i8)),
            [a, b] => Ok(i64::from(i16::from_le_bytes([a, b]))),
            [a, b, c, d] => Ok(i64::from(i32::from_le_bytes([a, b, c, d]))),
            _ => bytes.try_into().map(i64::from_le_bytes).map_err(|_| overflow()),
        }
    }

    /// The double encoded in four or eight bytes.
    pub(super) fn double_of_bytes(&self, bytes: &[u8]) -> Result<f64, DocumentError> {
        let bytes = self.little_endian(bytes);
        match bytes[..] {
            [a, b, c, d] => Ok(f64::from(f32::from_le_bytes([a, b, c, d]))),
            _ => bytes.try_into().map(f64::from_le_bytes).map_err(|_| overflow()),
        }
    }

    /// A little-endian copy of up to eight bytes; None if there are more.
    fn little_endian(&self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = if bytes.len() > 8 { Vec::new() } else { bytes.to_vec() };
        if self.is_big_endian {
            bytes.reverse();
        }
        bytes
    }
}
