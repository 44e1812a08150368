//! The values that a path reaches for a `distinct`, and on the local side of a join.

use super::Component;
use crate::{DocumentError, raw::RawValue};

/// Gives `take` the values at `path` in `start`. An array at the end stands for its elements, and a missing value for none.
/// Directly after an array, a name that is an index selects that element.
pub(crate) fn each_value<'a>(
    start: RawValue<'a>,
    path: &[Component],
    take: &mut impl FnMut(RawValue<'a>) -> Result<(), DocumentError>,
) -> Result<(), DocumentError> {
    match (start.is_array(), path) {
        _ if start.is_missing() => Ok(()),
        (false, []) => take(start),
        (false, [next, rest @ ..]) => each_value(start.field(next.name.as_bytes())?, rest, take),
        (true, []) => start.values()?.try_for_each(|element| take(element?)),
        (true, [Component { index: Some(index), .. }, rest @ ..]) => {
            each_value(start.at(*index)?, rest, take)
        }
        (true, [next, rest @ ..]) => start
            .values()?
            .try_for_each(|element| each_value(element?.field(next.name.as_bytes())?, rest, take)),
    }
}
