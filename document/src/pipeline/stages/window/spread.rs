//! Sets values at dotted paths, in every document of the arrays in between, as `$addFields` does.

use bson::{Bson, Document};

use crate::{
    DocumentError, MAX_NESTING,
    accumulator::Packed,
    decode::decode_own,
    path::check_expression_path,
    pipeline::operator::{check_row, check_size},
    raw::{RawValue, encoded, set_path},
};

/// Where a field is set.
#[derive(Clone)]
pub(super) struct Spread(Vec<String>);

impl Spread {
    pub(super) fn parse(path: &str) -> Result<Self, DocumentError> {
        Ok(Self(check_expression_path(path)?.components().iter().map(|name| name.name.clone()).collect()))
    }

    /// Writes an encoded row with the field set, and checks it.
    pub(super) fn write(&self, row: &[u8], value: Bson, out: &mut Vec<u8>) -> Result<(), DocumentError> {
        let mut parent = RawValue::Document(row);
        for name in &self.0[..self.0.len() - 1] {
            parent = parent.field(name.as_bytes())?;
            if parent.is_array() {
                let mut document = decode_own(row)?;
                self.set(&mut document, value);
                *out = encoded(&document)?;
                return check_row(out);
            }
        }
        let value = Packed::new(value)?;
        set_path(row, &self.0, value.raw(), out)?;
        match MAX_NESTING.checked_sub(self.0.len()) {
            Some(levels) => value.raw().check_nesting(levels).and_then(|()| check_size(out)),
            None => check_row(out),
        }
    }

    /// Sets the field.
    fn set(&self, document: &mut Document, value: Bson) {
        set(document, &self.0, value);
    }
}

/// The recursion is as deep as the path.
fn set(document: &mut Document, path: &[String], value: Bson) {
    match path {
        [] => {}
        [last] => {
            document.insert(last.clone(), value);
        }
        [first, rest @ ..] => set_within(document.entry(first.clone()).or_insert(Bson::Null), rest, value),
    }
}

fn set_within(parent: &mut Bson, path: &[String], value: Bson) {
    match parent {
        Bson::Document(inner) => set(inner, path, value),
        Bson::Array(elements) => {
            elements.iter_mut().for_each(|element| set_within(element, path, value.clone()));
        }
        other => {
            let mut inner = Document::new();
            set(&mut inner, path, value);
            *other = Bson::Document(inner);
        }
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    #[test]
    fn arrays_are_gone_into() {
        for (before, after) in [
            (doc! {}, doc! {"a": {"b": 1}}),
            (doc! {"a": 5}, doc! {"a": {"b": 1}}),
            (doc! {"a": {"c": 2}}, doc! {"a": {"c": 2, "b": 1}}),
            (doc! {"a": [{"b": 0}, 5, [{}]]}, doc! {"a": [{"b": 1}, {"b": 1}, [{"b": 1}]]}),
            (doc! {"a": []}, doc! {"a": []}),
        ] {
            let mut document = before.clone();
            Spread::parse("a.b").unwrap().set(&mut document, 1.into());
            assert_eq!(document, after, "{before}");
        }
    }
}
