//! `$unwind`.

use std::{mem, sync::Arc};

use bson::Bson;

use crate::{
    DocumentError, FieldSet, Filter, RowBytes, Variables,
    compare::type_name,
    pipeline::{
        Host,
        context::Context,
        operator::{Flow, Operator},
        plain_path::PlainPath,
    },
    raw::{Elements, RawValue, append},
};

/// Outputs a row for each element of an array.
#[derive(Clone)]
pub(in crate::pipeline) struct Unwind {
    pub(in crate::pipeline) path: PlainPath,
    pub(in crate::pipeline) index: Option<PlainPath>,
    preserve: bool,
    /// The filter of the next stage with its fields. A wide row is not copied for an element that it rejects.
    next_filter: Option<(Filter, FieldSet)>,
}

impl Unwind {
    pub(super) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        let mut path = None;
        let mut index = None;
        let mut preserve = false;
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
        Ok(Self { path: PlainPath::parse(path)?, index, preserve, next_filter: None })
    }

    /// Gives this stage the filter of the stage that follows it.
    pub(in crate::pipeline) fn precede(&mut self, filter: &Filter) {
        let paths =
            filter.paths().map(|paths| paths.into_iter().map(|path| path.text()).chain([self.path.text()]));
        self.next_filter = paths.map(|paths| (filter.clone(), FieldSet::of_paths(paths)));
    }

    /// Writes `row` with `value` in place of its array, and with the index of that element.
    fn write(
        &self,
        row: &[u8],
        value: RawValue<'_>,
        index: RawValue<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), DocumentError> {
        self.path.write(row, value, out)?;
        self.index.as_ref().map_or(Ok(()), |path| path.write(&mem::take(out), index, out))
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
    /// The current input row without its elements, and those after the first. Both are empty between rows.
    row: Vec<u8>,
    elements: Vec<u8>,
    /// The fields of a wide `row` that the next filter reads; otherwise empty.
    tested: Vec<u8>,
    /// The metadata of the current input row, which each of its rows gets.
    metadata: Vec<u8>,
    /// The position and the index of the next element.
    position: usize,
    index: i64,
}

impl Unwinding {
    pub(super) fn new(stage: Arc<Unwind>) -> Self {
        Self {
            stage,
            row: Vec::new(),
            elements: Vec::new(),
            tested: Vec::new(),
            metadata: Vec::new(),
            position: 0,
            index: 0,
        }
    }

    /// Takes a row whose array begins with the element number `first_index`.
    pub(super) fn begin(
        &mut self,
        input: RowBytes<'_>,
        first_index: i64,
        variables: &Variables,
        out: &mut Vec<u8>,
    ) -> Result<Flow, DocumentError> {
        let stage = &self.stage;
        let row = input.document();
        let mut elements = match (stage.path.read(row)?, &stage.index) {
            (RawValue::Array(bytes), _) => Elements::of(bytes)?,
            (value, _) if value.is_nullish() && !stage.preserve => return Ok(Flow::Nothing),
            (_, Some(index)) => return index.write(row, RawValue::Null, out).map(|()| Flow::Written),
            (_, None) => return Ok(Flow::Same),
        };
        match elements.take()? {
            Some(first) => stage.write(row, first.read()?, RawValue::Int64(first_index), out)?,
            None if stage.preserve => stage.write(row, RawValue::Missing, RawValue::Null, out)?,
            None => return Ok(Flow::Nothing),
        }
        if !elements.rest().is_empty() {
            self.row.reserve(row.len() - elements.rest().len());
            stage.path.write(row, RawValue::Null, &mut self.row)?;
            append(&mut self.elements, elements.rest())?;
            input.metadata().clone_into(&mut self.metadata);
            self.index = first_index + 1;
            if let Some((_, fields)) =
                stage.next_filter.as_ref().filter(|_| self.row.len() >= variables.thresholds.wide_row_bytes)
            {
                fields.copy(&self.row, &mut self.tested)?;
            }
        }
        Ok(Flow::Written)
    }

    /// Passes one element. Returns whether it has written its row.
    fn advance(&mut self, out: &mut Vec<u8>) -> Result<bool, DocumentError> {
        if let Some(element) = Elements::resume(&self.elements[self.position..]).take()? {
            let value = element.read()?;
            if !self.is_rejected(value, out)? {
                self.stage.write(&self.row, value, RawValue::Int64(self.index), out)?;
                out.extend_from_slice(&self.metadata);
            }
            self.position += element.whole.len();
            self.index += 1;
        }
        if self.position == self.elements.len() {
            (self.row, self.elements, self.tested, self.position) = Default::default();
        }
        Ok(!out.is_empty())
    }

    /// Whether the next stage would drop the row of this element. Leaves `scratch` empty.
    fn is_rejected(&self, element: RawValue<'_>, scratch: &mut Vec<u8>) -> Result<bool, DocumentError> {
        let (Some((filter, _)), false) = (&self.stage.next_filter, self.tested.is_empty()) else {
            return Ok(false);
        };
        self.stage.write(&self.tested, element, RawValue::Int64(self.index), scratch)?;
        let matches = filter.matches_encoded(scratch)?;
        scratch.clear();
        Ok(!matches)
    }
}

impl<H: Host> Operator<H> for Unwinding {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        Ok(self.begin(row, 0, &context.variables, out)?)
    }

    fn next(&mut self, out: &mut Vec<u8>, context: &Context<H>) -> Result<bool, H::Error> {
        while !self.elements.is_empty() {
            if self.advance(out)? {
                return Ok(true);
            }
            context.host.check()?;
        }
        Ok(false)
    }
}
