//! Decodes keys: where one ends, and the value that it represents.
//!
//! Several values can have the same key; the result has the most common type: an int, a long if it is too large, else a
//! double, else a decimal; a string for strings and symbols.
//!
//! Invalid bytes return None and never panic. They can come only from a corrupted store, which has its own checks.

use bson::{
    Binary, Bson, DateTime, Document, JavaScriptCodeWithScope, Regex, Timestamp, oid::ObjectId,
    spec::BinarySubtype,
};

use super::{HASH_TAG, number::read_number};
use crate::{Collation, compare::TypeClass, db_pointer, limits::MAX_NESTING};

/// Reads concatenated keys.
pub(crate) struct KeyReader<'k> {
    rest: &'k [u8],
    /// All bits are set while a complemented key is read.
    mask: u8,
    /// Whether to decode values; false if keys are only skipped.
    build: bool,
    /// Whether strings were written as sort keys.
    collated: bool,
}

impl<'k> KeyReader<'k> {
    /// A reader of the keys in `row`.
    pub(crate) fn new(row: &'k [u8]) -> Self {
        Self { rest: row, mask: 0, build: true, collated: false }
    }

    /// For keys of `collation`. Sort keys can't be decoded, and are shown in hexadecimal as in MongoDB.
    pub(crate) fn with_collation(self, collation: &Collation) -> Self {
        Self { collated: !collation.is_simple(), ..self }
    }

    /// The value of the next key.
    pub(crate) fn read(&mut self, complemented: bool) -> Option<Bson> {
        self.next(complemented, true)
    }

    /// Goes past the next key.
    pub(crate) fn skip(&mut self, complemented: bool) -> Option<()> {
        self.next(complemented, false).map(|_| ())
    }

    /// What was not read yet.
    pub(crate) fn rest(&self) -> &'k [u8] {
        self.rest
    }

    fn next(&mut self, complemented: bool, build: bool) -> Option<Bson> {
        self.mask = if complemented { 0xFF } else { 0 };
        self.build = build;
        let tag = self.byte()?;
        self.body(tag, 0)
    }

    fn body(&mut self, tag: u8, depth: usize) -> Option<Bson> {
        if depth > MAX_NESTING {
            return None;
        }
        if tag == HASH_TAG {
            return Some(Bson::Int64(i64::from_be_bytes(self.bytes()?)));
        }
        Some(match TypeClass::from_tag(tag)? {
            TypeClass::MinKey => Bson::MinKey,
            TypeClass::Undefined => Bson::Undefined,
            TypeClass::Null => Bson::Null,
            TypeClass::Number => read_number(|| self.byte())?,
            TypeClass::String if self.collated => {
                let digits: String = self.text_bytes()?.iter().map(|byte| format!("{byte:02x}")).collect();
                Bson::String(format!("CollationKey(0x{digits})"))
            }
            TypeClass::String => Bson::String(self.text()?),
            TypeClass::Document => Bson::Document(self.document(depth)?),
            TypeClass::Array => {
                let mut elements = Vec::new();
                loop {
                    let tag = self.byte()?;
                    if tag == 0 {
                        break Bson::Array(elements);
                    }
                    elements.push(self.body(tag, depth + 1)?);
                }
            }
            TypeClass::Binary => {
                let length = self.length()?;
                let subtype = BinarySubtype::from(self.byte()?);
                let inner_length = if subtype == BinarySubtype::BinaryOld { 4 } else { 0 };
                Bson::Binary(Binary { subtype, bytes: self.take(length.checked_sub(inner_length)?)? })
            }
            TypeClass::ObjectId => Bson::ObjectId(ObjectId::from_bytes(self.bytes()?)),
            TypeClass::Boolean => Bson::Boolean(self.byte()? != 0),
            TypeClass::DateTime => {
                Bson::DateTime(DateTime::from_millis((u64::from_be_bytes(self.bytes()?) ^ (1 << 63)) as i64))
            }
            TypeClass::Timestamp => Bson::Timestamp(Timestamp {
                time: u32::from_be_bytes(self.bytes()?),
                increment: u32::from_be_bytes(self.bytes()?),
            }),
            TypeClass::RegularExpression => Bson::RegularExpression(Regex {
                pattern: self.text()?.try_into().ok()?,
                options: self.text()?.try_into().ok()?,
            }),
            TypeClass::DbPointer => {
                let length = self.length()?;
                let namespace = String::from_utf8(self.take(length)?).ok()?;
                db_pointer::new(&namespace, self.bytes()?)
            }
            TypeClass::JavaScriptCode => Bson::JavaScriptCode(self.text()?),
            TypeClass::JavaScriptCodeWithScope => Bson::JavaScriptCodeWithScope(JavaScriptCodeWithScope {
                code: self.text()?,
                scope: self.document(depth)?,
            }),
            TypeClass::MaxKey => Bson::MaxKey,
        })
    }

    fn document(&mut self, depth: usize) -> Option<Document> {
        let mut document = Document::new();
        loop {
            let tag = self.byte()?;
            if tag == 0 {
                return Some(document);
            }
            let name = self.text()?;
            let value = self.body(tag, depth + 1)?;
            if self.build {
                document.insert(name, value);
            }
        }
    }

    /// A string up to its terminator; empty when skipping.
    fn text(&mut self) -> Option<String> {
        String::from_utf8(self.text_bytes()?).ok()
    }

    fn text_bytes(&mut self) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        loop {
            let byte = self.byte()?;
            if byte == 0 {
                match self.byte()? {
                    0 => return Some(text),
                    0xFF => {}
                    _ => return None,
                }
            }
            if self.build {
                text.push(byte);
            }
        }
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(u32::from_be_bytes(self.bytes()?)).ok()
    }

    /// The next `length` bytes; none when skipping.
    fn take(&mut self, length: usize) -> Option<Vec<u8>> {
        let (taken, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(if self.build { taken.iter().map(|byte| byte ^ self.mask).collect() } else { Vec::new() })
    }

    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(taken.map(|byte| byte ^ self.mask))
    }

    fn byte(&mut self) -> Option<u8> {
        self.bytes::<1>().map(|[byte]| byte)
    }
}
