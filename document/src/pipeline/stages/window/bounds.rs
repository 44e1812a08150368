//! The rows in a window.

use bson::Bson;

use super::parse::SortBy;
use crate::{
    DocumentError,
    calendar::Unit,
    compare::{compare, type_name},
    expression::Expression,
    number::Number,
    pipeline::{
        specification::Specification,
        stages::Scope,
        time_unit::{add, parse_unit},
    },
};

/// One end of a window.
#[derive(Clone, PartialEq)]
pub(super) enum Bound<T> {
    /// That of the partition.
    Unbounded,
    /// The present row.
    Current,
    /// A distance from the current row.
    At(T),
}

/// The rows in a window, both bounds included.
#[derive(Clone)]
pub(super) enum Bounds {
    /// Counted in rows.
    Documents(Bound<i64>, Bound<i64>),
    /// By the sort value, which is a number, or with a unit a date.
    Range(Box<[Bound<Bson>; 2]>, Option<Unit>),
}

impl Bounds {
    /// The whole partition.
    pub(super) const ALL: Self = Self::Documents(Bound::Unbounded, Bound::Unbounded);

    /// From the first to the current row.
    pub(super) const SO_FAR: Self = Self::Documents(Bound::Unbounded, Bound::Current);

    /// Reads a `window`.
    pub(super) fn parse(
        window: &Bson,
        sort_by: &SortBy<'_>,
        scope: &Scope<'_>,
    ) -> Result<Self, DocumentError> {
        let window = Specification::new("window", window, &["documents", "range", "unit"])
            .map_err(|error| failed(&error.message))?;
        let unit = window.text("unit").map_err(|error| failed(&error.message))?;
        match (window.get("documents"), window.get("range")) {
            (Some(_), Some(_)) => {
                Err(failed("Window bounds can specify either 'documents' or 'unit', not both."))
            }
            (None, None) if unit.is_some() => Err(failed("Window bounds with a 'unit' must have a 'range'")),
            (None, None) => Ok(Self::ALL),
            (Some(_), None) if unit.is_some() => {
                Err(failed("Window bounds can specify either 'documents' or 'unit', not both."))
            }
            (Some(documents), None) => {
                let (lower, upper) = both(documents, scope, |value| {
                    int32(value).ok_or_else(|| failed("Numeric document-based bounds must be an integer"))
                })?;
                check_order(&lower, &upper, |bound| bound.signum(), i64::cmp)?;
                if !(lower == Bound::Unbounded && upper == Bound::Unbounded || sort_by.is_given()) {
                    return Err(DocumentError::location(5339901, "Document-based bounds require a sortBy"));
                }
                Ok(Self::Documents(lower, upper))
            }
            (None, Some(range)) => {
                let unit = unit.map(parse_unit).transpose()?;
                let (lower, upper) = both(range, scope, |value| {
                    if Number::of(value).is_none_or(Number::is_nan) {
                        return Err(failed("Range-based bounds expression must be a number"));
                    }
                    if unit.is_some() && int32(value).is_none() {
                        return Err(failed("With 'unit', range-based bounds must be an integer"));
                    }
                    Ok(value.clone())
                })?;
                check_order(&lower, &upper, |bound| compare(bound, &Bson::Int32(0)) as i64, compare)?;
                if !sort_by.is_single_ascending() {
                    return Err(DocumentError::location(
                        if sort_by.is_single() { 8947401 } else { 5339902 },
                        "Range-based bounds require sortBy a single ascending field",
                    ));
                }
                Ok(Self::Range(Box::new([lower, upper]), unit))
            }
        }
    }

    /// Whether rows leave the window.
    pub(super) fn slides(&self) -> bool {
        match self {
            Self::Documents(lower, _) => *lower != Bound::Unbounded,
            Self::Range(ends, _) => ends[0] != Bound::Unbounded,
        }
    }
}

/// Both bounds: keywords, or constant expressions.
fn both<T>(
    bounds: &Bson,
    scope: &Scope<'_>,
    read: impl Fn(&Bson) -> Result<T, DocumentError>,
) -> Result<(Bound<T>, Bound<T>), DocumentError> {
    let one = |bound: &Bson| match bound {
        Bson::String(word) if word == "unbounded" => Ok(Bound::Unbounded),
        Bson::String(word) if word == "current" => Ok(Bound::Current),
        other => read(&Expression::constant("a bound of a window", other, scope.variables)?).map(Bound::At),
    };
    match bounds {
        Bson::Array(bounds) if bounds.len() == 2 => Ok((one(&bounds[0])?, one(&bounds[1])?)),
        other => Err(DocumentError::failed_to_parse(format!(
            "Window bounds must be a 2-element array, but found {}",
            type_name(other)
        ))),
    }
}

/// The lower bound must not be above the upper one.
fn check_order<T>(
    lower: &Bound<T>,
    upper: &Bound<T>,
    sign: impl Fn(&T) -> i64,
    compare: impl Fn(&T, &T) -> std::cmp::Ordering,
) -> Result<(), DocumentError> {
    let backwards = match (lower, upper) {
        (Bound::At(lower), Bound::At(upper)) => compare(lower, upper).is_gt(),
        (Bound::At(lower), Bound::Current) => sign(lower) > 0,
        (Bound::Current, Bound::At(upper)) => sign(upper) < 0,
        _ => false,
    };
    if backwards {
        return Err(DocumentError::location(5339900, "Lower bound must not exceed upper bound"));
    }
    Ok(())
}

/// An integer that MongoDB accepts as a bound.
fn int32(value: &Bson) -> Option<i64> {
    Number::of(value).and_then(Number::to_integer).filter(|number| i32::try_from(*number).is_ok())
}

fn failed(text: &str) -> DocumentError {
    DocumentError::failed_to_parse(text)
}

/// The value at `distance` from `value`.
pub(super) fn shifted(value: &Bson, distance: &Bson, unit: Option<Unit>) -> Result<Bson, DocumentError> {
    check_ordered(value, unit)?;
    if let (Bson::DateTime(date), Some(unit)) = (value, unit) {
        return Ok(Bson::DateTime(add(*date, int32(distance).unwrap_or_default(), unit)?));
    }
    let (Some(value), Some(distance)) = (Number::of(value), Number::of(distance)) else {
        return Ok(Bson::Null);
    };
    if let (Number::Int(value), Number::Int(distance)) = (value, distance)
        && let Some(shifted) = value.checked_add(distance)
    {
        return Ok(Bson::Int64(shifted));
    }
    // In decimals, as in MongoDB.
    Ok(Bson::Decimal128(value.to_decimal().add(distance.to_decimal()).to_bson()))
}

/// Whether `value` is valid as the sort value of a window by range.
pub(super) fn is_ordered(value: &Bson, unit: Option<Unit>) -> bool {
    match unit {
        Some(_) => matches!(value, Bson::DateTime(_)),
        None => Number::of(value).is_some(),
    }
}

/// The same as an error: the window of such a value is undefined.
pub(super) fn check_ordered(value: &Bson, unit: Option<Unit>) -> Result<(), DocumentError> {
    if is_ordered(value, unit) {
        return Ok(());
    }
    let (code, expected) = match (unit, value) {
        (Some(_), _) => (5429513, "Date"),
        (None, Bson::DateTime(_)) => (5429413, "number where the window has no unit"),
        (None, _) => (5429414, "number"),
    };
    Err(DocumentError::location(
        code,
        format!(
            "Invalid range: Expected the sortBy field to be a {expected}, but it was {}",
            type_name(value)
        ),
    ))
}
