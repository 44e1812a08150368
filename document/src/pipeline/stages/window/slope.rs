//! `$derivative` and `$integral`, with respect to the sort value.

use std::collections::VecDeque;

use bson::Bson;

use crate::{
    DocumentError,
    accumulator::AccumulatorState,
    compare::type_name,
    number::{self, Number, double},
};

/// The input from a row: its sort value, and its own value.
pub(super) fn point(order: &Bson, value: Option<Bson>) -> Bson {
    Bson::Array(vec![order.clone(), value.unwrap_or(Bson::Null)])
}

fn parts(point: &Bson) -> Option<(&Bson, &Bson)> {
    match point.as_array()?.as_slice() {
        [order, value] => Some((order, value)),
        _ => None,
    }
}

fn is_date(value: &Bson) -> bool {
    matches!(value, Bson::DateTime(_))
}

/// The difference of two numbers, or of two dates in milliseconds.
fn difference(a: &Bson, b: &Bson) -> Option<Bson> {
    match (a, b) {
        (Bson::DateTime(a), Bson::DateTime(b)) => {
            Some(Bson::Int64(a.timestamp_millis().saturating_sub(b.timestamp_millis())))
        }
        _ => number::subtract_widening(a, b),
    }
}

fn wrong(code: i32, text: &str) -> DocumentError {
    DocumentError::location(code, text)
}

/// `$derivative`: from the first to the last point. Points between them have no effect.
pub(super) struct Slope {
    unit: Option<i64>,
    ends: Option<(Bson, Bson)>,
}

impl Slope {
    pub(super) fn new(unit: Option<i64>) -> Self {
        Self { unit, ends: None }
    }

    /// Whether the difference of two sort values is defined.
    fn check(&self, from: &Bson, to: &Bson) -> Result<(), DocumentError> {
        match self.unit {
            Some(_) if !is_date(from) || !is_date(to) => {
                Err(wrong(5624900, "$derivative with 'unit' expects the sortBy field to be a Date"))
            }
            None if is_date(from) || is_date(to) => {
                Err(wrong(5624901, "$derivative where the sortBy is a Date requires a 'unit'"))
            }
            None if Number::of(from).and(Number::of(to)).is_none() => {
                Err(wrong(5624902, "$derivative without 'unit' expects the sortBy field to be numeric"))
            }
            _ => Ok(()),
        }
    }
}

impl AccumulatorState for Slope {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        if let Some(point) = input {
            match &mut self.ends {
                Some((_, last)) => *last = point,
                None => self.ends = Some((point.clone(), point)),
            }
        }
        Ok(())
    }

    fn remove(&mut self, _: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        match (rest.front(), &mut self.ends) {
            (Some(Some(next)), Some((first, _))) => *first = next.clone(),
            _ => self.ends = None,
        }
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        let Some((first, last)) = &self.ends else { return Ok(Bson::Null) };
        let (Some((from, low)), Some((to, high))) = (parts(first), parts(last)) else {
            return Ok(Bson::Null);
        };
        self.check(from, to)?;
        if [low, high].iter().any(|value| matches!(value, Bson::Null | Bson::Undefined)) {
            return Err(wrong(5624903, "$derivative input must not be null or missing"));
        }
        let rise = difference(high, low).ok_or_else(|| {
            DocumentError::type_mismatch(format!(
                "$derivative needs two numbers or two dates, not {} and {}",
                type_name(low),
                type_name(high)
            ))
        })?;
        // One row, or two at the same position, have no slope.
        let run = difference(to, from).filter(|run| !Number::of(run).is_some_and(Number::is_zero));
        let slope = run.and_then(|run| number::divide(&rise, &run));
        let slope = slope.and_then(|slope| match self.unit {
            Some(unit) => number::multiply_widening(&slope, &Bson::Int64(unit)),
            None => Some(slope),
        });
        Ok(slope.unwrap_or(Bson::Null))
    }

    fn held(&self) -> usize {
        size_of::<Self>()
    }
}

/// `$integral`: the sum of the trapezoids between neighbours.
pub(super) struct Area {
    unit: Option<i64>,
    total: number::Sum,
    last: Option<Bson>,
    /// The number of points with a NaN. If there are any, the area is undefined.
    not_numbers: u64,
}

impl Area {
    pub(super) fn new(unit: Option<i64>) -> Self {
        Self { unit, total: number::Sum::default(), last: None, not_numbers: 0 }
    }

    /// Whether the area can start or end at a point.
    fn check(&self, point: &Bson) -> Result<(), DocumentError> {
        let numbers = |(order, value): &(&Bson, &Bson)| {
            Number::of(value).is_some() && (is_date(order) || Number::of(order).is_some())
        };
        let Some((order, _)) = parts(point).filter(numbers) else {
            return Err(wrong(
                5423900,
                "$integral needs numbers as its input, and numbers or dates in the sortBy field",
            ));
        };
        match (self.unit, is_date(order)) {
            (Some(_), false) => {
                Err(wrong(5423901, "$integral with 'unit' expects the sortBy field to be a Date"))
            }
            (None, true) => {
                Err(wrong(5423902, "$integral without 'unit' expects the sortBy field to be numeric"))
            }
            _ => Ok(()),
        }
    }
}

fn has_nan(point: &Bson) -> bool {
    let is_nan = |value| Number::of(value).is_some_and(Number::is_nan);
    parts(point).is_some_and(|(order, value)| is_nan(order) || is_nan(value))
}

/// The area between two neighbours; none at a point with a NaN.
fn trapezoid(first: &Bson, second: &Bson) -> Option<Bson> {
    if has_nan(first) || has_nan(second) {
        return None;
    }
    let (from, low) = parts(first)?;
    let (to, high) = parts(second)?;
    let heights = number::add_widening(low, high)?;
    let double = number::multiply_widening(&heights, &difference(to, from)?)?;
    number::divide(&double, &Bson::Int32(2))
}

impl AccumulatorState for Area {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        let Some(next) = input else { return Ok(()) };
        self.check(&next)?;
        self.not_numbers += u64::from(has_nan(&next));
        if let Some(last) = &self.last
            && let Some(area) = trapezoid(last, &next)
        {
            self.total.add(&area);
        }
        self.last = Some(next);
        Ok(())
    }

    fn remove(&mut self, gone: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        match (gone, rest.front()) {
            (Some(gone), Some(Some(next))) => {
                self.not_numbers -= u64::from(has_nan(gone));
                trapezoid(gone, next).is_none_or(|area| self.total.remove(&area))
            }
            _ => {
                *self = Self::new(self.unit);
                true
            }
        }
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        if self.last.is_none() {
            return Ok(Bson::Null);
        }
        if self.not_numbers > 0 {
            return Ok(double(f64::NAN));
        }
        let area = self.total.total();
        Ok(match self.unit {
            Some(unit) => number::divide(&area, &Bson::Int64(unit)).unwrap_or(Bson::Null),
            None => area,
        })
    }

    fn held(&self) -> usize {
        size_of::<Self>()
    }
}
