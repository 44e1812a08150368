//! Finds the separator and the header of a table in its first lines.
//!
//! Invariant: text that is no table, and a header that is in doubt, are refused before the first row is returned.

use std::cmp::Reverse;
use std::io::{BufRead, BufReader, Cursor, Read};

use super::records::{Record, Records, is_line_end, line_ends, not_utf8};
use super::title::{self, Layout};

/// Limits of the sample that is examined: lines other than comments, and bytes.
const SAMPLE_LINES: usize = 50;
const SAMPLE_BYTES: usize = 1 << 20;

/// The separators that are tried. The later one wins a tie, because commas and bars are more common within values.
const SEPARATORS: [u8; 4] = *b"|,;\t";

/// A table whose start has been read.
pub struct Table<R> {
    /// The row with the column names, if the table has one.
    pub header: Option<Record>,
    /// Tells the user which lines above the header were skipped.
    pub skipped: Option<String>,
    /// The rows below the header.
    pub records: Records<R>,
}

/// Reads a table up to its first row of data. `delimiter` is the user's choice.
///
/// # Errors
/// The text can't be read or is no table, or two lines could be the header.
pub fn open(
    source: impl Read,
    delimiter: Option<u8>,
    has_header: bool,
) -> Result<Table<impl BufRead>, String> {
    let mut source = BufReader::new(source);
    let mut sample = sample(&mut source)?;
    // Excel's line that declares the separator is emptied, which keeps the numbers of the other lines.
    let declared = sample.strip_prefix(b"sep=").and_then(|rest| rest.first().copied());
    if declared.is_some() {
        sample.drain(..sample.iter().take_while(|byte| !is_line_end(byte)).count());
    }
    let given = delimiter.or(declared);
    let text = text(&sample, given)?.replace("\r\n", "\n").replace('\r', "\n");
    if !has_header {
        let records = Records::new(Cursor::new(sample).chain(source), given.unwrap_or(b','), false);
        return Ok(Table { header: None, skipped: None, records });
    }

    let delimiter = given.unwrap_or_else(|| separator(&text));
    let rows = rows(&text, delimiter);
    let lines: Vec<&str> = text.lines().collect();
    let layout = Layout { lines: &lines, delimiter, is_given: given.is_some() };
    let (above, rest) = rows.split_at(title::header_index(&rows, &layout)?);
    let line = rest.first().map_or(0, |header| header.line);
    // In a single column, a semicolon or a bar is part of a value.
    let is_single = rest.first().is_some_and(|header| header.cells.len() == 1);
    let delimiter = if is_single { given.unwrap_or(b',') } else { delimiter };

    // Spaces around a name mean nothing, even where spaces around values do.
    let mut records = Records::new(Cursor::new(sample).chain(source), delimiter, true);
    let mut header = records.next()?;
    while header.as_ref().is_some_and(|row| row.line < line) {
        header = records.next()?;
    }
    records.is_padded = layout.is_padded(line);
    let skipped = match above {
        [] => None,
        [only] => Some(format!("line {}", only.line)),
        [first, .., last] => Some(format!("lines {} to {}", first.line, last.line)),
    };
    let skipped = skipped.map(|lines| format!("skipped {lines} as a title: the header is line {line}"));
    Ok(Table { header, skipped, records })
}

/// Consumes the first lines of `source`.
fn sample(source: &mut impl BufRead) -> Result<Vec<u8>, String> {
    let mut sample = Vec::new();
    let mut lines = 0;
    let mut line_start = 0;
    for byte in source.bytes().take(SAMPLE_BYTES) {
        let byte = byte.map_err(|error| error.to_string())?;
        sample.push(byte);
        if is_line_end(&byte) {
            lines += usize::from(!matches!(sample[line_start], b'#' | b'\r' | b'\n'));
            line_start = sample.len();
        }
        if lines == SAMPLE_LINES {
            break;
        }
    }
    // A tool that adds a byte order mark to a file with one leaves two, and the decoder removes only the first.
    Ok(sample.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&sample).to_vec())
}

/// The sample as text, if it can be the start of a table.
fn text(sample: &[u8], delimiter: Option<u8>) -> Result<&str, String> {
    let first = sample.trim_ascii_start().split(is_line_end).next().unwrap_or_default();
    if first.iter().any(|byte| *byte < b'\t' && Some(*byte) != delimiter) {
        return Err(
            "the file is not text: save the table as CSV in UTF-8, or specify its --encoding".to_owned()
        );
    }
    if first.starts_with(b"```") {
        return Err("the table is in a Markdown code fence: remove the lines with ```".to_owned());
    }
    let text = sample.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // The limit of the sample can cut a character.
    match str::from_utf8(sample) {
        Err(error) if error.error_len().is_some() => Err(not_utf8(1 + line_ends(text.as_bytes()))),
        _ => Ok(text),
    }
}

/// The rows of the sample, up to the first error. The sample may end within a quoted value.
fn rows(text: &str, delimiter: u8) -> Vec<Record> {
    let mut records = Records::new(text.as_bytes(), delimiter, true);
    std::iter::from_fn(|| records.next().ok()?).collect()
}

/// Chooses the separator that leaves the fewest rows undivided. If several separators tie, the separator that finds the most
/// column names wins.
fn separator(text: &str) -> u8 {
    let merit = |separator: &u8| {
        let mut rows = rows(text, *separator);
        if !rows.iter().all(title::starts_with_hash) {
            rows.retain(|row| !title::starts_with_hash(row));
        }
        let is_divided = |row: &&Record| row.cells.len() > 1;
        let names = rows.iter().find(is_divided)?.cells.len();
        Some((Reverse(rows.len() - rows.iter().filter(is_divided).count()), names))
    };
    SEPARATORS.into_iter().max_by_key(merit).filter(|best| merit(best).is_some()).unwrap_or(b',')
}
