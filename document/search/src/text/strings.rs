//! Reads the strings of a document again, for what the index doesn't store: the offsets of words, and the ends of long terms.

use std::ops::ControlFlow::{Break, Continue};

use bson::{RawBsonRef, RawDocument};

use crate::{
    Number, ORDINAL_BITS, Store,
    analysis::{Analyzer, lower_case},
    entries::unreadable,
    error::Result,
    keys::{ROOT, Scope},
    ranking::find_record_key,
    value::{is_too_long, shortened},
};

/// How the strings at a path become the terms of one field.
pub struct Origin<'a> {
    pub scope: Scope,
    pub path: &'a str,
    pub analyzer: &'a Analyzer,
    /// Whether a string is changed to lower case before the analyzer gets it.
    pub lowers_strings: bool,
}

impl Origin<'_> {
    /// The whole term for which the index has the [`shortened`] term `stored`. `number` is a posting in the list of that term. `None`
    /// if the store has no documents.
    pub fn whole_term(&self, store: &dyn Store, number: Number, stored: &str) -> Result<Option<String>> {
        store.check()?;
        let number = if self.scope == ROOT { number } else { number >> ORDINAL_BITS };
        let document = find_record_key(store, number)?.map(|key| store.document(&key)).transpose()?;
        let Some(document) = document.flatten() else { return Ok(None) };
        let mut whole = None;
        each_string(&document, &mut |path, text| {
            if path != self.path || whole.is_some() {
                return;
            }
            let text = if self.lowers_strings { lower_case(text) } else { text.into() };
            let _analysis = self.analyzer.analyze(&text, &mut |token| {
                if is_too_long(token.term) && shortened(token.term) == stored {
                    whole = Some(token.term.to_owned());
                    return Break(());
                }
                Continue(())
            });
        })?;
        // An analysis ends early when the request is out of time or memory.
        store.check().map(|()| whole)
    }
}

/// Passes each string of an encoded document to `take`, with its dotted path.
pub fn each_string<'d>(document: &'d [u8], take: &mut dyn FnMut(&str, &'d str)) -> Result<()> {
    let document = RawDocument::from_bytes(document).map_err(unreadable)?;
    each_string_within(RawBsonRef::Document(document), &mut String::new(), take)
}

/// Passes each string within `value` to `take`, with its dotted path.
fn each_string_within<'d>(
    value: RawBsonRef<'d>,
    path: &mut String,
    take: &mut dyn FnMut(&str, &'d str),
) -> Result<()> {
    match value {
        RawBsonRef::String(text) => take(path, text),
        RawBsonRef::Array(array) => {
            for element in array.iter_elements() {
                element
                    .map_err(unreadable)?
                    .value()
                    .map_or(Ok(()), |value| each_string_within(value, path, take))?;
            }
        }
        RawBsonRef::Document(document) => {
            let length = path.len();
            for element in document.iter_elements() {
                let element = element.map_err(unreadable)?;
                path.extend((length > 0).then_some('.'));
                path.push_str(element.key().as_str());
                element.value().map_or(Ok(()), |value| each_string_within(value, path, take))?;
                path.truncate(length);
            }
        }
        _ => {}
    }
    Ok(())
}
