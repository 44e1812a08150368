//! Shortcuts of operators on arrays and documents. Their results share the members of their arguments.

use std::cmp::Ordering;

use bson::Bson;
use bumpalo::collections::Vec;

use super::{Shortcut, encode, scalars::text};
use crate::{
    number::{Deviation, Sum},
    raw::{
        Declined, InPlace,
        RawValue::{self, Boolean, Fields, Int32, List, Missing, Null, Text},
        Row, same_name,
    },
};

/// For more of them, the operator's sort is quicker than inserting each.
const MAX_EXTREMES: usize = 16;

pub(super) const SHORTCUTS: &[(&str, Shortcut)] = &[
    ("$size", |values, row| Ok(Int32(array(values[0], row)?.length()? as i32))),
    ("$first", |values, row| at(values[0], Int32(0), row)),
    ("$last", |values, row| at(values[0], Int32(-1), row)),
    ("$arrayElemAt", |values, row| at(values[0], values[1], row)),
    ("$slice", slice),
    ("$firstN", |values, row| slice(&[values[1], Int32(positive(values[0])?)], row)),
    ("$lastN", |values, row| slice(&[values[1], Int32(-positive(values[0])?)], row)),
    ("$minN", |values, row| extremes(values, Ordering::Less, row)),
    ("$maxN", |values, row| extremes(values, Ordering::Greater, row)),
    ("$range", |values, row| {
        let step = values.get(2).map_or(Ok(1), |step| positive(*step))?;
        let numbers = (int32(values[0])?..int32(values[1])?).step_by(step as usize);
        row.spend(numbers.len())?;
        row.collect(numbers.map(|number| InPlace::Ok(Int32(number))))
    }),
    ("$concatArrays", |values, row| Ok(List(elements(values, row)?.into_bump_slice()))),
    ("$reverseArray", |values, row| {
        let mut all = elements(values, row)?;
        all.reverse();
        Ok(List(all.into_bump_slice()))
    }),
    ("$in", |values, row| Ok(Boolean(index_of(values[1], values[0], row)?.is_some()))),
    ("$indexOfArray", |values, row| match *values {
        [within, wanted] => Ok(Int32(index_of(within, wanted, row)?.map_or(-1, |index| index as i32))),
        _ => Err(Declined),
    }),
    ("$anyElementTrue", |values, row| {
        Ok(Boolean(elements(values, row)?.iter().any(|value| value.is_true())))
    }),
    ("$allElementsTrue", |values, row| {
        Ok(Boolean(elements(values, row)?.iter().all(|value| value.is_true())))
    }),
    ("$sum", |values, row| encode(&sum(values, row)?.total(), row)),
    ("$avg", |values, row| encode(&sum(values, row)?.average().unwrap_or(Bson::Null), row)),
    ("$stdDevPop", |values, row| encode(&deviation(values, row)?.of_population().unwrap_or(Bson::Null), row)),
    ("$stdDevSamp", |values, row| encode(&deviation(values, row)?.of_sample().unwrap_or(Bson::Null), row)),
    ("$min", |values, row| extreme(values, Ordering::Less, row)),
    ("$max", |values, row| extreme(values, Ordering::Greater, row)),
    ("$objectToArray", object_to_array),
    ("$arrayToObject", array_to_object),
    ("$mergeObjects", merge_objects),
    ("$bsonSize", |values, _| match values[0] {
        RawValue::Document(bytes) => Ok(Int32(bytes.len() as i32)),
        _ => Err(Declined),
    }),
];

pub(super) fn array<'r>(value: RawValue<'r>, row: &Row<'_>) -> InPlace<'r> {
    if value.is_array() { row.spend_pass(value).map(|()| value) } else { Err(Declined) }
}

fn document(value: RawValue<'_>) -> InPlace<'_> {
    if value.is_document() { Ok(value) } else { Err(Declined) }
}

/// The index from the start, for one that counts from the end if it is negative; `None` before the first element.
fn position(within: RawValue<'_>, index: i32) -> Result<Option<usize>, Declined> {
    let distance = index.unsigned_abs() as usize;
    Ok(if index < 0 { within.length()?.checked_sub(distance) } else { Some(distance) })
}

/// Shells send all numbers as doubles.
pub(super) fn int32(value: RawValue<'_>) -> Result<i32, Declined> {
    value.number().and_then(|number| number.to_integer()?.try_into().ok()).ok_or(Declined)
}

fn positive(value: RawValue<'_>) -> Result<i32, Declined> {
    Some(int32(value)?).filter(|number| *number > 0).ok_or(Declined)
}

fn at<'r>(within: RawValue<'r>, index: RawValue<'_>, row: &Row<'_>) -> InPlace<'r> {
    Ok(position(array(within, row)?, int32(index)?)?.map_or(Ok(Missing), |index| within.at(index))?)
}

fn slice<'r>(values: &[RawValue<'r>], row: &'r Row<'r>) -> InPlace<'r> {
    let within = array(values[0], row)?;
    let (start, count) = match (int32(values[1])?, values.get(2).copied().map(int32).transpose()?) {
        (last @ ..0, None) => (last, i32::MAX),
        (first, None) => (0, first),
        (start, Some(count @ 1..)) => (start, count),
        _ => return Err(Declined),
    };
    row.collect(within.values_from(position(within, start)?.unwrap_or(0))?.take(count as usize))
}

/// The elements of all `arrays`.
fn elements<'r>(arrays: &[RawValue<'r>], row: &'r Row<'r>) -> Result<Vec<'r, RawValue<'r>>, Declined> {
    let mut all = row.list(8);
    for one in arrays {
        for element in array(*one, row)?.values()? {
            row.spend(2)?;
            all.push(element?);
        }
    }
    Ok(all)
}

fn index_of(within: RawValue<'_>, wanted: RawValue<'_>, row: &Row<'_>) -> Result<Option<usize>, Declined> {
    for (index, element) in array(within, row)?.values()?.enumerate() {
        row.spend(1)?;
        if row.compare(element?, wanted)?.is_eq() {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Gives `take` the elements of a single array, or else the arguments, except nulls.
#[inline]
fn each_operand<'r>(
    values: &[RawValue<'r>],
    row: &Row<'_>,
    mut take: impl FnMut(RawValue<'r>) -> Result<(), Declined>,
) -> Result<(), Declined> {
    let mut take = |value: RawValue<'r>| {
        row.spend(1).and_then(|()| if value.is_nullish() { Ok(()) } else { take(value) })
    };
    match values {
        [only] if only.is_array() => only.values()?.try_for_each(|element| take(element?)),
        _ => values.iter().copied().try_for_each(take),
    }
}

fn sum(values: &[RawValue<'_>], row: &Row<'_>) -> Result<Sum, Declined> {
    let mut sum = Sum::by(row.variables().rules());
    each_operand(values, row, |value| {
        sum.add_raw(value);
        Ok(())
    })?;
    Ok(sum)
}

fn deviation(values: &[RawValue<'_>], row: &Row<'_>) -> Result<Deviation, Declined> {
    let mut deviation = Deviation::default();
    each_operand(values, row, |value| {
        value.number().into_iter().for_each(|number| deviation.add_number(number));
        Ok(())
    })?;
    Ok(deviation)
}

/// The best elements of an array, which follows their number in `values`.
fn extremes<'r>(values: &[RawValue<'r>], better: Ordering, row: &'r Row<'r>) -> InPlace<'r> {
    let count = Some(positive(values[0])? as usize).filter(|count| *count <= MAX_EXTREMES).ok_or(Declined)?;
    let mut best = row.list(8);
    each_operand(&[array(values[1], row)?], row, |value| {
        let mut position = best.len();
        while position > 0 && row.compare(value, best[position - 1])? == better {
            position -= 1;
        }
        row.spend(best.len() - position)?;
        best.insert(position, value);
        best.truncate(count);
        Ok(())
    })?;
    Ok(List(best.into_bump_slice()))
}

fn extreme<'r>(values: &[RawValue<'r>], better: Ordering, row: &Row<'_>) -> InPlace<'r> {
    let mut best = Null;
    each_operand(values, row, |value| {
        if matches!(best, Null) || row.compare(value, best)? == better {
            best = value;
        }
        Ok(())
    })?;
    Ok(best)
}

fn object_to_array<'r>(values: &[RawValue<'r>], row: &'r Row<'r>) -> InPlace<'r> {
    row.collect(document(values[0])?.members()?.map(|member| -> InPlace<'r> {
        let (name, value) = member?;
        row.spend(6)?;
        Ok(Fields(row.keep(&[(&b"k"[..], Text(name)), (&b"v"[..], value)])))
    }))
}

fn array_to_object<'r>(values: &[RawValue<'r>], row: &'r Row<'r>) -> InPlace<'r> {
    let has_pairs = array(values[0], row)?.at(0)?.is_array();
    let mut merged = Merged::new(row);
    for element in values[0].values()? {
        let element = element?;
        let (name, value) = match has_pairs {
            true if element.is_array() => (element.at(0)?, element.at(1)?),
            true => return Err(Declined),
            false => (element.field(b"k")?, element.field(b"v")?),
        };
        if element.length()? != 2 || value.is_missing() || text(name)?.contains(&0) {
            return Err(Declined);
        }
        merged.insert(text(name)?, value)?;
    }
    Ok(Fields(merged.fields.into_bump_slice()))
}

fn merge_objects<'r>(values: &[RawValue<'r>], row: &'r Row<'r>) -> InPlace<'r> {
    let mut merged = Merged::new(row);
    each_operand(values, row, |value| {
        document(value)?.members()?.try_for_each(|member| {
            let (name, value) = member?;
            merged.insert(name, value)
        })
    })?;
    Ok(Fields(merged.fields.into_bump_slice()))
}

/// Fields that keep their first position and get their last value.
struct Merged<'r> {
    row: &'r Row<'r>,
    fields: Vec<'r, (&'r [u8], RawValue<'r>)>,
    /// A bit for the hash of each name, so that few new ones are searched for.
    seen: [u64; 32],
}

impl<'r> Merged<'r> {
    fn new(row: &'r Row<'r>) -> Self {
        Self { row, fields: row.list(8), seen: [0; 32] }
    }

    fn insert(&mut self, name: &'r [u8], value: RawValue<'r>) -> Result<(), Declined> {
        self.row.spend(3 + name.len() / 16)?;
        let hash =
            name.iter().fold(0usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(usize::from(*byte)));
        let word = &mut self.seen[hash / 64 % 32];
        let bit = 1 << (hash % 64);
        if *word & bit != 0 {
            self.row.spend_pass(Fields(&self.fields))?;
            if let Some(known) = self.fields.iter_mut().find(|(known, _)| same_name(known, name)) {
                known.1 = value;
                return Ok(());
            }
        }
        *word |= bit;
        self.fields.push((name, value));
        Ok(())
    }
}
