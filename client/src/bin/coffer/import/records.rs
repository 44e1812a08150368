//! Splits the text of a table into rows and cells.
//!
//! Quotes follow RFC 4180. The crate `csv` accepts every quote that doesn't, and so drops characters or swallows rows
//! without a word. Here such a quote is text in a table with tabs, where most programs don't quote, and an error elsewhere.

use std::io::{ErrorKind, Read};

/// Longest row: twice the largest document.
const MAX_ROW_BYTES: usize = 32 << 20;

const READ_BYTES: usize = 64 << 10;

/// What a person should do about a quote within a quoted value.
const STRAY_QUOTE: &str =
    "a quoted value has text after its closing quote: write each quote inside it as \"\"";

/// A row.
#[derive(Debug, PartialEq, Eq)]
pub struct Record {
    /// The line on which it starts; the first is 1.
    pub line: u64,
    /// Its values.
    pub cells: Vec<String>,
    /// Why they can't be trusted.
    pub fault: Option<&'static str>,
}

/// How a value that starts with a quote goes on.
enum Quoted {
    /// Its content, and the offset after it.
    Closed(Vec<u8>, usize),
    /// A single quote at this offset is not its end.
    Stray(usize),
    Unclosed,
}

/// Reads rows. Offsets count from the start of the current row.
pub struct Records<R> {
    source: R,
    text: Vec<u8>,
    start: usize,
    line: u64,
    /// The separator of values.
    pub delimiter: u8,
    /// Whether spaces around values are no part of them.
    pub is_padded: bool,
}

impl<R: Read> Records<R> {
    /// Rows with commas.
    pub fn new(source: R) -> Self {
        Self { source, text: Vec::new(), start: 0, line: 1, delimiter: b',', is_padded: false }
    }

    /// The next lines, without their ends and without consuming them, until one is not `wanted`, or there are `most`.
    ///
    /// # Errors
    /// The text can't be read.
    pub fn peek_lines(
        &mut self,
        most: usize,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<Vec<u8>>, String> {
        let mut lines = Vec::<Vec<u8>>::new();
        let mut at = 0;
        while lines.len() < most && lines.last().is_none_or(|line| wanted(line)) && self.byte(at)?.is_some() {
            let end = self.until(at, |_| false)?;
            lines.push(self.slice(at, end).to_vec());
            at = self.after_line_end(end)?;
        }
        Ok(lines)
    }

    /// Consumes a line.
    ///
    /// # Errors
    /// The text can't be read.
    pub fn skip_line(&mut self) -> Result<(), String> {
        let end = self.until(0, |_| false)?;
        self.consume(end)
    }

    /// The next row that is not an empty line.
    ///
    /// # Errors
    /// The text can't be read, or it is unknown where the row ends.
    pub fn next(&mut self) -> Result<Option<Record>, String> {
        while matches!(self.byte(0)?, Some(b'\r' | b'\n')) {
            self.consume(0)?;
        }
        if self.byte(0)?.is_none() {
            return Ok(None);
        }
        let mut record = Record { line: self.line, cells: Vec::new(), fault: None };
        let mut at = 0;
        loop {
            let (cell, end) = self.cell(at, &mut record.fault)?;
            record.cells.push(String::from_utf8(cell).map_err(|_| {
                let line = self.line_of(at);
                format!("line {line} is not UTF-8: specify the encoding of the file, such as --encoding windows-1252")
            })?);
            if self.byte(end)? != Some(self.delimiter) {
                return self.consume(end).map(|()| Some(record));
            }
            at = end + 1;
        }
    }

    /// The next row, as column names. Spaces around a name mean nothing, even if they do around values.
    ///
    /// # Errors
    /// As [`Records::next`].
    pub fn next_header(&mut self) -> Result<Option<Record>, String> {
        let is_padded = std::mem::replace(&mut self.is_padded, true);
        let header = self.next();
        self.is_padded = is_padded;
        header
    }

    /// The value at `at`, and the offset after it.
    fn cell(&mut self, at: usize, fault: &mut Option<&'static str>) -> Result<(Vec<u8>, usize), String> {
        let delimiter = self.delimiter;
        let open = if self.is_padded { self.after_spaces(at)? } else { at };
        if fault.is_none() && self.byte(open)? == Some(b'"') {
            match self.quoted(open + 1)? {
                Quoted::Closed(value, end) => return Ok((value, end)),
                _ if delimiter == b'\t' => {}
                Quoted::Stray(quote) if self.line_of(quote) == self.line_of(open) => {
                    *fault = Some(STRAY_QUOTE)
                }
                Quoted::Stray(quote) => {
                    let opened = self.line_of(open);
                    let stray = self.line_of(quote);
                    return Err(format!("unclosed quote in line {opened}, or in line {stray} {STRAY_QUOTE}"));
                }
                Quoted::Unclosed => return Err(format!("unclosed quote in line {}", self.line_of(open))),
            }
        }
        let end = self.until(open, |byte| byte == delimiter)?;
        let value = self.slice(open, end);
        Ok((if self.is_padded { value.trim_ascii() } else { value }.to_vec(), end))
    }

    fn quoted(&mut self, mut at: usize) -> Result<Quoted, String> {
        let mut value = Vec::new();
        let mut spans_lines = false;
        while at < MAX_ROW_BYTES
            && let Some(byte) = self.byte(at)?
        {
            match byte {
                b'"' if self.byte(at + 1)? == Some(b'"') => at += 1,
                b'"' => {
                    let end = self.after_spaces(at + 1)?;
                    let is_end =
                        self.byte(end)?.is_none_or(|next| next == self.delimiter || is_line_end(next));
                    return Ok(if is_end { Quoted::Closed(value, end) } else { Quoted::Stray(at) });
                }
                // A later line with a tab is a row.
                b'\t' if spans_lines && self.delimiter == b'\t' => break,
                _ => spans_lines |= is_line_end(byte),
            }
            value.push(byte);
            at += 1;
        }
        Ok(Quoted::Unclosed)
    }

    fn after_spaces(&mut self, at: usize) -> Result<usize, String> {
        let delimiter = self.delimiter;
        self.until(at, |byte| byte != b' ' || byte == delimiter)
    }

    /// The offset of the first byte from `at` on that `ends`, or of the end of the line.
    fn until(&mut self, mut at: usize, ends: impl Fn(u8) -> bool) -> Result<usize, String> {
        while self.byte(at)?.is_some_and(|byte| !ends(byte) && !is_line_end(byte)) {
            at += 1;
            if at > MAX_ROW_BYTES {
                return Err(format!("line {} is longer than {MAX_ROW_BYTES} bytes", self.line));
            }
        }
        Ok(at)
    }

    fn after_line_end(&mut self, at: usize) -> Result<usize, String> {
        Ok(match self.byte(at)? {
            Some(b'\r') if self.byte(at + 1)? == Some(b'\n') => at + 2,
            Some(_) => at + 1,
            None => at,
        })
    }

    /// Ends the row whose line ends at `end`.
    fn consume(&mut self, end: usize) -> Result<(), String> {
        let end = self.after_line_end(end)?;
        self.line = self.line_of(end);
        self.start += end;
        Ok(())
    }

    fn line_of(&self, at: usize) -> u64 {
        let text = self.slice(0, at);
        let pairs = text.windows(2).filter(|pair| pair == b"\r\n").count();
        self.line + (text.iter().filter(|byte| is_line_end(**byte)).count() - pairs) as u64
    }

    fn slice(&self, from: usize, to: usize) -> &[u8] {
        &self.text[self.start + from..self.start + to]
    }

    #[inline]
    fn byte(&mut self, at: usize) -> Result<Option<u8>, String> {
        while self.start + at >= self.text.len() && self.fill()? {}
        Ok(self.text.get(self.start + at).copied())
    }

    /// Reads more; false at the end.
    #[cold]
    fn fill(&mut self) -> Result<bool, String> {
        self.text.drain(..std::mem::take(&mut self.start));
        let mut more = vec![0; READ_BYTES];
        loop {
            match self.source.read(&mut more) {
                Ok(read) => {
                    self.text.extend_from_slice(&more[..read]);
                    return Ok(read > 0);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error.to_string()),
            }
        }
    }
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives one byte at a time, so that every token lies across two reads.
    struct Slowly<'a>(&'a [u8]);

    impl Read for Slowly<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
            self.0.read(&mut buffer[..1])
        }
    }

    /// Each row as `line:cell|cell`, with a `!` after a faulty one; then the error.
    fn rows(text: &str, delimiter: u8, is_padded: bool) -> Vec<String> {
        let mut records = Records { delimiter, is_padded, ..Records::new(Slowly(text.as_bytes())) };
        let show = |Record { line, cells, fault }| {
            format!("{line}:{}{}", cells.join("|"), fault.map_or("", |_| "!"))
        };
        let mut rows = Vec::new();
        loop {
            match records.next() {
                Ok(Some(record)) => rows.push(show(record)),
                Ok(None) => return rows,
                Err(error) => return [rows, vec![error]].concat(),
            }
        }
    }

    #[test]
    fn with_commas_a_quote_is_right_or_reported() {
        assert_eq!(
            rows("a,\"b\r\n\"\"c\" \r\n\r\n5\" pipe,\"\"\rx,", b',', false),
            ["1:a|b\r\n\"c", "4:5\" pipe|", "5:x|"]
        );
        assert_eq!(rows("1, \"Doe, Jo\", Oslo \n", b',', true), ["1:1|Doe, Jo|Oslo"]);
        assert_eq!(rows("1,\"a \\\"b\\\"\"\n2,c", b',', false), ["1:1|\"a \\\"b\\\"\"!", "2:2|c"]);
        assert_eq!(rows("1,a\n2,\"b\n3,c\n", b',', false), ["1:1|a", "unclosed quote in line 2"]);
        assert!(
            rows("1,\"a\n2,\"b\"\n", b',', false)[0].starts_with("unclosed quote in line 1, or in line 2")
        );
    }

    #[test]
    fn with_tabs_a_quote_that_is_not_right_is_text() {
        assert_eq!(rows("1\t\"Open\n2\tx\n3\t12\"\n", b'\t', false), ["1:1|\"Open", "2:2|x", "3:3|12\""]);
        assert_eq!(rows("1\t\"Red\" (live)\n2\t\"", b'\t', false), ["1:1|\"Red\" (live)", "2:2|\""]);
        assert_eq!(rows("\"two\nlines\"\t\"a\t\"\"b\"\"\"\n", b'\t', false), ["1:two\nlines|a\t\"b\""]);
    }
}
