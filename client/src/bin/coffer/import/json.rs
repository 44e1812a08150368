//! Reads documents from JSON: one after another, in an array, or in an array within an object.
//!
//! Invariant: a valid value that is not a document is reported, and reading continues.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};

use serde::de::DeserializeSeed;
use serde_json::value::RawValue;

use super::pointer::Walk;
use super::reader::{Entry, Take};
use crate::ext_json::{Parsed, Use, parse, without_half_pairs};

/// Largest value: several times the largest document as text. Beyond it, a bracket or a quote is probably missing.
const MAX_VALUE: u64 = 256 * 1024 * 1024;

/// Size of one read.
const BUFFER: usize = 64 * 1024;

/// Reads the array at `steps`; without them, an array or consecutive values.
///
/// # Errors
/// Says where the text is invalid JSON.
pub fn read(source: impl Read, steps: Option<&[String]>, take: Take<'_>) -> Result<(), String> {
    let value_bytes = Cell::new(0);
    // The size limit does not apply to what precedes the array.
    let limit = if steps.is_some() { u64::MAX } else { MAX_VALUE };
    let mut source = BufReader::with_capacity(BUFFER, Limited { source, limit, value_bytes: &value_bytes });
    let start = skip_space(&mut source).map_err(|error| error.to_string())?;
    if start.is_some_and(|start| !matches!(start, b'{' | b'[')) && steps.is_none() {
        return Err(
            "expected JSON text that starts with { or [; for a table, add --type csv --headerline".to_owned()
        );
    }
    let mut sink = |text: &str| {
        value_bytes.set(0);
        take(entry(text))
    };
    let mut deserializer = serde_json::Deserializer::from_reader(source);
    let read = if steps.is_some() || start == Some(b'[') {
        Walk { steps: steps.unwrap_or_default(), sink: &mut sink }
            .deserialize(&mut deserializer)
            .and_then(|()| deserializer.end())
    } else {
        deserializer
            .into_iter::<Box<RawValue>>()
            .try_for_each(|value| sink(value?.get()).map_err(serde::de::Error::custom))
    };
    read.map_err(|error| match error.to_string() {
        said if error.is_syntax() && said.contains("unicode code point") => {
            format!("{said}: the file is not UTF-8; specify its encoding, such as --encoding windows-1252")
        }
        said => said,
    })
}

/// Handles one value of a file.
fn entry(text: &str) -> Entry {
    match parse(text, Use::Data) {
        Ok(Parsed::Document(document)) => Entry::Document(document),
        Ok(other) => Entry::refused(text, format!("expected a document, found {}", other.kind())),
        Err(why) => match without_half_pairs(text).map(|fixed| parse(&fixed, Use::Data)) {
            Some(Ok(Parsed::Document(document))) => Entry::Fixed(document),
            _ => Entry::refused(text, why),
        },
    }
}

/// Skips white space and peeks at the next byte.
fn skip_space(source: &mut impl BufRead) -> io::Result<Option<u8>> {
    loop {
        let buffer = source.fill_buf()?;
        let Some(first) = buffer.first().copied() else { return Ok(None) };
        if !first.is_ascii_whitespace() {
            return Ok(Some(first));
        }
        source.consume(1);
    }
}

/// Fails once a single value is longer than `limit` bytes.
struct Limited<'a, R> {
    source: R,
    limit: u64,
    /// The bytes read since the end of the last value.
    value_bytes: &'a Cell<u64>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.source.read(buffer)?;
        self.value_bytes.update(|bytes| bytes + read as u64);
        if self.value_bytes.get() > self.limit {
            return Err(io::Error::other(format!(
                "a value exceeds {} bytes: it may lack a bracket or a quote, or the documents are in a \
                 nested array, which --pointer selects",
                self.limit
            )));
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use bson::{Document, doc};

    use super::super::pointer::steps;
    use super::*;

    /// The documents, why others were refused, and what ended it.
    fn read_all(text: &str, pointer: Option<&str>) -> (Vec<Document>, Vec<String>, Option<String>) {
        let steps = pointer.map(|pointer| steps(pointer).unwrap());
        let mut found = Vec::new();
        let mut refused = Vec::new();
        let mut take = |entry| {
            match entry {
                Entry::Document(document) | Entry::Fixed(document) => found.push(document),
                Entry::Refused { why, .. } => refused.push(why),
                Entry::Skipped | Entry::Note(_) => unreachable!("only tables have these"),
            }
            Ok(())
        };
        let error = read(text.as_bytes(), steps.as_deref(), &mut take).err();
        (found, refused, error)
    }

    #[test]
    fn arrays_lines_and_pointers_are_read() {
        let two = vec![doc! { "b": 1, "a": 2 }, doc! { "c": 3 }];
        for (text, pointer) in [
            (" [{\"b\": 1, \"a\": 2}, {\"c\": 3}]\n", None),
            ("{\"b\": 1, \"a\": 2}\n{\"c\": 3}\n", None),
            ("{\"b\": 1,\n \"a\": 2}{\"c\": 3}", None),
            (r#"{"x": 1, "639-3": [{"b": 1, "a": 2}, {"c": 3}], "y": 2}"#, Some("/639-3")),
        ] {
            assert_eq!(read_all(text, pointer), (two.clone(), vec![], None), "{text}");
        }
        assert_eq!(read_all("", None), (vec![], vec![], None));
    }

    #[test]
    fn what_is_no_document_is_refused_and_the_rest_read() {
        let one = doc! { "a": 1 };
        for (text, why) in [
            ("{\"a\": 1} 7 {\"a\": 1}", "expected a document, found a number"),
            ("[{\"a\": 1}, [], {\"a\": 1}]", "expected a document, found an array"),
            ("{\"a\": 1}\n{\"b\": {\"$oid\": 7}}\n{\"a\": 1}", "24 hexadecimal digits"),
            ("{\"a\": 1}\n{\"b\": 1, \"b\": 2}\n{\"a\": 1}", "duplicate name 'b'"),
        ] {
            let (found, refused, error) = read_all(text, None);
            assert_eq!((found, refused.len(), error), (vec![one.clone(), one.clone()], 1, None), "{text}");
            assert!(refused[0].contains(why), "{}", refused[0]);
        }
        let (found, ..) = read_all(r#"{"a": "x\ud83d"}"#, None);
        assert_eq!(found, [doc! { "a": "x\u{fffd}" }]);
    }

    #[test]
    fn what_stands_before_a_mistake_is_read_and_the_mistake_is_named() {
        for (text, why) in [
            ("{\"a\": 1}\n{\"b\"", "line 2"),
            ("[{\"a\": 1}", "line 1"),
            ("{\"a\": 1}\n{\"_id\": ObjectId(\"00\")}", "expected value at line 2 column 9"),
            ("{\"a\": 1}\n{\"b\": NaN}", "expected value at line 2 column 7"),
        ] {
            let (found, _, error) = read_all(text, None);
            assert_eq!(found, [doc! { "a": 1 }]);
            let error = error.unwrap();
            assert!(error.contains(why), "{text}: {error}");
        }
        let mut latin = Vec::from(*b"{\"a\": \"");
        latin.extend([0xe9, b'"', b'}']);
        let error = read(&*latin, None, &mut |_| Ok(())).unwrap_err();
        assert!(error.contains("--encoding windows-1252"), "{error}");
        let error = read_all("name,age\nx,1\n", None).2.unwrap();
        assert!(error.contains("--type csv --headerline"), "{error}");
    }
}
