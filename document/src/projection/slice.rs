//! `$slice` of a find, in both forms.

use bson::{Bson, Document};

use crate::{
    DocumentError,
    number::Number,
    raw::{RawValue, Writer},
};

/// A part of an array.
#[derive(Clone, Copy)]
pub(super) struct Slice {
    /// Elements to skip, from the end if negative; None if the limit determines the end.
    skip: Option<i64>,
    /// Elements to return; without a skip, those at the end if negative.
    limit: i64,
}

impl Slice {
    /// Parses `{$slice: limit}` and `{$slice: [skip, limit]}`; None if it has the form of the expression `$slice`.
    ///
    /// # Errors
    ///
    /// 28667 and 28724 for other arguments, as for the expression.
    pub(super) fn parse(operator: &Document) -> Result<Option<Self>, DocumentError> {
        let argument = operator.get("$slice").unwrap_or(&Bson::Null);
        if let Some(limit) = Number::of(argument) {
            return Ok(Some(Self { skip: None, limit: limit.truncated() }));
        }
        let (skip, limit) = match argument {
            Bson::Array(arguments) => match arguments.as_slice() {
                [skip, limit] => (skip, limit),
                [_, _, _] => return Ok(None),
                _ => return Err(wrong_form()),
            },
            _ => return Err(wrong_form()),
        };
        let Some(skip) = Number::of(skip) else { return Ok(None) };
        match Number::of(limit).map(Number::truncated) {
            Some(limit) if limit > 0 => Ok(Some(Self { skip: Some(skip.truncated()), limit })),
            _ => Err(DocumentError::location(
                28724,
                "Invalid $slice syntax: of [skip, limit] in a find the limit must be a positive number; as an expression \
                 the first argument must be an array",
            )),
        }
    }

    /// The slice of an array; any other value unchanged.
    pub(super) fn apply(self, value: &Bson) -> Bson {
        let Bson::Array(elements) = value else { return value.clone() };
        let (start, count) = self.bounds();
        let distance = usize::try_from(start.unsigned_abs()).unwrap_or(usize::MAX);
        let skipped = if start < 0 { elements.len().saturating_sub(distance) } else { distance };
        elements.iter().skip(skipped).take(count).cloned().collect()
    }

    /// Appends the slice of an encoded array.
    pub(super) fn write(self, array: RawValue<'_>, out: &mut Vec<u8>) -> Result<(), DocumentError> {
        let (start, count) = self.bounds();
        let distance = usize::try_from(start.unsigned_abs()).unwrap_or(usize::MAX);
        let skipped = if start < 0 { array.length()?.saturating_sub(distance) } else { distance };
        let mut shown = Writer::new(out);
        array.values_from(skipped)?.take(count).try_for_each(|element| shown.element(element?))?;
        shown.finish();
        Ok(())
    }

    /// The index of the first element, from the end if it is negative, and the number of elements.
    fn bounds(self) -> (i64, usize) {
        (
            self.skip.unwrap_or(self.limit.min(0)),
            usize::try_from(self.limit.unsigned_abs()).unwrap_or(usize::MAX),
        )
    }
}

fn wrong_form() -> DocumentError {
    DocumentError::location(
        28667,
        "Invalid $slice syntax: a find takes a number or [skip, limit]; as an expression it takes two or three arguments",
    )
}
