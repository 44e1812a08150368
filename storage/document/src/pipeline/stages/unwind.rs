//! `$unwind`.

use std::{sync::Arc, vec};

use bson::{Bson, Document};

use crate::{
    DocumentError,
    compare::type_name,
    pipeline::{Host, context::Context, operator::Operator, plain_path::PlainPath},
};

/// Outputs a row for each element of an array.
pub(in crate::pipeline) struct Unwind {
    path: PlainPath,
    index: Option<PlainPath>,
    preserve: bool,
}

impl Unwind {
    pub(super) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        let (mut path, mut index, mut preserve) = (None, None, false);
        match argument {
            Bson::String(text) => path = Some(text),
            Bson::Document(fields) => {
                for (name, value) in fields {
                    match (name.as_str(), value) {
                        ("path", Bson::String(text)) => path = Some(text),
                        ("path", other) => {
                            return Err(DocumentError::location(
                                28808,
                                format!(
                                    "expected a string as the path for $unwind stage, got {}",
                                    type_name(other)
                                ),
                            ));
                        }
                        ("preserveNullAndEmptyArrays", Bson::Boolean(value)) => preserve = *value,
                        ("preserveNullAndEmptyArrays", other) => {
                            return Err(DocumentError::location(
                                28809,
                                format!(
                                    "expected a boolean for the preserveNullAndEmptyArrays option to $unwind stage, got {}",
                                    type_name(other)
                                ),
                            ));
                        }
                        ("includeArrayIndex", value) => index = Some(index_path(value)?),
                        (unknown, _) => {
                            return Err(DocumentError::location(
                                28811,
                                format!("unrecognized option to $unwind stage: {unknown}"),
                            ));
                        }
                    }
                }
            }
            other => {
                return Err(DocumentError::location(
                    15981,
                    format!(
                        "expected either a string or an object as specification for $unwind stage, got {}",
                        type_name(other)
                    ),
                ));
            }
        }
        let path = path
            .filter(|path| !path.is_empty())
            .ok_or_else(|| DocumentError::location(28812, "no path specified to $unwind stage"))?;
        let path = path.strip_prefix('$').ok_or_else(|| {
            DocumentError::location(
                28818,
                format!("path option to $unwind stage should be prefixed with a '$': {path}"),
            )
        })?;
        Ok(Self { path: PlainPath::parse(path)?, index, preserve })
    }

    pub(super) fn has_no_options(&self) -> bool {
        self.index.is_none() && !self.preserve
    }

    /// Shows each output row of a stage without options to `take`, by swapping the elements into `row`.
    pub(super) fn lend<E>(
        &self,
        row: &mut Document,
        mut take: impl FnMut(&Document) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut elements = match self.path.get_mut(row) {
            Some(Bson::Array(elements)) => std::mem::take(elements),
            None | Some(Bson::Null | Bson::Undefined) => return Ok(()),
            Some(_) => return take(row),
        };
        let swap = |row: &mut Document, value: &mut Bson| {
            self.path.get_mut(row).into_iter().for_each(|place| std::mem::swap(place, value));
        };
        for element in &mut elements {
            swap(row, element);
            take(row)?;
            swap(row, element);
        }
        // The reader of the next document reuses their memory.
        swap(row, &mut Bson::Array(elements));
        Ok(())
    }

    /// Creates an output row from `row`, with the index of its element if it has one.
    fn row(&self, mut row: Document, index: Option<usize>) -> Document {
        if let Some(place) = &self.index {
            place.set(&mut row, index.map_or(Bson::Null, |index| Bson::Int64(index as i64)));
        }
        row
    }
}

fn index_path(value: &Bson) -> Result<PlainPath, DocumentError> {
    match value {
        Bson::String(path) if path.starts_with('$') => Err(DocumentError::location(
            28822,
            format!("includeArrayIndex option to $unwind stage should not be prefixed with a '$': {path}"),
        )),
        Bson::String(path) if !path.is_empty() => PlainPath::parse(path),
        other => Err(DocumentError::location(
            28810,
            format!(
                "expected a non-empty string for the includeArrayIndex option to $unwind stage, got {}",
                type_name(other)
            ),
        )),
    }
}

/// [`Unwind`] at work.
pub(super) struct Unwinding {
    stage: Arc<Unwind>,
    /// The current input row, without its array; the remaining elements; the index of the next one.
    present: Option<(Document, vec::IntoIter<Bson>, usize)>,
}

impl Unwinding {
    pub(super) fn new(stage: Arc<Unwind>) -> Self {
        Self { stage, present: None }
    }

    fn advance(&mut self) -> Option<Document> {
        let (row, elements, index) = self.present.as_mut()?;
        let element = elements.next();
        let number = *index;
        *index += 1;
        // The last element reuses the row itself.
        let row = if elements.len() == 0 { self.present.take()?.0 } else { row.clone() };
        let mut row = row;
        *self.stage.path.get_mut(&mut row)? = element?;
        Some(self.stage.row(row, Some(number)))
    }
}

impl<H: Host> Operator<H> for Unwinding {
    fn push(&mut self, mut row: Document, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        let stage = &self.stage;
        match stage.path.get_mut(&mut row) {
            Some(Bson::Array(elements)) if elements.is_empty() => {
                if !stage.preserve {
                    return Ok(None);
                }
                stage.path.remove(&mut row);
                Ok(Some(stage.row(row, None)))
            }
            Some(Bson::Array(elements)) => {
                let elements = std::mem::take(elements).into_iter();
                self.present = Some((row, elements, 0));
                Ok(self.advance())
            }
            None | Some(Bson::Null | Bson::Undefined) if !stage.preserve => Ok(None),
            _ => Ok(Some(stage.row(row, None))),
        }
    }

    fn next(&mut self, _: &Context<H>) -> Result<Option<Document>, H::Error> {
        if let Some((row, ..)) = &self.present {
            crate::memory::reserve_copy(row)?;
        }
        Ok(self.advance())
    }
}
