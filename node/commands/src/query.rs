//! The arguments that `find`, `count` and `distinct` share, and the `collation` of all commands.

use bytes::Bytes;
use coffer_document::Collation;
use coffer_replica::Refusal;
use coffer_storage::FindQuery;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::read::{NOT_YET_KNOWN, hint as read_hint, refuse_oplog, variables};
use crate::reply::collation_bytes;
use crate::subjects::{collection, hint};

/// Takes the collection, the filter (which is called `filter` by find alone), the hint, the variables and the collation.
///
/// # Errors
/// What is wrong with them.
pub fn read_query(call: &Call, arguments: &mut Arguments<'_>, filter: &str) -> Result<FindQuery, Refusal> {
    let collection = collection(call, arguments)?;
    refuse_oplog(&call.database, &collection)?;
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
    let mut given = arguments.decoded("collation")?.filter(|collation| !collation.is_empty());
    given.iter_mut().for_each(forget_icu_version);
    Ok(given.as_ref().map(Collation::parse_requested).transpose()?)
}

/// Dumps of a MongoDB that was built with its system's ICU name that version. Their indexes are built anew anyway.
pub fn forget_icu_version(collation: &mut bson::Document) {
    let major =
        collation.get_str("version").ok().and_then(|version| version.split_once('.')?.0.parse::<u8>().ok());
    if major.is_some_and(|major| major >= 60) {
        collation.remove("version");
    }
}

/// Takes `collation` for a log entry; no bytes select the default of the collection.
///
/// # Errors
/// As [`Collation::parse`].
pub fn write_collation(arguments: &mut Arguments<'_>) -> Result<Bytes, Refusal> {
    Ok(read_collation(arguments)?.as_ref().map(collation_bytes).transpose()?.unwrap_or_default())
}
