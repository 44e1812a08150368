//! Reads the rows of a table, and looks ahead when later rows decide what a cell means.
//!
//! Invariant: all cells with the same [`Doubt`] in one column are read alike, or reading ends with an error.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, Read};

use super::super::column::Column;
use super::super::header;
use super::super::records::{Record, Records};
use super::TableForm;
use super::doubts::{Doubt, Evidence};

/// How far a pipe is read ahead: in rows, and in bytes of their cells.
const AHEAD_ROWS: usize = 1000;
const AHEAD_BYTES: usize = 16 << 20;

/// Opens the text of a file once more, from its start. A pipe can't do that.
pub type Reopen<'a> = &'a dyn Fn() -> Result<Box<dyn Read>, String>;

/// How the cells with one doubt in one column are read.
struct Choice {
    is_text: bool,
    /// The first of these cells, and its line.
    example: String,
    line: u64,
}

/// The rows below the header.
pub struct Rows<'a, R> {
    records: Records<R>,
    form: &'a TableForm,
    reopen: Option<Reopen<'a>>,
    /// Whether `evidence` has seen the whole table.
    is_surveyed: bool,
    /// What was read ahead from a pipe. The last item may be the end of the table, or an error.
    ahead: VecDeque<Result<Option<Record>, String>>,
    /// For each column, whether its cells decide their own types.
    is_auto: Vec<bool>,
    evidence: Evidence,
    /// By the position of the column.
    choices: BTreeMap<(usize, Doubt), Choice>,
}

impl<'a, R: BufRead> Rows<'a, R> {
    /// Begins with the next row of `records`.
    pub fn new(
        records: Records<R>,
        columns: &[Option<Column>],
        form: &'a TableForm,
        reopen: Option<Reopen<'a>>,
    ) -> Self {
        Self {
            records,
            form,
            reopen,
            is_surveyed: false,
            ahead: VecDeque::new(),
            is_auto: columns.iter().map(|column| column.as_ref().is_none_or(Column::is_auto)).collect(),
            evidence: Evidence::new(columns.len()),
            choices: BTreeMap::new(),
        }
    }

    /// The next row. `names` are the names of the columns.
    ///
    /// # Errors
    /// The text can't be read, or a pipe shows too late that earlier cells were misread.
    pub fn next(&mut self, names: &[String]) -> Result<Option<Record>, String> {
        let Some(row) = self.ahead.pop_front().unwrap_or_else(|| self.records.next())? else {
            return Ok(None);
        };
        if !self.is_surveyed {
            self.see(&row);
        }
        for (column, cell) in row.cells.iter().enumerate().take(self.usable_cells(&row)) {
            if self.is_auto[column]
                && let Some(doubt) = Doubt::of(cell)
                && !self.choices.contains_key(&(column, doubt))
            {
                self.look_ahead()?;
                let is_text = self.evidence.keeps_text(column, doubt);
                let choice = Choice { is_text, example: cell.trim().to_owned(), line: row.line };
                self.choices.insert((column, doubt), choice);
            }
        }
        if !self.is_surveyed {
            self.check_choices(names)?;
        }
        Ok(Some(row))
    }

    /// Whether this cell of the last row stays text, although it may look like a number.
    pub fn keeps_text(&self, column: usize, cell: &str) -> bool {
        Doubt::of(cell)
            .and_then(|doubt| self.choices.get(&(column, doubt)))
            .is_some_and(|choice| choice.is_text)
    }

    /// Tells the user about cells that stayed text, and may be numbers after all.
    pub fn notes(&self, names: &[String]) -> Vec<String> {
        let note = |(&(column, doubt), choice): (&(usize, Doubt), &Choice)| {
            let why = match doubt {
                Doubt::Thousands => {
                    "the point may separate thousands: if they are numbers, save the table with a decimal point and no \
                     separator of thousands, and import it again with --drop"
                }
                Doubt::Code | Doubt::Version => {
                    "they may be codes: if they are numbers, import the table again with --drop, --columns-have-types \
                     and the type double()"
                }
                Doubt::Word => return None,
            };
            Some(format!(
                "in the column '{}', cells like {} stayed text, because {why}",
                names[column], choice.example
            ))
        };
        self.choices.iter().filter(|(_, choice)| choice.is_text).filter_map(note).collect()
    }

    /// The number of cells of `row` that count as evidence. A row that is refused may have its cells in the wrong columns.
    fn usable_cells(&self, row: &Record) -> usize {
        let is_too_long = row.cells.iter().skip(self.is_auto.len()).any(|cell| !cell.trim().is_empty());
        if row.fault.is_some() || is_too_long { 0 } else { self.is_auto.len() }
    }

    fn see(&mut self, row: &Record) {
        for (column, cell) in row.cells.iter().enumerate().take(self.usable_cells(row)) {
            if self.is_auto[column] {
                self.evidence.see(column, cell);
            }
        }
    }

    /// Gathers the evidence of a whole file, or of the next rows of a pipe.
    fn look_ahead(&mut self) -> Result<(), String> {
        if self.is_surveyed {
            return Ok(());
        }
        if let Some(reopen) = self.reopen {
            let mut records =
                header::open(reopen()?, self.form.delimiter, self.form.names.is_none())?.records;
            // The import reports an error in the text when it gets there.
            while let Ok(Some(row)) = records.next() {
                self.see(&row);
            }
            self.is_surveyed = true;
            return Ok(());
        }
        let size = |row: &Record| row.cells.iter().map(String::len).sum::<usize>();
        let mut bytes: usize = self.ahead.iter().flatten().flatten().map(size).sum();
        while self.ahead.len() < AHEAD_ROWS
            && bytes < AHEAD_BYTES
            && self.ahead.back().is_none_or(|last| matches!(last, Ok(Some(_))))
        {
            let next = self.records.next();
            if let Ok(Some(row)) = &next {
                bytes += size(row);
                self.see(row);
            }
            self.ahead.push_back(next);
        }
        Ok(())
    }

    /// Fails if the evidence now contradicts the way in which earlier cells were read.
    fn check_choices(&self, names: &[String]) -> Result<(), String> {
        for (&(column, doubt), Choice { is_text, example, line }) in &self.choices {
            if self.evidence.keeps_text(column, doubt) != *is_text {
                let taken_for = if *is_text { "text" } else { "numbers" };
                return Err(format!(
                    "cells like {example} in the column '{}' were imported as {taken_for} from line {line} on, but later \
                     rows contradict that, and a pipe can't be read twice: save the table as a file, and import that \
                     with --drop",
                    names[column]
                ));
            }
        }
        Ok(())
    }
}
