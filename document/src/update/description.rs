//! Writes the `updateDescription` of a change event.
//!
//! The order is MongoDB's: in each document first the replaced fields, then the inserted and the removed ones, then the
//! changes within other fields.

use std::{collections::BTreeMap, fmt::Write};

use bson::{Bson, Document, RawDocument, RawDocumentBuf, spec::ElementType};

use super::delta::Delta;
use crate::{MAX_DOCUMENT_BYTES, encode};

/// Every change repeats its whole path, so a description can be far larger than its document. The margin is for the
/// update of a document's only field.
const MAX_DESCRIPTION_BYTES: usize = MAX_DOCUMENT_BYTES + (16 << 10);

/// The BSON of the description of `delta`, which led to `document`; None if it would be too large.
pub(super) fn describe(delta: &Delta<'_>, document: &Document) -> Option<Vec<u8>> {
    let Delta::Fields(changed) = delta else { return None };
    let mut writer = Writer::default();
    writer.fields(changed, document)?;
    writer.finish()
}

/// One name of a path.
#[derive(Clone, Copy)]
enum Step<'a> {
    Field(&'a str),
    Element(usize),
}

/// The encoded fields or elements of one part of the description.
#[derive(Default)]
struct Part {
    bytes: Vec<u8>,
    count: usize,
}

impl Part {
    /// Starts an element of an array: the buffer and its index.
    fn next(&mut self) -> (&mut Vec<u8>, usize) {
        self.count += 1;
        (&mut self.bytes, self.count - 1)
    }
}

/// The recursion is as deep as the document.
#[derive(Default)]
struct Writer<'a> {
    steps: Vec<Step<'a>>,
    /// `steps` with dots.
    path: String,
    /// Whether `path` alone doesn't determine its steps.
    is_ambiguous: bool,
    /// Whether a name had a dot, so that two changes can have the same path.
    saw_dot: bool,
    updated: Vec<u8>,
    removed: Part,
    truncated: Part,
    disambiguated: Vec<u8>,
}

impl<'a> Writer<'a> {
    fn fields(&mut self, changed: &[(&'a str, Delta<'a>)], document: &Document) -> Option<()> {
        let turn = |delta: &Delta<'_>| match delta {
            Delta::Replaced => 0,
            Delta::Inserted => 1,
            Delta::Removed => 2,
            Delta::Fields(_) | Delta::Elements { .. } | Delta::Appended(_) => 3,
        };
        for current in 0..4 {
            for (name, delta) in changed.iter().filter(|(_, delta)| turn(delta) == current) {
                self.within(Step::Field(name), delta, document.get(name))?;
            }
        }
        Some(())
    }

    /// Describes the change one step below the current path.
    fn within(&mut self, step: Step<'a>, delta: &Delta<'a>, value: Option<&Bson>) -> Option<()> {
        let length = self.path.len();
        let was_ambiguous = self.is_ambiguous;
        let is_nested = !self.steps.is_empty();
        if is_nested {
            self.path.push('.');
        }
        match step {
            Step::Field(name) => {
                let has_dot = name.contains('.');
                self.saw_dot |= has_dot;
                self.is_ambiguous |= has_dot || (is_nested && looks_like_index(name));
                self.path.push_str(name);
            }
            Step::Element(index) => write!(self.path, "{index}").ok()?,
        }
        self.steps.push(step);
        self.change(delta, value)?;
        self.steps.pop();
        self.path.truncate(length);
        self.is_ambiguous = was_ambiguous;
        Some(())
    }

    fn change(&mut self, delta: &Delta<'a>, value: Option<&Bson>) -> Option<()> {
        match delta {
            Delta::Removed => {
                let (out, index) = self.removed.next();
                encode::text(out, index, &self.path)?;
                self.end_change()
            }
            Delta::Replaced | Delta::Inserted => {
                encode::field(&mut self.updated, &self.path, value?)?;
                self.end_change()
            }
            Delta::Fields(changed) => self.fields(changed, value?.as_document()?),
            Delta::Elements { changed, truncated } => {
                let elements = value?.as_array()?;
                if *truncated {
                    self.truncation(elements.len())?;
                }
                changed.iter().try_for_each(|(index, delta)| {
                    self.within(Step::Element(*index), delta, elements.get(*index))
                })
            }
            Delta::Appended(from) => {
                let mut added = value?.as_array()?.iter().enumerate().skip(*from);
                added.try_for_each(|(index, element)| {
                    self.within(Step::Element(index), &Delta::Inserted, Some(element))
                })
            }
        }
    }

    fn truncation(&mut self, length: usize) -> Option<()> {
        let (out, index) = self.truncated.next();
        encode::header(out, ElementType::EmbeddedDocument, index)?;
        encode::nested(out, |out| {
            encode::text(out, "field", &self.path)?;
            encode::field(out, "newSize", &Bson::Int32(length.try_into().ok()?))
        })?;
        self.end_change()
    }

    /// Lists the steps of the current path if it needs that, and checks the size.
    fn end_change(&mut self) -> Option<()> {
        if self.is_ambiguous {
            encode::header(&mut self.disambiguated, ElementType::Array, &self.path)?;
            encode::nested(&mut self.disambiguated, |out| {
                self.steps.iter().enumerate().try_for_each(|(at, step)| match *step {
                    Step::Field(name) => encode::text(out, at, name),
                    Step::Element(index) => encode::field(out, at, &Bson::Int32(index.try_into().ok()?)),
                })
            })?;
        }
        (self.bytes() <= MAX_DESCRIPTION_BYTES).then_some(())
    }

    fn bytes(&self) -> usize {
        self.updated.len() + self.removed.bytes.len() + self.truncated.bytes.len() + self.disambiguated.len()
    }

    fn finish(mut self) -> Option<Vec<u8>> {
        /// The names and lengths around the parts.
        const FRAME_BYTES: usize = 96;
        if self.saw_dot {
            self.updated = without_repeated_names(&self.updated)?;
            self.disambiguated = without_repeated_names(&self.disambiguated)?;
        }
        let mut out = Vec::with_capacity(self.bytes() + FRAME_BYTES);
        encode::nested(&mut out, |out| {
            let mut part = |kind, name: &str, fields: &[u8]| {
                encode::header(out, kind, name)?;
                enclose(out, fields)
            };
            part(ElementType::EmbeddedDocument, "updatedFields", &self.updated)?;
            part(ElementType::Array, "removedFields", &self.removed.bytes)?;
            part(ElementType::Array, "truncatedArrays", &self.truncated.bytes)?;
            if !self.disambiguated.is_empty() {
                part(ElementType::EmbeddedDocument, "disambiguatedPaths", &self.disambiguated)?;
            }
            Some(())
        })?;
        Some(out)
    }
}

fn looks_like_index(name: &str) -> bool {
    name == "0"
        || (!name.is_empty() && !name.starts_with('0') && name.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Appends encoded fields as a document.
fn enclose(out: &mut Vec<u8>, fields: &[u8]) -> Option<()> {
    encode::nested(out, |out| {
        out.extend_from_slice(fields);
        Some(())
    })
}

/// Encoded fields with each name once: as in MongoDB, at its first position and with its last value.
fn without_repeated_names(fields: &[u8]) -> Option<Vec<u8>> {
    let mut document = Vec::new();
    enclose(&mut document, fields)?;
    let all = RawDocument::from_bytes(&document).ok()?.iter().collect::<Result<Vec<_>, _>>().ok()?;
    let mut last = BTreeMap::new();
    for (name, value) in &all {
        last.insert(name.as_str(), *value);
    }
    let mut distinct = RawDocumentBuf::new();
    for (name, _) in &all {
        if let Some(value) = last.remove(name.as_str()) {
            distinct.append(*name, value);
        }
    }
    let bytes = distinct.as_bytes();
    Some(bytes[4..bytes.len() - 1].to_vec())
}
