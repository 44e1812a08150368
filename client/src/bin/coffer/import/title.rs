//! Tells the header of a table from the lines above it: comments, titles, and details such as `Account:,X`.
//!
//! The first row is the header, unless a later row is a better one. A wrong choice would lose rows or store junk, so the later row
//! is taken only with evidence, and the table is refused without.

use super::records::Record;

/// Most rows above a header, apart from comments.
const MAX_TITLE_ROWS: usize = 25;

/// Most rows above a header that are neither comments nor labelled. More rows are probably a table of their own.
const MAX_PLAIN_ROWS: usize = 5;

/// The text that the first rows of a table were read from.
pub struct Layout<'a> {
    /// The lines, without their ends.
    pub lines: &'a [&'a str],
    /// The separator of values.
    pub delimiter: u8,
    /// Whether the user or the file has named the separator.
    pub is_given: bool,
}

impl Layout<'_> {
    /// Whether a space follows each separator in `line`; the first line is 1.
    pub fn is_padded(&self, line: u64) -> bool {
        let mut names = self.text(line).split(char::from(self.delimiter)).skip(1).peekable();
        names.peek().is_some() && names.all(|name| name.starts_with(' '))
    }

    fn follows_empty_row(&self, row: &Record) -> bool {
        self.text(row.line - 1).bytes().all(|byte| byte == self.delimiter || matches!(byte, b' ' | b'"'))
    }

    /// Whether the separators in `row` may be part of the values of a single column, as in `Doe, Jo` or `red;blue`.
    fn may_be_one_value(&self, row: &Record) -> bool {
        self.is_padded(row.line) || !(self.is_given || matches!(self.delimiter, b',' | b'\t'))
    }

    fn text(&self, line: u64) -> &str {
        line.checked_sub(1).and_then(|index| self.lines.get(index as usize)).unwrap_or(&"")
    }
}

/// What a row below the first one is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Data,
    Header,
    /// Either the header or data.
    Unclear,
}

/// The index of the header among the first `rows` of a table.
///
/// # Errors
/// Two rows could be the header, or no header follows a title.
pub fn header_index(rows: &[Record], layout: &Layout<'_>) -> Result<usize, String> {
    let comments = comments(rows);
    let rows = &rows[comments..];
    for at in (1..rows.len().min(MAX_TITLE_ROWS + 1)).rev() {
        match role(&rows[..at], &rows[at], &rows[at + 1..], layout) {
            Role::Data => {}
            Role::Header => return Ok(comments + at),
            Role::Unclear => {
                let first = rows[0].line;
                let later = rows[at].line;
                return Err(format!(
                    "cannot tell whether the header is line {first}, or line {later} below a title: remove the title, or else \
                     give each column a name in line {first} and check the separators and values in line {later}"
                ));
            }
        }
    }
    match rows {
        [first, second, ..] if is_labelled(second) && (is_labelled(first) || width(first) == 1) => {
            Err(format!(
                "found no header that fits the rows below the title in line {}: remove the title",
                first.line
            ))
        }
        _ => Ok(comments),
    }
}

/// The number of comments at the start. A row with `#` that has the columns of the other rows is no comment, but the header.
fn comments(rows: &[Record]) -> usize {
    let Some(plain) = rows.iter().find(|row| !starts_with_hash(row)) else { return 0 };
    let has_columns = |row: &Record| values(row).count() > 1 && row.cells.len() == plain.cells.len();
    rows.iter().take_while(|row| starts_with_hash(row) && !has_columns(row)).count()
}

/// Judges whether `row` is the header, in which case the rows `above` are a title.
fn role(above: &[Record], row: &Record, below: &[Record], layout: &Layout<'_>) -> Role {
    let plain: Vec<&Record> = above.iter().filter(|title| !is_labelled(title)).collect();
    let has_labels = plain.len() < above.len();
    let continues_data = starts_with_number(row) && above[1..].iter().all(starts_with_number);
    if is_labelled(row) || continues_data || (width(row) < 2 && !plain.is_empty()) {
        return Role::Data;
    }

    let most_below =
        |test: &dyn Fn(&Record) -> bool| 2 * below.iter().filter(|row| test(row)).count() > below.len();
    let fits_above = |row: &Record| plain.iter().any(|title| fits(row, title));
    let is_words = !values(row).any(is_number);
    // A column that has a word in this row, and numbers below.
    let mut named = (0..row.cells.len()).filter(|column| is_words && !cell(row, *column).is_empty());
    let numbers = named.find(|column| most_below(&|row| is_number(cell(row, *column))));
    // Some programs write an empty line after every row.
    let is_set_off =
        layout.follows_empty_row(row) && !below.first().is_some_and(|next| layout.follows_empty_row(next));
    if fits_above(row) {
        let begins_numbers =
            numbers.is_some_and(|column| !above[1..].iter().any(|row| is_number(cell(row, column))));
        return if is_set_off && begins_numbers { Role::Unclear } else { Role::Data };
    }

    let looks_like_title = plain.iter().all(|title| values(title).count() == 1);
    let heads_rows = match below {
        [] => looks_like_title && (has_labels || above.len() == 1),
        _ => most_below(&|next| fits(next, row)),
    };
    // The rows below would be refused under any header above.
    let is_needed = most_below(&|next| !fits_above(next));
    if !heads_rows || !(is_words || is_needed || looks_like_title) {
        return Role::Data;
    }

    let has_evidence = if !looks_like_title {
        is_words && is_set_off && is_needed && !plain.iter().any(|title| starts_with_number(title))
    } else if has_labels {
        above.len() > 1 || !fits(row, &above[0]) || (is_words && is_set_off)
    } else {
        let is_from_spreadsheet = above[0].cells.len() > 1;
        let is_divided = is_from_spreadsheet || (above.len() == 1 && !layout.may_be_one_value(row));
        (is_set_off && (is_words || is_needed)) || (is_words && is_needed && is_divided)
    };
    let names_numbers =
        numbers.is_some() && !plain.iter().skip(1).any(|title| starts_with_number(title) && width(title) > 1);
    if plain.len() <= MAX_PLAIN_ROWS && (has_evidence || names_numbers) {
        Role::Header
    } else {
        Role::Unclear
    }
}

/// Whether `row` has a cell for each name of `header`, and a name for each value. The first column needs no name.
fn fits(row: &Record, header: &Record) -> bool {
    row.cells.len() >= width(header)
        && (1..row.cells.len()).all(|column| cell(row, column).is_empty() || !cell(header, column).is_empty())
}

/// Whether `row` begins with a label and its value, as in `Account:,X`. In a header, every name would end with a colon.
fn is_labelled(row: &Record) -> bool {
    let mut values = values(row);
    values.next().is_some_and(|label| label.ends_with(':'))
        && values.next().is_some_and(|value| !value.ends_with(':'))
}

/// Whether `row` begins like a comment. A `#` alone is the name of a column.
pub fn starts_with_hash(row: &Record) -> bool {
    cell(row, 0).starts_with('#') && row.cells != ["#"]
}

fn starts_with_number(row: &Record) -> bool {
    values(row).next().is_some_and(is_number)
}

/// Whether `value` has digits and no letters, as numbers, amounts and dates do in any country.
fn is_number(value: &str) -> bool {
    value.contains(char::is_numeric) && !value.contains(char::is_alphabetic)
}

/// The number of columns up to the last value of `row`.
fn width(row: &Record) -> usize {
    row.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
}

fn values(row: &Record) -> impl Iterator<Item = &str> {
    row.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
}

fn cell(row: &Record, column: usize) -> &str {
    row.cells.get(column).map_or("", |cell| cell.trim())
}
