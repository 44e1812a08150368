//! Appends BSON to a buffer. The `bson` crate can't encode a borrowed value under another name.
//!
//! Source: the BSON specification 1.1, bsonspec.org/spec.html.

use std::{fmt::Display, io::Write};

use bson::{Bson, Document, spec::ElementType};

/// Appends the type and the name of a field; the name must not contain NUL.
pub(crate) fn header(out: &mut Vec<u8>, kind: ElementType, name: impl Display) -> Option<()> {
    out.push(kind as u8);
    write!(out, "{name}\0").ok()
}

/// Appends a document or an array with the fields that `fields` appends.
pub(crate) fn nested(out: &mut Vec<u8>, fields: impl FnOnce(&mut Vec<u8>) -> Option<()>) -> Option<()> {
    let start = out.len();
    out.extend([0; 4]);
    fields(out)?;
    out.push(0);
    let length = i32::try_from(out.len() - start).ok()?;
    out[start..start + 4].copy_from_slice(&length.to_le_bytes());
    Some(())
}

/// Appends a field with a string.
pub(crate) fn text(out: &mut Vec<u8>, name: impl Display, text: &str) -> Option<()> {
    header(out, ElementType::String, name)?;
    string(out, text)
}

/// Appends a field; None if BSON can't hold it. The recursion is as deep as the value.
pub(crate) fn field(out: &mut Vec<u8>, name: impl Display, value: &Bson) -> Option<()> {
    header(out, value.element_type(), name)?;
    self::value(out, value)
}

/// Appends the type and the name of an array's element.
#[inline]
pub(crate) fn element_header(out: &mut Vec<u8>, kind: u8, index: usize) {
    out.push(kind);
    let start = out.len();
    let mut rest = index;
    loop {
        out.push(b'0' + (rest % 10) as u8);
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    out[start..].reverse();
    out.push(0);
}

/// Appends a document; None if a name contains NUL.
pub(crate) fn document(out: &mut Vec<u8>, document: &Document) -> Option<()> {
    nested(out, |out| {
        document.iter().try_for_each(|(name, inner)| {
            out.push(inner.element_type() as u8);
            out.extend_from_slice(Some(name.as_bytes()).filter(|name| !name.contains(&0))?);
            out.push(0);
            value(out, inner)
        })
    })
}

/// As [`field`], without the type and the name.
pub(crate) fn value(out: &mut Vec<u8>, value: &Bson) -> Option<()> {
    match value {
        Bson::Null => {}
        Bson::Boolean(value) => out.push(u8::from(*value)),
        Bson::Int32(number) => out.extend(number.to_le_bytes()),
        Bson::Int64(number) => out.extend(number.to_le_bytes()),
        Bson::Double(number) => out.extend(number.to_le_bytes()),
        Bson::DateTime(date) => out.extend(date.timestamp_millis().to_le_bytes()),
        Bson::ObjectId(id) => out.extend(id.bytes()),
        Bson::String(text) => string(out, text)?,
        Bson::Decimal128(number) => out.extend(number.bytes()),
        Bson::Document(fields) => document(out, fields)?,
        Bson::Array(elements) => nested(out, |out| {
            elements.iter().enumerate().try_for_each(|(index, element)| {
                element_header(out, element.element_type() as u8, index);
                self::value(out, element)
            })
        })?,
        // Rare types, cut out of a document with one nameless field.
        other => {
            let bytes = Document::from_iter([(String::new(), other.clone())]).to_vec().ok()?;
            out.extend_from_slice(bytes.get(6..bytes.len() - 1)?);
        }
    }
    Some(())
}

fn string(out: &mut Vec<u8>, text: &str) -> Option<()> {
    out.extend(i32::try_from(text.len() + 1).ok()?.to_le_bytes());
    out.extend_from_slice(text.as_bytes());
    out.push(0);
    Some(())
}
