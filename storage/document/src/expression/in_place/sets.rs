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
        let (mut common, second) = (row.list(8), union(&[second], row)?);
        for member in union(&[first], row)? {
            common.extend(search(&second, member, row)?.is_ok().then_some(member));
        }
        Ok(List(common.into_bump_slice()))
    }),
    ("$setIsSubset", |values, row| Ok(Boolean(union(values, row)?.len() == union(&values[1..], row)?.len()))),
];

/// The distinct elements of `arrays` in ascending order; the first of equal ones.
fn union<'r>(arrays: &[RawValue<'r>], row: &'r Row<'r>) -> Result<Vec<'r, RawValue<'r>>, Declined> {
    let mut members = row.list(8);
    for one in arrays {
        for element in array(*one, row)?.values()? {
            let element = element?;
            match search(&members, element, row)? {
                Ok(_) => {}
                Err(_) if members.len() == MAX_MEMBERS => return Err(Declined),
                Err(place) => members.insert(place, element),
            }
        }
    }
    Ok(members)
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
