//! How `$minN`, `$maxN`, `$top`, `$topN`, `$bottom` and `$bottomN` select and return values.

use std::borrow::Cow;

use bson::Bson;

use super::{Settings, input::BINARY_HEADER};
use crate::{
    Collation, DocumentError,
    raw::{RawValue, Writer, kind},
};

/// Selects the n values with the least or the greatest keys.
#[derive(Clone)]
pub(super) struct Choice {
    /// In errors.
    pub(super) operator: &'static str,
    /// Never 0.
    pub(super) count: usize,
    /// Whether the greatest are selected.
    pub(super) greatest: bool,
    shown: Shown,
    /// The order of inputs that are plain values; `None` if each is a pair of a sort key and a value.
    collation: Option<Collation>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    /// The value itself.
    One,
    /// By ascending key.
    Ascending,
    /// By descending key.
    Descending,
}

impl Choice {
    pub(super) fn least(settings: &Settings) -> Self {
        let count = settings.count;
        let collation = Some(settings.collation.clone());
        Self { operator: "$minN", count, greatest: false, shown: Shown::Ascending, collation }
    }

    pub(super) fn greatest(settings: &Settings) -> Self {
        let count = settings.count;
        let collation = Some(settings.collation.clone());
        Self { operator: "$maxN", count, greatest: true, shown: Shown::Descending, collation }
    }

    pub(super) fn top() -> Self {
        Self { operator: "$top", count: 1, greatest: false, shown: Shown::One, collation: None }
    }

    pub(super) fn bottom() -> Self {
        Self { operator: "$bottom", greatest: true, ..Self::top() }
    }

    pub(super) fn top_many(count: usize) -> Self {
        Self { operator: "$topN", count, greatest: false, shown: Shown::Ascending, collation: None }
    }

    pub(super) fn bottom_many(count: usize) -> Self {
        Self { operator: "$bottomN", greatest: true, ..Self::top_many(count) }
    }

    /// The sort key of `input`; `None` if it is ignored.
    pub(super) fn key<'i>(&self, input: &'i Bson) -> Result<Option<Cow<'i, [u8]>>, DocumentError> {
        if let Some(collation) = &self.collation {
            return match input {
                Bson::Null | Bson::Undefined => Ok(None),
                value => Ok(Some(Cow::Owned(collation.key(value)?))),
            };
        }
        // A pair of key and value: see `Input::Ranked`.
        Ok(match input.as_array().and_then(|pair| pair.first()) {
            Some(Bson::Binary(key)) => Some(Cow::Borrowed(&key.bytes)),
            _ => None,
        })
    }

    /// The value of an input with a key.
    pub(super) fn value(&self, input: Bson) -> Bson {
        match input {
            Bson::Array(mut pair) if self.collation.is_none() => pair.pop().unwrap_or(Bson::Null),
            input => input,
        }
    }

    /// The result from the selected values, sorted by ascending key.
    pub(super) fn show(&self, mut values: impl DoubleEndedIterator<Item = Bson>) -> Bson {
        match self.shown {
            Shown::One => values.next().unwrap_or(Bson::Null),
            Shown::Ascending => Bson::Array(values.collect()),
            Shown::Descending => Bson::Array(values.rev().collect()),
        }
    }

    /// As [`Choice::key`], for an input that is not decoded.
    pub(super) fn raw_key<'i>(&self, input: RawValue<'i>) -> Result<Option<Cow<'i, [u8]>>, DocumentError> {
        Ok(match &self.collation {
            Some(_) if input.is_nullish() => None,
            Some(collation) => Some(Cow::Owned(input.key(collation)?)),
            None => match input.at(0)? {
                RawValue::Other(kind::BINARY, bytes) => bytes.get(BINARY_HEADER..).map(Cow::Borrowed),
                _ => None,
            },
        })
    }

    /// As [`Choice::value`], for an input that is not decoded.
    pub(super) fn raw_value<'i>(&self, input: RawValue<'i>) -> Result<RawValue<'i>, DocumentError> {
        Ok(if self.collation.is_none() { input.at(1)? } else { input })
    }

    /// Appends what [`Choice::show`] gives as a field.
    pub(super) fn write<'v>(
        &self,
        mut values: impl DoubleEndedIterator<Item = RawValue<'v>>,
        name: &[u8],
        row: &mut Writer<'_>,
    ) -> Result<(), DocumentError> {
        match self.shown {
            Shown::One => row.field(name, values.next().unwrap_or(RawValue::Null)),
            Shown::Ascending => row.array(name, values),
            Shown::Descending => row.array(name, values.rev()),
        }
    }
}
