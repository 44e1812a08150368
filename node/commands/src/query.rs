//! The arguments that `find`, `count` and `distinct` share, and the `collation` of all commands.

use bytes::Bytes;
use coffer_document::{Collation, DocumentError};
use coffer_replica::Refusal;
use coffer_storage::FindQuery;

use crate::arguments::Arguments;
use crate::call::{Call, collection, hint};
use crate::read::{NOT_YET_KNOWN, hint as read_hint, variables};

/// Takes the collection, the filter (which is called `filter` by find alone), the hint, the variables and the collation.
///
/// # Errors
/// What is wrong with them.
pub fn read_query(call: &Call, arguments: &mut Arguments<'_>, filter: &str) -> Result<FindQuery, Refusal> {
    let collection = collection(call, arguments)?;
    let filter = arguments.decoded(filter)?.unwrap_or_default();
    let hint = read_hint(hint(arguments, "hint")?)?;
    let definitions = arguments.document("let")?.unwrap_or_default();
    let variables = variables(&call.context, &definitions)?;
    let collation = read_collation(arguments)?;
    Ok(FindQuery {
        filter,
        hint,
        variables,
        definitions,
        collation,
        ..FindQuery::new(NOT_YET_KNOWN, collection)
    })
}

/// Takes `collation`; `None` if it is missing or empty, which selects the default of the collection.
///
/// # Errors
/// As [`Collation::parse`].
pub fn read_collation(arguments: &mut Arguments<'_>) -> Result<Option<Collation>, Refusal> {
    let given = arguments.decoded("collation")?.filter(|collation| !collation.is_empty());
    Ok(given.as_ref().map(Collation::parse_requested).transpose()?)
}

/// Takes `collation` for a log entry; no bytes select the default of the collection.
///
/// # Errors
/// As [`Collation::parse`].
pub fn write_collation(arguments: &mut Arguments<'_>) -> Result<Bytes, Refusal> {
    Ok(read_collation(arguments)?.as_ref().map(collation_bytes).transpose()?.unwrap_or_default())
}

/// A collation as log entries contain it: with all options, so that it doesn't depend on the defaults of a member.
///
/// # Errors
/// None for a parsed collation.
pub fn collation_bytes(collation: &Collation) -> Result<Bytes, DocumentError> {
    let bytes = collation.to_document().to_vec();
    bytes.map(Bytes::from).map_err(|_| DocumentError::invalid_bson("the collation can't be encoded as BSON"))
}
