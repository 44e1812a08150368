//! Columns such as `tags[0]` and `items[1].sku`, in which Compass exports arrays.

use bson::{Bson, Document};

/// Most elements of an array, so that a header can't ask for gigabytes of nulls.
const MAX_ELEMENTS: usize = 10_000;

/// Most names and indexes in the name of one column.
const MAX_STEPS: usize = 100;

/// One step from a document to the value of a column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step<'a> {
    Field(&'a str),
    Element(usize),
}

fn steps(column: &str) -> Vec<Step<'_>> {
    let mut all = Vec::new();
    for mut name in column.split('.') {
        let field_at = all.len();
        while let Some((before, index)) = last_index(name) {
            all.insert(field_at, Step::Element(index));
            name = before;
        }
        all.insert(field_at, Step::Field(name));
    }
    all
}

/// `tags` and 2 for `tags[2]`.
fn last_index(name: &str) -> Option<(&str, usize)> {
    let (before, digits) = name.strip_suffix(']')?.rsplit_once('[')?;
    let is_index =
        !before.is_empty() && !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_index.then(|| (before, digits.parse().unwrap_or(usize::MAX)))
}

/// Whether a column names an element of an array, or something within one.
pub fn is_in_array(column: &str) -> bool {
    column.split('.').any(|name| last_index(name).is_some())
}

/// Checks the names of all columns. Compass gives a field a column for each shape that it has, so they conflict only if one row fills
/// both.
///
/// # Errors
/// Names the column that is too large.
pub fn check<'a>(mut columns: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let is_far = |step: &Step<'_>| matches!(step, Step::Element(index) if *index >= MAX_ELEMENTS);
    match columns
        .find(|column| column.matches(['.', '[']).count() >= MAX_STEPS || steps(column).iter().any(is_far))
    {
        Some(column) => Err(format!(
            "the column '{column:.100}' has an index above {} or more than {MAX_STEPS} levels: export such documents as JSON",
            MAX_ELEMENTS - 1
        )),
        None => Ok(()),
    }
}

/// Stores the `value` of a column. Elements before it that no column fills are null.
///
/// # Errors
/// An earlier column of this row has a value in the way.
pub fn put(document: &mut Document, column: &str, value: Bson) -> Result<(), String> {
    let conflict = || {
        format!("the column '{column}' conflicts with an earlier one of this row: leave one of them empty")
    };
    let mut root = Bson::Document(std::mem::take(document));
    let mut place = &mut root;
    for step in steps(column) {
        if *place == Bson::Null {
            *place =
                if matches!(step, Step::Field(_)) { Document::new().into() } else { Bson::Array(Vec::new()) };
        }
        place = match (step, place) {
            (Step::Field(name), Bson::Document(fields)) => fields.entry(name).or_insert(Bson::Null),
            (Step::Element(index), Bson::Array(elements)) => {
                elements.resize(elements.len().max(index + 1), Bson::Null);
                &mut elements[index]
            }
            _ => return Err(conflict()),
        };
    }
    if std::mem::replace(place, value) != Bson::Null {
        return Err(conflict());
    }
    if let Bson::Document(filled) = root {
        *document = filled;
    }
    Ok(())
}
