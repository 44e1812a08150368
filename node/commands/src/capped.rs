//! The options of `create` and `collMod` for capped collections and for the images of change streams.

use coffer_document::DocumentError;
use coffer_proto::internal::v1::Cap;
use coffer_replica::Refusal;

use crate::arguments::Arguments;

/// MongoDB's limit of a capped collection's size: a petabyte.
const MAX_BYTES: u64 = 1 << 50;

/// Its limit of their number of documents, which also stands for none.
const MAX_DOCUMENTS: u64 = i32::MAX as u64;

/// Takes `capped`, `size` and `max`.
///
/// # Errors
/// What is wrong with them.
pub fn read_cap(arguments: &mut Arguments<'_>) -> Result<Option<Cap>, Refusal> {
    match (arguments.flag("capped")?, read_bytes(arguments, "size")?, read_documents(arguments, "max")?) {
        (false, None, None) => Ok(None),
        (true, Some(bytes), documents) => Ok(Some(Cap { bytes, documents: documents.unwrap_or(0) })),
        (true, None, _) => {
            Err(DocumentError::invalid_options("a capped collection needs a 'size' in bytes").into())
        }
        (false, ..) => Err(DocumentError::invalid_options("'size' and 'max' require 'capped: true'").into()),
    }
}

/// Takes the size of a capped collection.
///
/// # Errors
/// `BadValue`.
pub fn read_bytes(arguments: &mut Arguments<'_>, field: &str) -> Result<Option<u64>, Refusal> {
    let check = |bytes: i64| {
        let valid = u64::try_from(bytes).ok().filter(|bytes| (1..=MAX_BYTES).contains(bytes));
        valid.ok_or_else(|| Refusal::argument(format!("'{field}' must be between 1 and {MAX_BYTES} bytes")))
    };
    arguments.number(field)?.map(check).transpose()
}

/// Takes the number of its documents.
///
/// # Errors
/// `BadValue`.
pub fn read_documents(arguments: &mut Arguments<'_>, field: &str) -> Result<Option<u64>, Refusal> {
    let check = |documents: i64| match u64::try_from(documents) {
        Ok(0) | Err(_) => Ok(MAX_DOCUMENTS),
        Ok(documents @ ..=MAX_DOCUMENTS) => Ok(documents),
        Ok(_) => {
            Err(Refusal::argument(format!("'{field}' must be at most {MAX_DOCUMENTS}, or 0 for no limit")))
        }
    };
    arguments.number(field)?.map(check).transpose()
}

/// Takes `changeStreamPreAndPostImages`.
///
/// # Errors
/// What is wrong with it.
pub fn read_images(arguments: &mut Arguments<'_>) -> Result<Option<bool>, Refusal> {
    const NAME: &str = "changeStreamPreAndPostImages";
    let Some(option) = arguments.document(NAME)? else { return Ok(None) };
    let mut fields = Arguments::read(NAME, &option)?;
    let enabled = fields.optional_flag("enabled")?;
    fields.required("enabled", enabled).map(Some)
}
