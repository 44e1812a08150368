//! Walks the fields of a stored document without decoding them. Unlike the `bson` crate, it doesn't validate names again.

use bson::spec::ElementType;

/// The fields of a document or an array that were not yet taken.
pub(crate) struct Elements<'a>(&'a [u8]);

/// A field, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    pub(crate) kind: ElementType,
    pub(crate) name: &'a [u8],
    pub(crate) value: &'a [u8],
}

impl<'a> Elements<'a> {
    /// `None` if the bytes have another length than they say.
    pub(crate) fn of(bytes: &'a [u8]) -> Option<Self> {
        bytes.get(4..).filter(|_| length(bytes) == Some(bytes.len())).map(Self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0 == [0]
    }

    /// The next field; `None` for a rare type and for damage, which are left to the decoder.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<Element<'a>> {
        let (kind, after_kind) = self.0.split_first()?;
        let kind = ElementType::from(*kind)?;
        let (name, after_name) = after_kind.split_at(after_kind.iter().position(|byte| *byte == 0)?);
        let value;
        (value, self.0) = after_name[1..].split_at_checked(value_length(kind, &after_name[1..])?)?;
        Some(Element { kind, name, value })
    }
}

/// The length at the start of `bytes`.
fn length(bytes: &[u8]) -> Option<usize> {
    usize::try_from(i32::from_le_bytes(*bytes.first_chunk()?)).ok()
}

/// The bytes of the value at the start of `bytes` (bsonspec.org/spec.html); `None` for rare types.
#[inline]
fn value_length(kind: ElementType, bytes: &[u8]) -> Option<usize> {
    Some(match kind {
        ElementType::Null => 0,
        ElementType::Boolean => 1,
        ElementType::Int32 => 4,
        ElementType::Double | ElementType::Int64 | ElementType::DateTime | ElementType::Timestamp => 8,
        ElementType::ObjectId => 12,
        ElementType::Decimal128 => 16,
        ElementType::String => 4 + length(bytes)?,
        ElementType::Binary => 5 + length(bytes)?,
        ElementType::EmbeddedDocument | ElementType::Array => length(bytes)?,
        _ => return None,
    })
}
