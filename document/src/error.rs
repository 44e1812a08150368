//! The error of this crate, as MongoDB clients expect it: a code, its name, a message.
//!
//! Invariants:
//! - A message names fields and operators that the caller sent, and never a value of a document.
//! - `Debug` omits the message, so that a logged error contains no field names. `Display` is for the caller only.

use std::{borrow::Cow, fmt};

use coffer_codes::ErrorCode;

/// Why a document, filter, update, projection, sort, key or name was rejected.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DocumentError {
    /// MongoDB's error code: that of an [`ErrorCode`], or of a single place.
    pub code: i32,
    /// MongoDB's name of the code; `Location<number>` if it has none.
    pub code_name: Cow<'static, str>,
    /// The message for the caller; can contain field names that they sent.
    pub message: String,
    /// Details for the caller in addition to the message, as a BSON document; empty for most errors.
    pub details: Box<[u8]>,
}

impl fmt::Debug for DocumentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DocumentError")
            .field("code", &self.code)
            .field("code_name", &self.code_name)
            .finish_non_exhaustive()
    }
}

impl DocumentError {
    /// An error with a code that MongoDB uses in a single place, usually without a name.
    pub fn location(code: i32, message: impl Into<String>) -> Self {
        let code_name = match ErrorCode::of(code) {
            // Retry records have these two without their names, and all versions must store the same.
            None | Some(ErrorCode::IDLFailedToParse | ErrorCode::IDLUnknownField) => {
                Cow::Owned(format!("Location{code}"))
            }
            Some(code) => Cow::Borrowed(code.name()),
        };
        Self { code, code_name, message: message.into(), details: Box::default() }
    }

    /// An error without details.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code: code.number(),
            code_name: code.name().into(),
            message: message.into(),
            details: Box::default(),
        }
    }

    /// This error with details.
    #[must_use]
    pub fn with_details(self, details: Vec<u8>) -> Self {
        Self { details: details.into(), ..self }
    }
}

macro_rules! constructors {
    ($($function:ident: $code:ident,)+) => {
        /// Short forms of [`DocumentError::new`] for the frequent codes.
        impl DocumentError {
            $(
                #[doc = concat!("[`ErrorCode::", stringify!($code), "`].")]
                pub fn $function(message: impl Into<String>) -> Self {
                    Self::new(ErrorCode::$code, message)
                }
            )+
        }
    };
}

constructors! {
    bad_value: BadValue,
    failed_to_parse: FailedToParse,
    type_mismatch: TypeMismatch,
    overflow: Overflow,
    illegal_operation: IllegalOperation,
    invalid_bson: InvalidBSON,
    namespace_not_found: NamespaceNotFound,
    index_not_found: IndexNotFound,
    cannot_create_index: CannotCreateIndex,
    invalid_options: InvalidOptions,
    invalid_namespace: InvalidNamespace,
    invalid_index_specification_option: InvalidIndexSpecificationOption,
    cannot_build_index_keys: CannotBuildIndexKeys,
    max_time_ms_expired: MaxTimeMSExpired,
    bson_object_too_large: BSONObjectTooLarge,
    updated_too_large: UpdatedTooLarge,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_leaves_the_message_out() {
        let error = DocumentError::bad_value("the field 'marker' is wrong");
        assert!(error.to_string().contains("marker"));
        assert_eq!(format!("{error:?}"), "DocumentError { code: 2, code_name: \"BadValue\", .. }");
    }
}
