//! Reads the rows of a table with the crate `csv`.
//!
//! `csv` accepts every quote, and so can drop characters or swallow rows without an error. Each value is therefore compared with
//! its text. A quote that breaks RFC 4180 is text in a table with tabs, where most programs don't quote, and an error elsewhere.

use std::collections::VecDeque;
use std::io::{self, BufRead, Read};
use std::ops::Range;

use csv::{ByteRecord, ReaderBuilder};

/// Longest row: twice the largest document.
const MAX_ROW_BYTES: usize = 32 << 20;

/// Most spaces that are ignored after a closing quote.
const MAX_SPACES: usize = 1000;

/// What a person should do about a quote within a quoted value.
const STRAY_QUOTE: &str =
    "a quoted value has text after its closing quote: write each quote inside it as \"\"";

/// A row.
#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    /// The line on which the row starts; the first is 1.
    pub line: u64,
    /// The row's values.
    pub cells: Vec<String>,
    /// Why the values can't be trusted.
    pub fault: Option<&'static str>,
}

/// Reads rows.
pub struct Records<R> {
    reader: csv::Reader<Lines<R>>,
    /// The line after the last row.
    line: u64,
    /// Whether the last row ended with a CR, so that an LF after the row ends no further line.
    is_after_cr: bool,
    delimiter: u8,
    /// Whether spaces around values are dropped.
    pub is_padded: bool,
}

/// A part of a row's text that `csv` has misread.
enum Misread {
    /// Spaces before an opening quote.
    Spaces(Range<usize>),
    /// The value at this offset has a quote that is not doubled.
    Stray(usize),
    /// The value at this offset runs on beyond its line, or to the end of the text.
    Unclosed(usize),
}

impl<R: BufRead> Records<R> {
    /// Reads the rows of `source`, whose values `delimiter` separates.
    pub fn new(source: R, delimiter: u8, is_padded: bool) -> Self {
        let lines = Lines { source, again: VecDeque::new(), row: Vec::new() };
        let reader =
            ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(lines);
        Self { reader, line: 1, is_after_cr: false, delimiter, is_padded }
    }

    /// The separator of values.
    pub fn delimiter(&self) -> u8 {
        self.delimiter
    }

    /// The next row that has a value.
    ///
    /// # Errors
    /// The text can't be read, a row is too long, or a quote is not closed.
    pub fn next(&mut self) -> Result<Option<Record>, String> {
        let mut row = ByteRecord::new();
        let mut fault = None;
        loop {
            let has_row = self.reader.read_byte_record(&mut row).map_err(|error| error.to_string())?;
            let mut text = std::mem::take(&mut self.reader.get_mut().row);
            let start = text.iter().take_while(|byte| is_line_end(byte)).count();
            let counted = usize::from(self.is_after_cr && text.starts_with(b"\n"));
            let line_at = |at: usize| self.line + line_ends(&text[counted..at]);
            let too_long = || format!("line {} is longer than {MAX_ROW_BYTES} bytes", line_at(start));
            match self.values(&row, &text, start) {
                Ok(_) if text.len() > MAX_ROW_BYTES => return Err(too_long()),
                Ok(_) if !has_row => return Ok(None),
                Ok(values) => {
                    let line = line_at(start);
                    let cells = values.into_iter().map(|value| String::from_utf8(value.to_vec()));
                    let cells: Vec<_> = cells.collect::<Result<_, _>>().map_err(|_| not_utf8(line))?;
                    (self.line, self.is_after_cr) = (line_at(text.len()), text.ends_with(b"\r"));
                    if cells.iter().any(|cell| !cell.trim().is_empty()) {
                        return Ok(Some(Record { line, cells, fault }));
                    }
                    continue;
                }
                Err(Misread::Spaces(spaces)) => drop(text.drain(spaces)),
                Err(Misread::Unclosed(at)) if self.delimiter != b'\t' => {
                    return Err(format!("unclosed quote in line {}, or {STRAY_QUOTE}", line_at(at)));
                }
                // The value is quoted as a whole, so that `csv` reads its quotes as text.
                Err(Misread::Stray(at) | Misread::Unclosed(at)) => {
                    let length =
                        text[at..].iter().position(|byte| *byte == self.delimiter || is_line_end(byte));
                    if length.is_none() && text.len() > MAX_ROW_BYTES {
                        return Err(too_long());
                    }
                    let value = at..length.map_or(text.len(), |length| at + length);
                    let cell = &text[value.clone()];
                    let cell = quoted(if self.is_padded { cell.trim_ascii() } else { cell });
                    text.splice(value, cell);
                    fault = (self.delimiter != b'\t').then_some(STRAY_QUOTE);
                }
            }
            let again = &mut self.reader.get_mut().again;
            text.into_iter().rev().for_each(|byte| again.push_front(byte));
        }
    }

    /// The values of `row`, if they match the `text` that the row was read from. The first value begins at the offset `at`.
    fn values<'a>(&self, row: &'a ByteRecord, text: &[u8], mut at: usize) -> Result<Vec<&'a [u8]>, Misread> {
        let mut values = Vec::with_capacity(row.len());
        for cell in row {
            let rest = text.get(at..).unwrap_or_default();
            if rest.starts_with(b"\"") {
                // `csv` appends the spaces after a closing quote to the value.
                let spaces = cell.iter().rev().take(MAX_SPACES).take_while(|byte| **byte == b' ').count();
                let mut candidates = (0..=spaces).map(|spaces| &cell[..cell.len() - spaces]);
                let mut later_lines = cell.iter().skip_while(|byte| !is_line_end(byte));
                let has_rows = self.delimiter == b'\t' && later_lines.any(|byte| *byte == b'\t');
                match candidates.find(|value| rest.starts_with(&quoted(value))) {
                    Some(value) if !has_rows => values.push(value),
                    _ if cell.iter().any(is_line_end) || quoted(cell).starts_with(rest) => {
                        return Err(Misread::Unclosed(at));
                    }
                    _ => return Err(Misread::Stray(at)),
                }
                at += 2 + cell.iter().filter(|byte| **byte == b'"').count();
            } else if self.is_padded && cell.trim_ascii_start().starts_with(b"\"") {
                return Err(Misread::Spaces(at..at + cell.len() - cell.trim_ascii_start().len()));
            } else {
                values.push(if self.is_padded { cell.trim_ascii() } else { cell });
            }
            at += cell.len() + 1;
        }
        Ok(values)
    }
}

/// Hands `csv` one line at a time, so that the reader never holds text beyond the row that it returns.
struct Lines<R> {
    source: R,
    /// Text that is read again, before the rest of `source`.
    again: VecDeque<u8>,
    /// The text of the current row. The input seems to end once this text is longer than [`MAX_ROW_BYTES`].
    row: Vec<u8>,
}

impl<R: BufRead> Read for Lines<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.row.len() > MAX_ROW_BYTES {
            return Ok(0);
        }
        let mut source = (&mut self.again).chain(&mut self.source);
        let text = source.fill_buf()?;
        let line =
            text[..text.len().min(buffer.len())].split_inclusive(is_line_end).next().unwrap_or_default();
        let length = line.len();
        buffer[..length].copy_from_slice(line);
        self.row.extend_from_slice(line);
        source.consume(length);
        Ok(length)
    }
}

/// `value` in quotes, as RFC 4180 writes it.
fn quoted(value: &[u8]) -> Vec<u8> {
    let parts: Vec<_> = value.split(|byte| *byte == b'"').collect();
    [b"\"", &parts.join(&b"\"\""[..])[..], b"\""].concat()
}

/// Whether `byte` is a CR or an LF.
pub fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// The number of lines that end in `text`, with CR, LF or both.
pub fn line_ends(text: &[u8]) -> u64 {
    let pairs = text.windows(2).filter(|pair| pair == b"\r\n").count();
    (text.iter().filter(|byte| is_line_end(byte)).count() - pairs) as u64
}

/// The error for bytes in `line` that are not UTF-8.
pub fn not_utf8(line: u64) -> String {
    format!(
        "line {line} is not UTF-8: if the file is text, specify its encoding, such as --encoding windows-1252"
    )
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    /// Each row as `line:cell|cell`, with a `!` after a faulty one; then the start of the error.
    fn rows(source: impl BufRead, delimiter: u8, is_padded: bool) -> Vec<String> {
        let mut records = Records::new(source, delimiter, is_padded);
        let show = |Record { line, cells, fault }| {
            format!("{line}:{}{}", cells.join("|"), fault.map_or("", |_| "!"))
        };
        let mut rows = Vec::new();
        loop {
            match records.next() {
                Ok(Some(record)) => rows.push(show(record)),
                Ok(None) => return rows,
                Err(error) => return [rows, vec![error.split(',').next().unwrap().to_owned()]].concat(),
            }
        }
    }

    fn check(delimiter: u8, is_padded: bool, cases: &[(&str, &[&str])]) {
        // With a buffer of one byte, every token lies across two reads.
        for capacity in [1, 1024] {
            for (text, expected) in cases {
                let source = BufReader::with_capacity(capacity, text.as_bytes());
                assert_eq!(rows(source, delimiter, is_padded), *expected, "{text:?}");
            }
        }
    }

    #[test]
    fn with_commas_a_quote_is_right_or_reported() {
        let cases: &[(&str, &[&str])] = &[
            ("a,\"b\r\n\"\"c\" \r\n\r\n5\" pipe,\"\"\rx,", &["1:a|b\r\n\"c", "4:5\" pipe|", "5:x|"]),
            ("1,\"a \\\"b\\\"\"\n2,c", &["1:1|\"a \\\"b\\\"\"!", "2:2|c"]),
            ("1,a\r\n,\r\n2,\"b\"c", &["1:1|a", "3:2|\"b\"c!"]),
            ("1,a\n2,\"b\n3,c\n", &["1:1|a", "unclosed quote in line 2"]),
            ("1,a\n2,\"b", &["1:1|a", "unclosed quote in line 2"]),
            ("1,\"a\n2,\"b\"\n", &["unclosed quote in line 1"]),
        ];
        check(b',', false, cases);
        check(b',', true, &[("1, \"Doe, \"\"Jo\"\"\", Oslo , \" \"\n", &["1:1|Doe, \"Jo\"|Oslo| "])]);
    }

    #[test]
    fn with_tabs_a_quote_that_is_not_right_is_text() {
        let cases: &[(&str, &[&str])] = &[
            ("1\t\"Open\n2\tx\n3\t12\"\n", &["1:1|\"Open", "2:2|x", "3:3|12\""]),
            ("1\t\"Open\r\n2\tx\r\n", &["1:1|\"Open", "2:2|x"]),
            ("1\t\"Red\" (live)\n2\t\"", &["1:1|\"Red\" (live)", "2:2|\""]),
            ("\"two\nlines\"\t\"a\t\"\"b\"\"\"\n", &["1:two\nlines|a\t\"b\""]),
        ];
        check(b'\t', false, cases);
    }

    #[test]
    fn an_endless_row_ends_at_the_limit() {
        for (start, delimiter, expected) in [
            ("a\n", b',', "line 2 is longer than 33554432 bytes"),
            ("a\n\"", b',', "unclosed quote in line 2"),
            ("a\n\"", b'\t', "line 2 is longer than 33554432 bytes"),
        ] {
            let source = BufReader::new(start.as_bytes().chain(io::repeat(b'x')));
            assert_eq!(rows(source, delimiter, false), ["1:a", expected]);
        }
    }
}
