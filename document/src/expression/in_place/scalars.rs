//! Shortcuts of comparisons, arithmetic and operators on strings.

use std::cmp::Ordering;

use bson::spec::ElementType;

use super::{Shortcut, collections::int32};
use crate::{
    element_type_name,
    raw::{
        Declined, InPlace,
        RawValue::{self, Boolean, Date, Double, Int32, Int64, Text},
        Row,
    },
};

pub(super) const SHORTCUTS: &[(&str, Shortcut)] = &[
    ("$cmp", |values, row| Ok(Int32(order(values, row)? as i32))),
    ("$eq", |values, row| Ok(Boolean(order(values, row)?.is_eq()))),
    ("$ne", |values, row| Ok(Boolean(order(values, row)?.is_ne()))),
    ("$gt", |values, row| Ok(Boolean(order(values, row)?.is_gt()))),
    ("$gte", |values, row| Ok(Boolean(order(values, row)?.is_ge()))),
    ("$lt", |values, row| Ok(Boolean(order(values, row)?.is_lt()))),
    ("$lte", |values, row| Ok(Boolean(order(values, row)?.is_le()))),
    ("$not", |values, _| Ok(Boolean(!values[0].is_true()))),
    ("$isArray", |values, _| Ok(Boolean(values[0].is_array()))),
    ("$isNumber", |values, _| Ok(Boolean(values[0].number().is_some()))),
    ("$type", |values, _| match values[0] {
        RawValue::Missing => Ok(Text(b"missing")),
        value => Ok(Text(element_type_name(ElementType::from(value.kind()).ok_or(Declined)?).as_bytes())),
    }),
    ("$add", |values, _| fold(Int32(0), values, i64::checked_add, |a, b| a + b)),
    ("$multiply", |values, _| fold(Int32(1), values, i64::checked_mul, |a, b| a * b)),
    ("$subtract", |values, _| match *values {
        [Date(a), Date(b)] => a.checked_sub(b).map(Int64).ok_or(Declined),
        _ => fold(values[0], &values[1..], i64::checked_sub, |a, b| a - b),
    }),
    ("$mod", |values, _| fold(values[0], &values[1..], i64::checked_rem, |a, b| a % b)),
    ("$divide", |values, _| finite(double(values[0])? / double(values[1])?)),
    ("$abs", |values, _| match values[0] {
        Int32(number) => number.checked_abs().map(Int32).ok_or(Declined),
        Double(number) => finite(number.abs()),
        _ => Err(Declined),
    }),
    ("$floor", |values, _| whole(values[0], f64::floor)),
    ("$ceil", |values, _| whole(values[0], f64::ceil)),
    ("$round", |values, _| to_place(values, f64::round_ties_even)),
    ("$trunc", |values, _| to_place(values, f64::trunc)),
    ("$concat", |values, row| joined(values, row).map(|text| Text(text))),
    ("$toLower", |values, row| in_case(values, row, <[u8]>::make_ascii_lowercase)),
    ("$toUpper", |values, row| in_case(values, row, <[u8]>::make_ascii_uppercase)),
    ("$strLenBytes", |values, _| Ok(Int32(text(values[0])?.len() as i32))),
    ("$strLenCP", |values, row| Ok(Int32(ascii(values[0], row)?.len() as i32))),
    ("$substr", substring),
    ("$substrBytes", substring),
    ("$substrCP", substring),
    ("$split", |values, row| match (text(values[0])?, text(values[1])?) {
        (whole, [separator]) => {
            row.spend_bytes(whole.len())?;
            row.collect(whole.split(|byte| byte == separator).map(|part| InPlace::Ok(Text(part))))
        }
        _ => Err(Declined),
    }),
];

#[inline]
fn order(values: &[RawValue<'_>], row: &Row<'_>) -> Result<Ordering, Declined> {
    row.compare(values[0], values[1])
}

/// Arithmetic that needs no wider type than its operands have.
#[inline(always)]
fn fold<'r>(
    first: RawValue<'r>,
    others: &[RawValue<'r>],
    integers: impl Fn(i64, i64) -> Option<i64>,
    doubles: impl Fn(f64, f64) -> f64,
) -> InPlace<'r> {
    let mut result = first;
    for other in others {
        result = match (result, *other) {
            (Int32(a), Int32(b)) => {
                Int32(integers(a.into(), b.into()).and_then(|int| int.try_into().ok()).ok_or(Declined)?)
            }
            (Int32(a), Int64(b)) => Int64(integers(a.into(), b).ok_or(Declined)?),
            (Int64(a), Int32(b)) => Int64(integers(a, b.into()).ok_or(Declined)?),
            (Int64(a), Int64(b)) => Int64(integers(a, b).ok_or(Declined)?),
            (a, b) => finite(doubles(double(a)?, double(b)?))?,
        };
    }
    Ok(result)
}

#[inline]
fn double(value: RawValue<'_>) -> Result<f64, Declined> {
    match value {
        Double(number) => Ok(number),
        Int32(number) => Ok(number.into()),
        Int64(number) => Ok(number as f64),
        _ => Err(Declined),
    }
}

#[inline]
fn finite<'r>(number: f64) -> InPlace<'r> {
    if number.is_finite() { Ok(Double(number)) } else { Err(Declined) }
}

fn whole(value: RawValue<'_>, round: fn(f64) -> f64) -> InPlace<'_> {
    match value {
        Int32(_) | Int64(_) => Ok(value),
        Double(number) => finite(round(number)),
        _ => Err(Declined),
    }
}

/// Rounds to some decimal places without decimal arithmetic.
fn to_place<'r>(values: &[RawValue<'r>], round: fn(f64) -> f64) -> InPlace<'r> {
    let places @ 0..=15 = values.get(1).map_or(Ok(0), |places| int32(*places))? else { return Err(Declined) };
    let Double(number) = values[0] else { return whole(values[0], round) };
    let scale = 10_u64.pow(places as u32) as f64;
    let scaled = number * scale;
    // The exact product lies between the neighbours of the computed one.
    let is_decided =
        round(scaled.next_down()) == round(scaled.next_up()) || number.mul_add(scale, -scaled) == 0.0;
    if is_decided && scaled.abs() < 1e15 { Ok(Double(round(scaled) / scale)) } else { Err(Declined) }
}

pub(super) fn text(value: RawValue<'_>) -> Result<&[u8], Declined> {
    if let Text(text) = value { Ok(text) } else { Err(Declined) }
}

/// A string whose bytes are its characters.
fn ascii<'r>(value: RawValue<'r>, row: &Row<'_>) -> Result<&'r [u8], Declined> {
    let text = text(value)?;
    row.spend(text.len() / 256)?;
    if text.is_ascii() { Ok(text) } else { Err(Declined) }
}

fn substring<'r>(values: &[RawValue<'r>], row: &'r Row<'r>) -> InPlace<'r> {
    let [whole, Int32(start @ 0..), Int32(length @ 0..)] = *values else { return Err(Declined) };
    let whole = text(whole)?;
    let through = ascii(Text(whole.get(..start as usize + length as usize).unwrap_or(whole)), row)?;
    Ok(Text(through.get(start as usize..).unwrap_or_default()))
}

fn joined<'r>(values: &[RawValue<'r>], row: &'r Row<'r>) -> Result<&'r mut [u8], Declined> {
    let length = values.iter().map(|value| text(*value).map(<[u8]>::len)).sum::<Result<usize, _>>()?;
    row.spend_bytes(length)?;
    let mut joined = row.list(length);
    for value in values {
        joined.extend_from_slice_copy(text(*value)?);
    }
    Ok(joined.into_bump_slice_mut())
}

fn in_case<'r>(values: &[RawValue<'r>], row: &'r Row<'r>, convert: fn(&mut [u8])) -> InPlace<'r> {
    let copy = joined(values, row)?;
    convert(copy);
    Ok(Text(copy))
}
