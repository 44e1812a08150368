//! Values at dotted paths of documents that don't traverse arrays: for `as` of `$lookup` and the path of `$unwind`.

use bson::{Bson, Document};

use super::operator::check_size;
use crate::{
    DocumentError, MAX_NESTING,
    path::check_expression_path,
    raw::{RawValue, set_path},
};

/// A dotted path as a list of names; never empty.
#[derive(Clone)]
pub(super) struct PlainPath {
    text: String,
    names: Vec<String>,
}

impl PlainPath {
    /// Parses a path.
    ///
    /// # Errors
    ///
    /// Those of a path in a projection.
    pub(super) fn parse(path: &str) -> Result<Self, DocumentError> {
        if path.contains('\0') {
            return Err(DocumentError::location(
                16411,
                "FieldPath field names may not contain the NUL character",
            ));
        }
        let names = check_expression_path(path)?.components().iter().map(|name| name.name.clone()).collect();
        Ok(Self { text: path.to_owned(), names })
    }

    /// As it was written.
    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// The value there in an encoded document.
    pub(super) fn read<'d>(&self, document: &'d [u8]) -> Result<RawValue<'d>, DocumentError> {
        Ok(self
            .names
            .iter()
            .try_fold(RawValue::Document(document), |value, name| value.field(name.as_bytes()))?)
    }

    /// Appends an encoded document with the value [set](PlainPath::set), or removed if it is missing.
    pub(super) fn write(
        &self,
        document: &[u8],
        value: RawValue<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        set_path(document, &self.names, value, out)
    }

    /// As [`PlainPath::write`], with the checks of a row that has grown.
    pub(super) fn add(
        &self,
        row: &[u8],
        value: RawValue<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        value.check_nesting(MAX_NESTING - self.names.len())?;
        self.write(row, value, out)?;
        check_size(out)
    }

    /// The value there.
    pub(super) fn get<'d>(&self, document: &'d Document) -> Option<&'d Bson> {
        let (last, parents) = self.names.split_last()?;
        let mut document = document;
        for name in parents {
            document = document.get(name)?.as_document()?;
        }
        document.get(last)
    }

    /// Sets the value. Parents that are missing or have no fields become documents.
    pub(super) fn set(&self, document: &mut Document, value: Bson) {
        let Some((last, parents)) = self.names.split_last() else { return };
        let mut document = document;
        for name in parents {
            let parent = document.entry(name.clone()).or_insert(Bson::Null);
            if !matches!(parent, Bson::Document(_)) {
                *parent = Bson::Document(Document::new());
            }
            let Bson::Document(inner) = parent else { return };
            document = inner;
        }
        document.insert(last.clone(), value);
    }
}

#[cfg(test)]
mod tests {
    use bson::doc;

    use super::*;

    #[test]
    fn sets_gets_and_removes() {
        let place = PlainPath::parse("a.b.c").unwrap();
        for (before, after) in [
            (doc! {}, doc! {"a": {"b": {"c": 1}}}),
            (doc! {"a": 5, "x": 1}, doc! {"a": {"b": {"c": 1}}, "x": 1}),
            (doc! {"a": [{"b": 1}]}, doc! {"a": {"b": {"c": 1}}}),
            (doc! {"a": {"d": 1, "b": {"c": 0, "e": 2}}}, doc! {"a": {"d": 1, "b": {"c": 1, "e": 2}}}),
        ] {
            let mut document = before.clone();
            place.set(&mut document, 1.into());
            assert_eq!(document, after, "{before}");
            assert_eq!(place.get(&document), Some(&Bson::Int32(1)));
            let mut set = Vec::new();
            let mut removed = Vec::new();
            place.write(&before.to_vec().unwrap(), RawValue::Int32(1), &mut set).unwrap();
            assert_eq!(set, after.to_vec().unwrap());
            place.write(&set, RawValue::Missing, &mut removed).unwrap();
            assert!(place.read(&removed).unwrap().is_missing());
        }
    }
}
