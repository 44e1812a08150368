//! Reads documents from tables: CSV as written by spreadsheets and databases, and TSV.
//!
//! Invariant: each row is a document or is refused; empty rows are skipped, and a title is skipped with a note.

mod doubts;
mod rows;

use std::io::{BufRead, Read};

use bson::{Bson, Document};
use serde_json::{Value, json};

pub use self::rows::Reopen;
use self::rows::Rows;
use super::arrays;
use super::column::{Column, auto, put};
use super::header::{self, Table};
use super::reader::{Entry, Take};
use crate::args::ParseGrace;
use crate::table::counted;

/// The field of a first column without a name, in which pandas and R write the labels of rows.
const ROW_LABELS: &str = "index";

/// The format of a table.
#[derive(Clone, Debug, Default)]
pub struct TableForm {
    /// The column separator; `None`: detected from the first lines.
    pub delimiter: Option<u8>,
    /// The column names; `None`: taken from the header.
    pub names: Option<Vec<String>>,
    /// Whether types follow the names.
    pub typed: bool,
    /// Whether the fields of empty cells are omitted.
    pub ignore_blanks: bool,
    /// Whether a name such as `tags[0]` means an element of an array.
    pub has_arrays: bool,
    /// What happens to a cell that doesn't have its type; `None`: its row is refused.
    pub grace: Option<ParseGrace>,
}

/// Reads the rows. `reopen` is given for a file, whose later rows can then decide what the cells of earlier rows mean.
///
/// # Errors
/// If the header is invalid, or the text is truncated.
pub fn read(
    source: impl Read,
    form: &TableForm,
    reopen: Option<Reopen<'_>>,
    take: Take<'_>,
) -> Result<(), String> {
    let Table { header, skipped, records } = header::open(source, form.delimiter, form.names.is_none())?;
    if let Some(note) = skipped {
        take(Entry::Note(note))?;
    }
    let mut names: Vec<String> = match &form.names {
        Some(names) => names.clone(),
        None => match header {
            None => return Ok(()),
            Some(header) => match header.fault {
                Some(fault) => return Err(format!("line {}: {fault}", header.line)),
                None => header.cells.iter().map(|name| name.trim().to_owned()).collect(),
            },
        },
    };
    let mut columns = columns(&names, form.typed)?;
    let column_names = || columns.iter().flatten().map(|column| column.name.as_str());
    if form.has_arrays {
        arrays::check(column_names())?;
    } else if let Some(name) = column_names().find(|name| arrays::is_in_array(name)) {
        take(Entry::Note(format!(
            "the column '{name}' became a field of that name: if it is an element of an array, as Compass exports them, import the \
             table again with --drop and --array-columns"
        )))?;
    }
    let has_one_name = form.names.is_none() && columns.iter().flatten().count() == 1;
    if has_one_name
        && let Some(other) = names[0]
            .chars()
            .find(|letter| [',', ';', '\t'].contains(letter) && *letter != char::from(records.delimiter()))
    {
        take(Entry::Note(format!(
            "the table has the single column '{}': if {other:?} separates its columns, import it again with --drop and that --delimiter",
            names[0]
        )))?;
    }
    let is_taken = columns.iter().flatten().any(|column| column.name.split('.').next() == Some(ROW_LABELS));
    let mut may_have_labels = columns[0].is_none() && !is_taken;
    let mut mixtures = vec![Mixture::default(); columns.len()];
    let mut rows = Rows::new(records, &columns, form, reopen);
    while let Some(row) = rows.next(&names)? {
        if may_have_labels && !row.cells[0].trim().is_empty() {
            (names[0], columns[0], may_have_labels) =
                (ROW_LABELS.to_owned(), Some(Column::new(ROW_LABELS, false)?), false);
            take(Entry::Note(format!("the first column has no name: it is stored as '{ROW_LABELS}'")))?;
        }
        let refused =
            |why: &str| Entry::refused(&as_json(&row.cells, &names), format!("line {}: {why}", row.line));
        let values = match row.fault {
            Some(fault) => Err(Unfit::Row(fault.to_owned())),
            None => document(&row.cells, &columns, form, &rows, &mut mixtures),
        };
        take(match (values, form.grace) {
            (Ok(document), _) => Entry::Document(document),
            (Err(Unfit::Cell(_)), Some(ParseGrace::SkipRow)) => Entry::Skipped,
            (Err(Unfit::Cell(why)), Some(ParseGrace::Stop)) => {
                return Err(format!("line {}: {why}", row.line));
            }
            (Err(Unfit::Cell(why) | Unfit::Row(why)), _) => refused(&why),
        })?;
    }
    for note in rows.notes(&names) {
        take(Entry::Note(note))?;
    }
    for (name, mixture) in names.iter().zip(mixtures) {
        if mixture.has_number_with_comma && (mixture.has_number || !mixture.has_words) {
            take(Entry::Note(format!(
                "in the column '{name}', cells like 4,5 or 1,400 stayed text: if they are numbers, save the table with a \
                 decimal point and no separator of thousands, and import it again with --drop"
            )))?;
        }
    }
    Ok(())
}

/// Why a row is no document.
enum Unfit {
    /// A cell doesn't have the type of its column.
    Cell(String),
    Row(String),
}

/// What the cells of a column without a type have become.
#[derive(Clone, Copy, Default)]
struct Mixture {
    has_number: bool,
    /// Text of digits with commas between them, and any other text.
    has_number_with_comma: bool,
    has_words: bool,
}

impl Mixture {
    fn note(&mut self, value: &Bson) {
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let Some(text) = value.as_str().map(str::trim) else {
            self.has_number = true;
            return;
        };
        let is_number = text.contains(',') && text.trim_start_matches('-').split([',', '.']).all(is_digits);
        self.has_number_with_comma |= is_number;
        self.has_words |= !is_number && !text.is_empty();
    }
}

/// The columns; `None` for those without a name.
fn columns(names: &[String], typed: bool) -> Result<Vec<Option<Column>>, String> {
    let column = |name: &String| (!name.is_empty()).then(|| Column::new(name, typed)).transpose();
    let columns = names.iter().map(column).collect::<Result<Vec<_>, _>>()?;
    let names: Vec<&str> = columns.iter().flatten().map(|column| column.name.as_str()).collect();
    if names.is_empty() {
        return Err("the table has no column names".into());
    }
    for (at, name) in names.iter().enumerate() {
        if name.split('.').any(|part| part.is_empty() || part.starts_with('$')) {
            return Err(format!("invalid field name '{name}' of a column: rename it"));
        }
        let leads_through = |other: &&str| other.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
        if names[..at].contains(name) {
            return Err(format!("duplicate column name '{name}': rename one"));
        }
        if let Some(other) = names.iter().copied().find(leads_through) {
            return Err(format!(
                "the columns '{other}' and '{name}' conflict, because one would be nested in the other: \
                 rename one"
            ));
        }
    }
    Ok(columns)
}

fn document(
    row: &[String],
    columns: &[Option<Column>],
    form: &TableForm,
    rows: &Rows<'_, impl BufRead>,
    mixtures: &mut [Mixture],
) -> Result<Document, Unfit> {
    // Spreadsheets add empty columns at the end.
    let cells = row.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |at| at + 1);
    let named = columns.iter().rposition(Option::is_some).map_or(0, |last| last + 1);
    if cells > columns.len() || row.len() < named {
        return Err(Unfit::Row(format!(
            "found {} for {}",
            counted(row.len() as u64, "value"),
            counted(named as u64, "column")
        )));
    }
    let mut document = Document::new();
    for (at, (cell, column)) in row.iter().zip(columns).enumerate() {
        match column {
            Some(_) if form.ignore_blanks && cell.is_empty() => {}
            // The array of this row is shorter than the longest, or the row has an array under this name.
            Some(column) if form.has_arrays && cell.is_empty() && is_for_array(column, columns) => {}
            Some(column) => {
                let value = match (column.value(cell), form.grace) {
                    _ if rows.keeps_text(at, cell) => cell.as_str().into(),
                    (Ok(value), _) => value,
                    (Err(_), Some(ParseGrace::AutoCast)) => auto(cell),
                    (Err(_), Some(ParseGrace::SkipField)) => continue,
                    (Err(why), _) => return Err(Unfit::Cell(why)),
                };
                if column.is_auto() {
                    mixtures[at].note(&value);
                }
                match form.has_arrays {
                    true => arrays::put(&mut document, &column.name, value).map_err(Unfit::Row)?,
                    false => put(&mut document, &column.name, value),
                }
            }
            None if cell.trim().is_empty() => {}
            None => return Err(Unfit::Row(format!("column {} has no name in the header", at + 1))),
        }
    }
    Ok(document)
}

/// Whether a column is within an array, or other columns have an array under its name.
fn is_for_array(column: &Column, columns: &[Option<Column>]) -> bool {
    let has_elements =
        |other: &Column| other.name.strip_prefix(&column.name).is_some_and(|rest| rest.starts_with('['));
    arrays::is_in_array(&column.name) || columns.iter().flatten().any(has_elements)
}

/// A refused row as strings.
fn as_json(row: &[String], names: &[String]) -> String {
    let name = |at: usize| names.get(at).filter(|name| !name.is_empty()).cloned();
    let cells = row.iter().enumerate();
    let cells =
        cells.map(|(at, cell)| (name(at).unwrap_or_else(|| format!("column {}", at + 1)), json!(cell)));
    Value::Object(cells.collect()).to_string()
}

#[cfg(test)]
mod tests;
