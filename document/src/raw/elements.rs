//! Walks the fields of an encoded document (bsonspec.org/spec.html). Unlike the `bson` crate, it doesn't validate names again.

use super::{Damaged, RawValue};

/// From this size on, a document can have so many fields that it pays not to walk them.
pub(crate) const WIDE_BYTES: usize = 512;

/// Larger documents mostly have long values, which a walk passes faster than a search.
const MAX_SEARCHED_BYTES: usize = 16 << 10;

/// The most names for which a document is searched before it is walked.
pub(crate) const MAX_SEARCHED_NAMES: usize = 4;

/// The bytes that stand for types.
pub(crate) mod kind {
    use bson::spec::ElementType;

    pub(crate) const DOUBLE: u8 = ElementType::Double as u8;
    pub(crate) const STRING: u8 = ElementType::String as u8;
    pub(crate) const DOCUMENT: u8 = ElementType::EmbeddedDocument as u8;
    pub(crate) const ARRAY: u8 = ElementType::Array as u8;
    pub(crate) const BINARY: u8 = ElementType::Binary as u8;
    pub(crate) const UNDEFINED: u8 = ElementType::Undefined as u8;
    pub(crate) const OBJECT_ID: u8 = ElementType::ObjectId as u8;
    pub(crate) const BOOLEAN: u8 = ElementType::Boolean as u8;
    pub(crate) const DATE: u8 = ElementType::DateTime as u8;
    pub(crate) const NULL: u8 = ElementType::Null as u8;
    pub(crate) const INT32: u8 = ElementType::Int32 as u8;
    pub(crate) const INT64: u8 = ElementType::Int64 as u8;
    pub(crate) const DECIMAL: u8 = ElementType::Decimal128 as u8;
}

/// The fields of a document or an array that were not yet taken, without the terminator.
#[derive(Clone, Copy)]
pub(crate) struct Elements<'a>(pub(super) &'a [u8]);

/// A field, in bytes.
#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    pub(crate) kind: u8,
    pub(crate) name: &'a [u8],
    pub(crate) value: &'a [u8],
    /// All three, as they are encoded.
    pub(crate) whole: &'a [u8],
}

impl<'a> Element<'a> {
    #[inline(always)]
    pub(crate) fn read(self) -> Result<RawValue<'a>, Damaged> {
        RawValue::read(self.kind, self.value)
    }
}

impl<'a> Elements<'a> {
    #[inline]
    pub(crate) fn of(bytes: &'a [u8]) -> Result<Self, Damaged> {
        match bytes {
            [_, _, _, _, fields @ .., 0] if length(bytes) == Some(bytes.len()) => Ok(Self(fields)),
            _ => Err(Damaged),
        }
    }

    /// Goes on with bytes from [`Elements::rest`].
    pub(crate) fn resume(rest: &'a [u8]) -> Self {
        Self(rest)
    }

    #[inline]
    pub(crate) fn rest(self) -> &'a [u8] {
        self.0
    }

    /// The next field; `None` at the end.
    #[inline(always)]
    pub(crate) fn take(&mut self) -> Result<Option<Element<'a>>, Damaged> {
        let Some((&kind, named)) = self.0.split_first() else { return Ok(None) };
        let Some((name, [_, after @ ..])) = named.split_at_checked(text_length(named)) else {
            return Err(Damaged);
        };
        let (value, rest) =
            value_length(kind, after).and_then(|length| after.split_at_checked(length)).ok_or(Damaged)?;
        let whole = &self.0[..self.0.len().wrapping_sub(rest.len())];
        self.0 = rest;
        Ok(Some(Element { kind, name, value, whole }))
    }

    /// Takes the fields up to the one with this name.
    #[inline(always)]
    pub(crate) fn find(&mut self, name: &[u8]) -> Result<Option<Element<'a>>, Damaged> {
        while let Some(element) = self.take()? {
            if same_name(element.name, name) {
                return Ok(Some(element));
            }
        }
        Ok(None)
    }

    /// Whether a search of their bytes, which is far quicker than a walk, shows that none has this name.
    #[inline]
    pub(crate) fn surely_lack(self, name: &[u8]) -> bool {
        (WIDE_BYTES..=MAX_SEARCHED_BYTES).contains(&self.0.len()) && !may_contain(self.0, name)
    }
}

fn may_contain(bytes: &[u8], name: &[u8]) -> bool {
    // Longer ones take longer to prepare a search for.
    let mut terminated = [0; 32];
    let Some(needle) = terminated.get_mut(..=name.len()) else { return true };
    needle[..name.len()].copy_from_slice(name);
    memchr::memmem::find(bytes, needle).is_some()
}

/// Names are short, and most differ in their length or their end. That is found without a call.
#[inline(always)]
pub(crate) fn same_name(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.last() == b.last() && a == b
}

/// One of 64 bits. A mask of these rejects most names that are not in a set.
#[inline(always)]
pub(crate) fn name_bit(name: &[u8]) -> u64 {
    let mixed = match *name {
        [.., before, last] => u32::from(before) * 10 + u32::from(last),
        [only] => u32::from(only),
        [] => 0,
    };
    1u64.wrapping_shl(mixed.wrapping_add((name.len() as u32).wrapping_mul(23)))
}

/// The bytes before the first NUL, or all. It tests eight at once (Warren, "Hacker's Delight", 6-1).
#[inline(always)]
fn text_length(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    let mut passed = 0usize;
    while let Some((word, after)) = rest.split_first_chunk() {
        let word = u64::from_le_bytes(*word);
        let zeros = word.wrapping_sub(0x0101_0101_0101_0101) & !word & 0x8080_8080_8080_8080;
        if zeros != 0 {
            return passed.wrapping_add(zeros.trailing_zeros() as usize / 8);
        }
        (rest, passed) = (after, passed.wrapping_add(8));
    }
    passed + rest.iter().take_while(|byte| **byte != 0).count()
}

/// The length at the start of `bytes`.
#[inline(always)]
fn length(bytes: &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.first_chunk()?) as usize)
}

/// The bytes of the value at the start of `bytes`.
#[inline(always)]
fn value_length(kind: u8, bytes: &[u8]) -> Option<usize> {
    Some(match kind {
        kind::NULL | kind::UNDEFINED => 0,
        kind::BOOLEAN => 1,
        kind::INT32 => 4,
        kind::DOUBLE | kind::INT64 | kind::DATE => 8,
        kind::OBJECT_ID => 12,
        kind::DECIMAL => 16,
        kind::STRING => 4 + length(bytes)?,
        kind::BINARY => 5 + length(bytes)?,
        kind::DOCUMENT | kind::ARRAY => length(bytes)?,
        _ => rare_length(kind, bytes)?,
    })
}

#[cold]
fn rare_length(kind: u8, bytes: &[u8]) -> Option<usize> {
    use bson::spec::ElementType;
    Some(match ElementType::from(kind)? {
        ElementType::MinKey | ElementType::MaxKey => 0,
        ElementType::Timestamp => 8,
        ElementType::Symbol | ElementType::JavaScriptCode => 4 + length(bytes)?,
        ElementType::DbPointer => 16 + length(bytes)?,
        ElementType::JavaScriptCodeWithScope => length(bytes)?,
        ElementType::RegularExpression => {
            let pattern = text_length(bytes) + 1;
            pattern + text_length(bytes.get(pattern..)?) + 1
        }
        _ => return None,
    })
}
