//! The sort order requested by a caller.

use bson::{Bson, Document};
use coffer_document::{DocumentError, Hint, Sort, Variables};

/// Parses a sort; `None`: any order. `{$natural: 1}` and `{$natural: -1}` select the direction of a collection scan,
/// and become the `hint`.
///
/// # Errors
/// Those of [`Sort::parse`] and [`Hint::parse`].
pub fn read_sort(
    sort: &Document,
    variables: &Variables,
    hint: &mut Option<Hint>,
) -> Result<Option<Sort>, DocumentError> {
    if sort.contains_key("$natural") {
        *hint = Hint::parse(&Bson::Document(sort.clone()))?;
        return Ok(None);
    }
    Ok(Some(Sort::parse_in(sort, variables)?).filter(|sort| !sort.is_empty()))
}
