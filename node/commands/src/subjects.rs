//! Reads the arguments that name the collection of a command, and the index that the command should use.

use bson::raw::RawBsonRef;
use bytes::Bytes;
use coffer_document::DocumentError;
use coffer_proto::internal::v1::IndexReference;
use coffer_replica::Refusal;

use crate::arguments::Arguments;
use crate::call::Call;
use crate::spec::Trait;
use crate::{read, write};

/// Takes the name of the collection that a command is about: the value of its first field.
///
/// # Errors
/// `InvalidNamespace`.
pub fn collection(call: &Call, arguments: &mut Arguments<'_>) -> Result<String, Refusal> {
    let name = unchecked_collection(arguments)?;
    if call.spec.name == "drop" {
        write::validate_removed(&call.database, name)?;
    } else if call.spec.has(Trait::Writes) {
        write::validate_target(&call.database, name)?;
    } else {
        read::validate_names(&call.database, Some(name))?;
    }
    Ok(name.to_owned())
}

/// As [`collection`], for a command that also accepts names that no collection can have: cursors without a collection
/// have them.
///
/// # Errors
/// `InvalidNamespace` if it isn't a string.
pub fn unchecked_collection<'a>(arguments: &mut Arguments<'a>) -> Result<&'a str, Refusal> {
    match arguments.first().and_then(|field| arguments.take(field)) {
        Some(RawBsonRef::String(name)) => Ok(name),
        _ => Err(DocumentError::invalid_namespace("the collection name must be a string").into()),
    }
}

/// The index that a caller wants to be used: its name or its fields.
///
/// # Errors
/// `FailedToParse` for something else.
pub fn hint(arguments: &mut Arguments<'_>, field: &str) -> Result<Option<IndexReference>, Refusal> {
    let reference = |name: &str, key_pattern: Bytes| IndexReference { name: name.to_owned(), key_pattern };
    match arguments.take(field) {
        None => Ok(None),
        Some(RawBsonRef::String(name)) => Ok(Some(reference(name, Bytes::new()))),
        Some(RawBsonRef::Document(keys)) if keys.is_empty() => Ok(None),
        Some(RawBsonRef::Document(keys)) => Ok(Some(reference("", arguments.bytes_of(keys.as_bytes())))),
        Some(_) => Err(DocumentError::failed_to_parse("Hint must be a string or an object").into()),
    }
}
