//! Shortcuts of operators on small sets.

use std::cmp::Ordering;

use bumpalo::collections::Vec;

use super::{Shortcut, collections::array};
use crate::raw::{
    Declined,
    RawValue::{self, Boolean, List},
    Row,
};

/// Members are inserted one by one. For more, the operator's sort is quicker.
const MAX_MEMBERS: usize = 256;

pub(super) const SHORTCUTS: &[(&str, Shortcut)] = &[
    ("$setUnion", |values, row| Ok(List(union(values, row)?.into_bump_slice()))),
    ("$setIntersection", |values, row| {
        let [first, second] = *values else { return Err(Declined) };
        let mut common = row.list(8);
        let second = union(&[second], row)?;
        for member in union(&[first], row)? {
            common.extend(search(&second, member, row)?.is_ok().then_some(member));
        }
        Ok(List(common.into_bump_slice()))
    }),
    ("$setIsSubset", |values, row| {
        let second = union(&values[1..], row)?;
        for element in array(values[0], row)?.values()? {
            if search(&second, element?, row)?.is_err() {
                return Ok(Boolean(false));
            }
        }
        Ok(Boolean(true))
    }),
    ("$setEquals", |values, row| {
        let [first, second] = *values else { return Err(Declined) };
        Ok(Boolean(row.compare(List(&union(&[first], row)?), List(&union(&[second], row)?))?.is_eq()))
    }),
    ("$setDifference", |values, row| {
        let mut left = row.list(8);
        let mut known = union(&values[1..], row)?;
        for element in array(values[0], row)?.values()? {
            let element = element?;
            left.extend(insert(&mut known, element, row)?.then_some(element));
        }
        Ok(List(left.into_bump_slice()))
    }),
];

/// The distinct elements of `arrays` in ascending order; the first of equal ones.
fn union<'r>(arrays: &[RawValue<'r>], row: &'r Row<'r>) -> Result<Vec<'r, RawValue<'r>>, Declined> {
    let mut members = row.list(8);
    for one in arrays {
        for element in array(*one, row)?.values()? {
            insert(&mut members, element?, row)?;
        }
    }
    Ok(members)
}

/// Returns whether it is new.
fn insert<'r>(
    members: &mut Vec<'r, RawValue<'r>>,
    element: RawValue<'r>,
    row: &Row<'_>,
) -> Result<bool, Declined> {
    let Err(position) = search(members, element, row)? else { return Ok(false) };
    if members.len() == MAX_MEMBERS {
        return Err(Declined);
    }
    members.insert(position, element);
    Ok(true)
}

/// As [`slice::binary_search`].
fn search(
    members: &[RawValue<'_>],
    wanted: RawValue<'_>,
    row: &Row<'_>,
) -> Result<Result<usize, usize>, Declined> {
    let mut outcome = row.spend(4);
    let place = members.binary_search_by(|member| {
        row.compare(*member, wanted).unwrap_or_else(|declined| {
            outcome = Err(declined);
            Ordering::Equal
        })
    });
    outcome.map(|()| place)
}
