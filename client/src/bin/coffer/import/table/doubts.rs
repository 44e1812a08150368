//! Decides about cells that look like numbers but may mean something else, by the other cells of their column and table.
//!
//! A cell in doubt stays text, which loses nothing. `1.200` can be 1200, `12E3` a code, `1.10` a version and `Infinity` a title.

use super::super::column::is_number_word;

/// Why a cell that looks like a number may be none, or another number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Doubt {
    /// The point may separate thousands: `1.200`.
    Thousands,
    /// The exponent may be part of a code: `12E3`.
    Code,
    /// The last zero may be part of a version: `1.10`.
    Version,
    /// The word may be meant as a word: `Infinity`.
    Word,
}

impl Doubt {
    /// The doubt that a cell raises, if any.
    pub fn of(cell: &str) -> Option<Self> {
        let cell = unsigned(cell);
        match cell.split_once(['.', 'e', 'E']) {
            _ if is_number_word(cell) => Some(Self::Word),
            Some((left, right)) if !is_digits(left) || !is_digits(right) || has_leading_zero(left) => None,
            Some(_) if !cell.contains('.') => Some(Self::Code),
            Some((left, right)) if left != "0" && left.len() <= 3 && right.len() == 3 => {
                Some(Self::Thousands)
            }
            Some((_, right)) if right.ends_with('0') => Some(Self::Version),
            _ => None,
        }
    }
}

/// The kinds of cells that a column has.
#[derive(Clone, Copy, Default)]
struct Cells {
    has_number: bool,
    /// A number that can only be read with a decimal point: `0.5`, `1,400.50`, `1e-3`.
    has_fraction: bool,
    /// A number that can only be read with a decimal comma: `0,25`, `1.400,50`.
    has_decimal_comma: bool,
    /// Digits with a comma, whatever the comma means.
    has_comma: bool,
    /// Digits with several points: `1.2.3`, `1.200.000`.
    has_points: bool,
    /// Text with a digit: `7A2`, `007`.
    has_code: bool,
    /// Text without a digit.
    has_word: bool,
}

/// What the cells that were seen so far show about each column. Seeing a cell again changes nothing.
pub struct Evidence {
    columns: Vec<Cells>,
    /// Whether any column has a number with a decimal comma.
    has_decimal_comma: bool,
}

impl Evidence {
    /// No evidence about this many columns.
    pub fn new(columns: usize) -> Self {
        Self { columns: vec![Cells::default(); columns], has_decimal_comma: false }
    }

    /// Takes note of a cell of the column at this position.
    pub fn see(&mut self, column: usize, cell: &str) {
        let cells = &mut self.columns[column];
        let cell = unsigned(cell);
        match Doubt::of(cell) {
            Some(Doubt::Word | Doubt::Code) => {}
            Some(Doubt::Thousands) => cells.has_number = true,
            _ if !cell.bytes().any(|byte| byte.is_ascii_digit()) => cells.has_word |= !cell.is_empty(),
            _ if is_digits(cell) && has_leading_zero(cell) => cells.has_code = true,
            _ if is_digits(cell) => cells.has_number = true,
            _ if cell.parse::<f64>().is_ok() => (cells.has_number, cells.has_fraction) = (true, true),
            _ => {
                cells.has_code = true;
                // Amounts come with signs such as € and %.
                cells.see_separators(cell.trim_matches(|letter: char| !letter.is_alphanumeric()));
                self.has_decimal_comma |= cells.has_decimal_comma;
            }
        }
    }

    /// Whether the cells with this `doubt` in the column at this position must stay text.
    pub fn keeps_text(&self, column: usize, doubt: Doubt) -> bool {
        let cells = self.columns[column];
        match doubt {
            Doubt::Thousands => {
                cells.has_decimal_comma
                    || cells.has_points
                    || (!cells.has_fraction && (cells.has_comma || self.has_decimal_comma))
            }
            Doubt::Code => cells.has_code || !cells.has_fraction,
            Doubt::Version => cells.has_points,
            Doubt::Word => !cells.has_number && (cells.has_word || cells.has_code),
        }
    }
}

impl Cells {
    /// Takes note of the points and commas in a cell that is no plain number.
    fn see_separators(&mut self, cell: &str) {
        if !cell.split([',', '.']).all(is_digits) {
            return;
        }
        match cell.split_once(',') {
            None => self.has_points |= cell.matches('.').count() > 1,
            Some((_, right)) if right.contains('.') => self.has_fraction = true,
            Some((left, right)) => {
                let may_be_thousands = left != "0" && left.len() <= 3 && right.len() == 3;
                self.has_comma = true;
                self.has_decimal_comma |= is_digits(right) && !may_be_thousands;
            }
        }
    }
}

fn unsigned(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_prefix('-').unwrap_or(cell)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn has_leading_zero(digits: &str) -> bool {
    digits.len() > 1 && digits.starts_with('0')
}
