//! The names of the collections that a client may write to.
//!
//! Names that begin with [`TEMPORARY_PREFIX`] belong to `$out`, renames between databases and restores. Exports and restores
//! leave such collections out, and a client that changed one would falsify the result that replaces a real collection.

use coffer_document::{DocumentError, validate_namespace};
use coffer_storage::TEMPORARY_PREFIX;

/// Checks the names of a collection that a client creates or changes.
///
/// # Errors
/// As [`validate_namespace`]; `InvalidNamespace` also for the name of a temporary collection.
pub fn validate_target(database: &str, collection: &str) -> Result<(), DocumentError> {
    validate_namespace(database, collection)?;
    if collection.starts_with(TEMPORARY_PREFIX) { Err(reserved()) } else { Ok(()) }
}

/// Checks the names of a collection that a client drops or renames. Earlier releases have let clients create collections with the
/// prefix of temporary ones, so only the names that Coffer itself generates are refused here.
///
/// # Errors
/// As [`validate_target`].
pub fn validate_removed(database: &str, collection: &str) -> Result<(), DocumentError> {
    validate_namespace(database, collection)?;
    let suffix = collection.strip_prefix(TEMPORARY_PREFIX).and_then(|suffix| suffix.split_once('.'));
    let is_generated = suffix.is_some_and(|(term, unique)| {
        term.parse::<u64>().is_ok() && unique.len() == 16 && u64::from_str_radix(unique, 16).is_ok()
    });
    if is_generated { Err(reserved()) } else { Ok(()) }
}

fn reserved() -> DocumentError {
    DocumentError::invalid_namespace(format!(
        "collection names that start with '{TEMPORARY_PREFIX}' are reserved for temporary collections; choose another name"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_may_only_remove_its_own_collections_with_the_temporary_prefix() {
        for (name, may_write, may_remove) in [
            ("tmp.orders", true, true),
            ("tmp.agg_out.mine", false, true),
            ("tmp.agg_out.99.mine", false, true),
            ("tmp.agg_out.12.00000000000000ff", false, false),
        ] {
            let allowed = (validate_target("shop", name).is_ok(), validate_removed("shop", name).is_ok());
            assert_eq!(allowed, (may_write, may_remove), "{name}");
        }
    }
}
