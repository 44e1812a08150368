//! Encodes values. What is encoded already is copied.

use bson::{Bson, Document};

use super::{Elements, RawValue, kind, same_name};
use crate::{DocumentError, encode, memory};

/// Appends a document or an array to a buffer. Names must not contain NUL.
#[must_use = "the bytes are incomplete until `finish`"]
pub(crate) struct Writer<'o> {
    out: &'o mut Vec<u8>,
    start: usize,
    next_index: usize,
}

impl<'o> Writer<'o> {
    #[inline]
    pub(crate) fn new(out: &'o mut Vec<u8>) -> Self {
        let start = out.len();
        out.extend_from_slice(&[0; 4]);
        Self { out, start, next_index: 0 }
    }

    /// Its bytes so far.
    #[inline]
    pub(crate) fn size(&self) -> usize {
        self.out.len() - self.start
    }

    /// Begins a field. The caller appends its value.
    #[inline]
    pub(crate) fn begin_field(&mut self, kind: u8, name: &[u8]) -> &mut Vec<u8> {
        self.out.push(kind);
        self.out.extend_from_slice(name);
        self.out.push(0);
        self.out
    }

    /// Begins the next element of an array. The caller appends its value.
    #[inline]
    pub(crate) fn begin_element(&mut self, kind: u8) -> &mut Vec<u8> {
        self.next_index += 1;
        encode::element_header(self.out, kind, self.next_index - 1);
        self.out
    }

    /// Appends a field, unless its value is missing.
    #[inline]
    pub(crate) fn field(&mut self, name: &[u8], value: RawValue<'_>) -> Result<(), DocumentError> {
        if value.is_missing() { Ok(()) } else { value.write(self.begin_field(value.kind(), name)) }
    }

    pub(crate) fn decoded_field(&mut self, name: &[u8], value: &Bson) -> Result<(), DocumentError> {
        encode::value(self.begin_field(value.element_type() as u8, name), value).ok_or_else(unencodable)
    }

    /// Appends a field with an array.
    pub(crate) fn array<'v>(
        &mut self,
        name: &[u8],
        values: impl IntoIterator<Item = RawValue<'v>>,
    ) -> Result<(), DocumentError> {
        let mut array = Writer::new(self.begin_field(kind::ARRAY, name));
        values.into_iter().try_for_each(|value| array.element(value))?;
        array.finish();
        Ok(())
    }

    #[inline]
    pub(crate) fn element(&mut self, value: RawValue<'_>) -> Result<(), DocumentError> {
        value.write(self.begin_element(value.kind()))
    }

    /// Appends whole fields of another document.
    #[inline]
    pub(crate) fn copy(&mut self, fields: &[u8]) -> Result<(), DocumentError> {
        append(self.out, fields)
    }

    #[inline]
    pub(crate) fn finish(self) {
        self.out.push(0);
        // The limits of rows and of accumulators are far below 2 GiB.
        let length = (self.size() as u32).to_le_bytes();
        self.out[self.start..self.start + 4].copy_from_slice(&length);
    }
}

impl RawValue<'_> {
    /// Appends it without its type and a name.
    #[inline]
    pub(crate) fn write(self, out: &mut Vec<u8>) -> Result<(), DocumentError> {
        match self {
            Self::Missing | Self::Null => {}
            Self::Boolean(value) => out.push(value.into()),
            Self::Int32(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::Int64(number) | Self::Date(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::Double(number) => out.extend_from_slice(&number.to_le_bytes()),
            Self::ObjectId(id) => out.extend_from_slice(&id),
            Self::Text(text) => {
                out.extend_from_slice(&(text.len() as u32 + 1).to_le_bytes());
                append(out, text)?;
                out.push(0);
            }
            Self::Document(bytes) | Self::Array(bytes) | Self::Other(_, bytes) => append(out, bytes)?,
            Self::Fields(_) | Self::List(_) => self.write_members(out)?,
        }
        Ok(())
    }

    fn write_members(self, out: &mut Vec<u8>) -> Result<(), DocumentError> {
        let mut writer = Writer::new(out);
        for member in self.members()? {
            let (name, value) = member?;
            if self.is_array() { writer.element(value)? } else { writer.field(name, value)? }
        }
        writer.finish();
        Ok(())
    }
}

/// Appends bytes, if the request's budget has room for them.
#[inline]
pub(crate) fn append(out: &mut Vec<u8>, bytes: &[u8]) -> Result<(), DocumentError> {
    if bytes.len() > out.capacity() - out.len() {
        grow(out, bytes.len())?;
    }
    out.extend_from_slice(bytes);
    Ok(())
}

#[cold]
fn grow(out: &mut Vec<u8>, needed: usize) -> Result<(), DocumentError> {
    // Without some slack, the terminator after a large value would double the buffer.
    let more = needed.max(out.len() / 2) + 128;
    memory::reserve::<u8>(more)?;
    out.reserve_exact(more);
    Ok(())
}

/// The bytes of a decoded document.
pub(crate) fn encoded(document: &Document) -> Result<Vec<u8>, DocumentError> {
    let mut bytes = Vec::with_capacity(128);
    encode::document(&mut bytes, document).ok_or_else(unencodable)?;
    Ok(bytes)
}

pub(crate) fn unencodable() -> DocumentError {
    DocumentError::invalid_bson("a field name of a document in the pipeline contains a NUL character")
}

/// Appends `document` with `value` at `path`, or without that field if the value is missing. Parents that are no documents become some.
pub(crate) fn set_path(
    document: &[u8],
    path: &[String],
    value: RawValue<'_>,
    out: &mut Vec<u8>,
) -> Result<(), DocumentError> {
    let Some((name, below)) = path.split_first() else { return append(out, document) };
    let mut elements = Elements::of(document)?;
    let all = elements.rest();
    if elements.surely_lack(name.as_bytes()) {
        elements = Elements::resume(&[]);
    }
    let present = elements.find(name.as_bytes())?;
    let mut writer = Writer::new(out);
    writer
        .copy(&all[..all.len() - elements.rest().len() - present.map_or(0, |element| element.whole.len())])?;
    if below.is_empty() {
        writer.field(name.as_bytes(), value)?;
    } else {
        let parent = present.filter(|element| element.kind == kind::DOCUMENT);
        let parent = parent.map_or(super::EMPTY, |element| element.value);
        set_path(parent, below, value, writer.begin_field(kind::DOCUMENT, name.as_bytes()))?;
    }
    writer.copy(elements.rest())?;
    writer.finish();
    Ok(())
}

/// Appends `changed`, which was made of some fields of `original`, with those others that `is_added` accepts. It must have kept the
/// order of its fields, and put new ones last.
pub(crate) fn merge_fields(
    changed: &[u8],
    original: &[u8],
    is_added: impl Fn(&[u8]) -> bool,
    out: &mut Vec<u8>,
) -> Result<(), DocumentError> {
    let mut own = Elements::of(changed)?;
    let mut others = Elements::of(original)?;
    let mut writer = Writer::new(out);
    while let Some(element) = others.take()? {
        let mut later = own;
        if is_added(element.name) {
            writer.copy(element.whole)?;
        } else if let Some(next) = later.take()?.filter(|next| same_name(next.name, element.name)) {
            writer.copy(next.whole)?;
            own = later;
        }
    }
    writer.copy(own.rest())?;
    writer.finish();
    Ok(())
}
