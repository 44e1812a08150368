//! The error of this crate, as MongoDB clients expect it: a code, its name, a message.
//!
//! Invariants:
//! - A message names fields and operators that the caller sent, and never a value of a document.
//! - `Debug` omits the message, so that a logged error contains no field names. `Display` is for the caller only.

use std::{borrow::Cow, fmt};

/// The codes that a MongoDB server answers with; see "Error Codes" in its manual.
pub mod code {
    /// An invalid argument.
    pub const BAD_VALUE: i32 = 2;
    /// An invalid query, update or other specification.
    pub const FAILED_TO_PARSE: i32 = 9;
    /// A value of an unsupported type.
    pub const TYPE_MISMATCH: i32 = 14;
    /// A nesting limit was exceeded.
    pub const OVERFLOW: i32 = 15;
    /// Never allowed, for any user.
    pub const ILLEGAL_OPERATION: i32 = 20;
    /// Bytes that are not BSON.
    pub const INVALID_BSON: i32 = 22;
    /// No such database or collection.
    pub const NAMESPACE_NOT_FOUND: i32 = 26;
    /// No such index, or the index is ambiguous.
    pub const INDEX_NOT_FOUND: i32 = 27;
    /// A path through a value without fields.
    pub const PATH_NOT_VIABLE: i32 = 28;
    /// An array index too far beyond the end.
    pub const CANNOT_BACKFILL_ARRAY: i32 = 34;
    /// Two parts of an update with the same path.
    pub const CONFLICTING_UPDATE_OPERATORS: i32 = 40;
    /// The collection already exists.
    pub const NAMESPACE_EXISTS: i32 = 48;
    /// A stored field name that starts with a dollar sign.
    pub const DOLLAR_PREFIXED_FIELD_NAME: i32 = 52;
    /// An `_id` of an invalid type.
    pub const INVALID_ID_FIELD: i32 = 53;
    /// An upsert whose filter defines a path twice.
    pub const NOT_SINGLE_VALUE_FIELD: i32 = 54;
    /// A date or duration out of range.
    pub const DURATION_OVERFLOW: i32 = 159;
    /// The value can't be converted to the requested type.
    pub const CONVERSION_FAILURE: i32 = 241;
    /// A path with an empty component.
    pub const EMPTY_FIELD_NAME: i32 = 56;
    /// An update that would change `_id`.
    pub const IMMUTABLE_FIELD: i32 = 66;
    /// An invalid index: of an unknown kind, with contradictory options, or beyond the limit.
    pub const CANNOT_CREATE_INDEX: i32 = 67;
    /// An option, or a stage, that the command doesn't support.
    pub const INVALID_OPTIONS: i32 = 72;
    /// An invalid name of a database or collection.
    pub const INVALID_NAMESPACE: i32 = 73;
    /// The index already exists with other options or another name.
    pub const INDEX_OPTIONS_CONFLICT: i32 = 85;
    /// The name belongs to an index on other keys.
    pub const INDEX_KEY_SPECS_CONFLICT: i32 = 86;
    /// An upsert whose filter defines only a part of `_id`.
    pub const NOT_EXACT_VALUE_FIELD: i32 = 111;
    /// A command that needs a collection.
    pub const COMMAND_NOT_SUPPORTED_ON_VIEW: i32 = 166;
    /// A collation or a stage that a view can't have.
    pub const OPTION_NOT_SUPPORTED_ON_VIEW: i32 = 167;
    /// A query that needs an index which it can't use.
    pub const NO_QUERY_EXECUTION_PLANS: i32 = 291;
    /// An unknown operator or stage of aggregation.
    pub const INVALID_PIPELINE_OPERATOR: i32 = 168;
    /// A document with arrays in two fields of one index.
    pub const CANNOT_INDEX_PARALLEL_ARRAYS: i32 = 171;
    /// An option that indexes, or indexes of this kind, don't have.
    pub const INVALID_INDEX_SPECIFICATION_OPTION: i32 = 197;
    /// A document with more keys in one index than allowed.
    pub const CANNOT_BUILD_INDEX_KEYS: i32 = 201;
    /// A computation that exceeds its memory limit.
    pub const EXCEEDED_MEMORY_LIMIT: i32 = 146;
    /// Pipelines nested too deep.
    pub const MAX_SUB_PIPELINE_DEPTH_EXCEEDED: i32 = 232;
    /// A stage that exceeds its memory limit and must not write to disk.
    pub const NO_DISK_USE_ALLOWED: i32 = 292;
    /// A query operator that isn't allowed in this place.
    pub const QUERY_FEATURE_NOT_ALLOWED: i32 = 224;
    /// The evaluation exceeded its limit of steps.
    pub const MAX_TIME_MS_EXPIRED: i32 = 50;
    /// A duplicate key.
    pub const DUPLICATE_KEY: i32 = 11000;
    /// A document that exceeds the size limit.
    pub const BSON_OBJECT_TOO_LARGE: i32 = 10334;
    /// More sort fields than allowed.
    pub const TOO_MANY_SORT_FIELDS: i32 = 13103;
    /// A sort direction that is not a number.
    pub const SORT_ORDER_TYPE: i32 = 15974;
    /// A sort direction other than 1 and -1.
    pub const SORT_ORDER_VALUE: i32 = 15975;
    /// A path with an empty component, in a projection or a sort.
    pub const PATH_EMPTY_COMPONENT: i32 = 15998;
    /// A path with a component that starts with a dollar sign, in a projection or a sort.
    pub const PATH_DOLLAR_COMPONENT: i32 = 16410;
    /// A key that is too long to be stored.
    pub const KEY_TOO_LONG: i32 = 17280;
    /// An updated document that exceeds the size limit.
    pub const UPDATED_TOO_LARGE: i32 = 17419;
    /// A projected path lies within another one.
    pub const PROJECTION_COLLISION_WITHIN: i32 = 31249;
    /// A path that was already projected, or contains one that was.
    pub const PROJECTION_COLLISION: i32 = 31250;
    /// An included field in an excluding projection.
    pub const INCLUSION_IN_EXCLUSION: i32 = 31253;
    /// An excluded field in an including projection.
    pub const EXCLUSION_IN_INCLUSION: i32 = 31254;
    /// An empty sub-projection.
    pub const PROJECTION_EMPTY: i32 = 51270;
}

/// Why a document, filter, update, projection, sort, key or name was rejected.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct DocumentError {
    /// MongoDB's error code, one of [`code`].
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
        let code_name = match NAMES.iter().find(|(named, _)| *named == code) {
            Some((_, name)) => Cow::Borrowed(*name),
            None => Cow::Owned(format!("Location{code}")),
        };
        Self { code, code_name, message: message.into(), details: Box::default() }
    }

    /// An error with a code and a name that MongoDB uses in a single place.
    pub fn named(code: i32, code_name: &'static str, message: impl Into<String>) -> Self {
        Self { code, code_name: code_name.into(), message: message.into(), details: Box::default() }
    }

    /// This error with details.
    #[must_use]
    pub fn with_details(self, details: Vec<u8>) -> Self {
        Self { details: details.into(), ..self }
    }
}

/// Defines one constructor per code, each with its name.
macro_rules! constructors {
    ($($(#[$doc:meta])* $function:ident, $code:ident, $name:literal;)+) => {
        impl DocumentError {
            $(
                $(#[$doc])*
                pub fn $function(message: impl Into<String>) -> Self {
                    Self::named(code::$code, $name, message)
                }
            )+
        }

        const NAMES: &[(i32, &str)] = &[$((code::$code, $name)),+];
    };
}

constructors! {
    /// [`code::BAD_VALUE`].
    bad_value, BAD_VALUE, "BadValue";
    /// [`code::FAILED_TO_PARSE`].
    failed_to_parse, FAILED_TO_PARSE, "FailedToParse";
    /// [`code::TYPE_MISMATCH`].
    type_mismatch, TYPE_MISMATCH, "TypeMismatch";
    /// [`code::OVERFLOW`].
    overflow, OVERFLOW, "Overflow";
    /// [`code::ILLEGAL_OPERATION`].
    illegal_operation, ILLEGAL_OPERATION, "IllegalOperation";
    /// [`code::INVALID_BSON`].
    invalid_bson, INVALID_BSON, "InvalidBSON";
    /// [`code::NAMESPACE_NOT_FOUND`].
    namespace_not_found, NAMESPACE_NOT_FOUND, "NamespaceNotFound";
    /// [`code::INDEX_NOT_FOUND`].
    index_not_found, INDEX_NOT_FOUND, "IndexNotFound";
    /// [`code::PATH_NOT_VIABLE`].
    path_not_viable, PATH_NOT_VIABLE, "PathNotViable";
    /// [`code::CONFLICTING_UPDATE_OPERATORS`].
    conflicting_update_operators, CONFLICTING_UPDATE_OPERATORS, "ConflictingUpdateOperators";
    /// [`code::NAMESPACE_EXISTS`].
    namespace_exists, NAMESPACE_EXISTS, "NamespaceExists";
    /// [`code::DOLLAR_PREFIXED_FIELD_NAME`].
    dollar_prefixed_field_name, DOLLAR_PREFIXED_FIELD_NAME, "DollarPrefixedFieldName";
    /// [`code::INVALID_ID_FIELD`].
    invalid_id_field, INVALID_ID_FIELD, "InvalidIdField";
    /// [`code::NOT_SINGLE_VALUE_FIELD`].
    not_single_value_field, NOT_SINGLE_VALUE_FIELD, "NotSingleValueField";
    /// [`code::DURATION_OVERFLOW`].
    duration_overflow, DURATION_OVERFLOW, "DurationOverflow";
    /// [`code::CONVERSION_FAILURE`].
    conversion_failure, CONVERSION_FAILURE, "ConversionFailure";
    /// [`code::EMPTY_FIELD_NAME`].
    empty_field_name, EMPTY_FIELD_NAME, "EmptyFieldName";
    /// [`code::IMMUTABLE_FIELD`].
    immutable_field, IMMUTABLE_FIELD, "ImmutableField";
    /// [`code::CANNOT_CREATE_INDEX`].
    cannot_create_index, CANNOT_CREATE_INDEX, "CannotCreateIndex";
    /// [`code::INVALID_OPTIONS`].
    invalid_options, INVALID_OPTIONS, "InvalidOptions";
    /// [`code::INVALID_NAMESPACE`].
    invalid_namespace, INVALID_NAMESPACE, "InvalidNamespace";
    /// [`code::INDEX_OPTIONS_CONFLICT`].
    index_options_conflict, INDEX_OPTIONS_CONFLICT, "IndexOptionsConflict";
    /// [`code::INDEX_KEY_SPECS_CONFLICT`].
    index_key_specs_conflict, INDEX_KEY_SPECS_CONFLICT, "IndexKeySpecsConflict";
    /// [`code::NOT_EXACT_VALUE_FIELD`].
    not_exact_value_field, NOT_EXACT_VALUE_FIELD, "NotExactValueField";
    /// [`code::COMMAND_NOT_SUPPORTED_ON_VIEW`].
    command_not_supported_on_view, COMMAND_NOT_SUPPORTED_ON_VIEW, "CommandNotSupportedOnView";
    /// [`code::OPTION_NOT_SUPPORTED_ON_VIEW`].
    option_not_supported_on_view, OPTION_NOT_SUPPORTED_ON_VIEW, "OptionNotSupportedOnView";
    /// [`code::NO_QUERY_EXECUTION_PLANS`].
    no_query_execution_plans, NO_QUERY_EXECUTION_PLANS, "NoQueryExecutionPlans";
    /// [`code::INVALID_PIPELINE_OPERATOR`].
    invalid_pipeline_operator, INVALID_PIPELINE_OPERATOR, "InvalidPipelineOperator";
    /// [`code::CANNOT_BACKFILL_ARRAY`].
    cannot_backfill_array, CANNOT_BACKFILL_ARRAY, "CannotBackfillArray";
    /// [`code::CANNOT_INDEX_PARALLEL_ARRAYS`].
    cannot_index_parallel_arrays, CANNOT_INDEX_PARALLEL_ARRAYS, "CannotIndexParallelArrays";
    /// [`code::INVALID_INDEX_SPECIFICATION_OPTION`].
    invalid_index_specification_option, INVALID_INDEX_SPECIFICATION_OPTION, "InvalidIndexSpecificationOption";
    /// [`code::CANNOT_BUILD_INDEX_KEYS`].
    cannot_build_index_keys, CANNOT_BUILD_INDEX_KEYS, "CannotBuildIndexKeys";
    /// [`code::EXCEEDED_MEMORY_LIMIT`].
    exceeded_memory_limit, EXCEEDED_MEMORY_LIMIT, "ExceededMemoryLimit";
    /// [`code::MAX_SUB_PIPELINE_DEPTH_EXCEEDED`].
    max_sub_pipeline_depth_exceeded, MAX_SUB_PIPELINE_DEPTH_EXCEEDED, "MaxSubPipelineDepthExceeded";
    /// [`code::NO_DISK_USE_ALLOWED`].
    no_disk_use_allowed, NO_DISK_USE_ALLOWED, "QueryExceededMemoryLimitNoDiskUseAllowed";
    /// [`code::QUERY_FEATURE_NOT_ALLOWED`].
    query_feature_not_allowed, QUERY_FEATURE_NOT_ALLOWED, "QueryFeatureNotAllowed";
    /// [`code::MAX_TIME_MS_EXPIRED`].
    max_time_ms_expired, MAX_TIME_MS_EXPIRED, "MaxTimeMSExpired";
    /// [`code::DUPLICATE_KEY`].
    duplicate_key, DUPLICATE_KEY, "DuplicateKey";
    /// [`code::BSON_OBJECT_TOO_LARGE`].
    bson_object_too_large, BSON_OBJECT_TOO_LARGE, "BSONObjectTooLarge";
    /// [`code::TOO_MANY_SORT_FIELDS`].
    too_many_sort_fields, TOO_MANY_SORT_FIELDS, "Location13103";
    /// [`code::SORT_ORDER_TYPE`].
    sort_order_type, SORT_ORDER_TYPE, "Location15974";
    /// [`code::SORT_ORDER_VALUE`].
    sort_order_value, SORT_ORDER_VALUE, "Location15975";
    /// [`code::PATH_EMPTY_COMPONENT`].
    path_empty_component, PATH_EMPTY_COMPONENT, "Location15998";
    /// [`code::PATH_DOLLAR_COMPONENT`].
    path_dollar_component, PATH_DOLLAR_COMPONENT, "Location16410";
    /// [`code::KEY_TOO_LONG`].
    key_too_long, KEY_TOO_LONG, "KeyTooLong";
    /// [`code::UPDATED_TOO_LARGE`].
    updated_too_large, UPDATED_TOO_LARGE, "Location17419";
    /// [`code::PROJECTION_COLLISION_WITHIN`].
    projection_collision_within, PROJECTION_COLLISION_WITHIN, "Location31249";
    /// [`code::PROJECTION_COLLISION`].
    projection_collision, PROJECTION_COLLISION, "Location31250";
    /// [`code::INCLUSION_IN_EXCLUSION`].
    inclusion_in_exclusion, INCLUSION_IN_EXCLUSION, "Location31253";
    /// [`code::EXCLUSION_IN_INCLUSION`].
    exclusion_in_inclusion, EXCLUSION_IN_INCLUSION, "Location31254";
    /// [`code::PROJECTION_EMPTY`].
    projection_empty, PROJECTION_EMPTY, "Location51270";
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

    #[test]
    fn unnamed_codes_are_named_by_their_number() {
        for (code, name) in NAMES {
            if let Some(number) = name.strip_prefix("Location") {
                assert_eq!(number, code.to_string());
            }
        }
        let mut codes: Vec<i32> = NAMES.iter().map(|(code, _)| *code).collect();
        codes.sort_unstable();
        codes.dedup();
        assert_eq!(codes.len(), NAMES.len(), "one constructor per code");
    }
}
