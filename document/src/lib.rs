//! Coffer's document semantics, which are MongoDB's: comparing and ordering values, matching filters, applying updates,
//! projections and sorts.
//!
//! Invariants:
//! - Pure code: no I/O, no clock, no randomness, no unordered maps. Every member evaluates the same commands and must
//!   produce the same bytes.
//! - Client input can't cause a panic or unbounded recursion: documents are nested at most [`MAX_NESTING`] deep, and
//!   the parsers of filters, updates, projections and sorts reject deeper ones.
//! - Content doesn't leak: `Debug` of errors, filters and other types shows no names and no values.
//!
//! | module | content |
//! | --- | --- |
//! | [`compare()`] | the order of all values |
//! | [`encode_key`] | the same order in bytes |
//! | [`decode_document`], [`validate_document`] | from untrusted bytes to a document |
//! | [`validate_namespace`] | names of databases and collections |
//! | [`Expression`] | aggregation expressions |
//! | [`Filter`] | query filters, and the range of `_id` to search |
//! | [`Pipeline`] | aggregation stages, and their interface to a store ([`Host`]) |
//! | [`EventPipeline`] | the stages after `$changeStream` |
//! | [`ElementFilter`] | the array elements that an update applies to |
//! | [`Rules`] | how log entries of older versions are evaluated |
//! | [`Collation`] | language-specific comparison of strings |
//! | [`IndexSpec`] | index specifications, and the keys of a document |
//! | [`plan()`] | which index and which of its keys to scan for a filter |
//! | [`Metadata`] | scores of `$text`, and distances of `$near` |
//! | [`Views`] | views as pipelines |
//! | [`Update`] | replacement, operators, pipelines, upsert |
//! | [`Pattern`] | regular expressions |
//! | [`Projection`], [`Sort`] | returned fields and their order |
//! | [`DistinctValues`] | the distinct values of a field |
//! | [`ProjectStage`], [`AddFields`], [`ReplaceRoot`] | the stages of a pipeline that change one document |
//! | [`steps_taken`] | the work done by all of them |
//! | [`DocumentError`] | MongoDB's error codes |

#![forbid(unsafe_code)]

mod accumulator;
mod buckets;
mod calendar;
mod clause;
mod collation;
mod compare;
mod db_pointer;
mod decode;
mod distinct;
mod encode;
mod error;
mod expression;
mod filter;
mod geo;
mod index;
mod insert;
mod key_encoding;
mod legacy;
mod limits;
mod memory;
mod metadata;
mod names;
mod number;
mod oplog_diff;
mod path;
mod pattern;
mod pipeline;
mod plan;
mod projection;
mod raw;
mod record_key;
mod sort;
#[cfg(test)]
mod testing;
mod text;
mod thresholds;
mod truth;
mod update;
mod work;

pub use buckets::{BucketLayout, BucketPacker, sorted_meta};
pub use clause::KeyRange;
pub use coffer_codes::ErrorCode;
pub use collation::Collation;
pub use compare::{compare, element_type_name};
pub use decode::{
    FieldReader, decode_argument, decode_document, decode_fields, decode_stored, is_surely_storable,
    validate_document,
};
pub use distinct::DistinctValues;
pub use error::DocumentError;
pub use expression::{Expression, Variables};
pub use filter::{ElementFilter, Filter, IdRange, ScanFilter};
pub use geo::Place;
pub use index::{INDEX_KEY_VERSION, IndexEntries, IndexSpec, write_id_key};
pub use insert::prepare_insert;
pub use key_encoding::{decode_key, encode_key};
pub use legacy::Rules;
pub use limits::{
    DEFAULT_PIPELINE_MEMORY_BYTES, MAX_ACCUMULATED_BYTES, MAX_ARRAY_PADDING, MAX_BACKTRACKED_BYTES,
    MAX_BACKTRACKS, MAX_COMPUTED_BYTES, MAX_DATABASE_NAME_BYTES, MAX_DENSIFIED_DOCUMENTS, MAX_DOCUMENT_BYTES,
    MAX_EVENT_BYTES, MAX_EVENT_NESTING, MAX_EXPLANATION_BYTES, MAX_EXPRESSION_BYTES, MAX_EXPRESSION_STEPS,
    MAX_FILTER_CONDITIONS, MAX_FILTER_PATTERNS, MAX_INDEX_BYTES, MAX_INDEX_FIELDS, MAX_INDEX_KEYS,
    MAX_INDEX_SPEC_BYTES, MAX_INDEXES, MAX_KEY_BYTES, MAX_NAMESPACE_BYTES, MAX_NESTING,
    MAX_PARTIAL_CONDITIONS, MAX_PATH_INDEXES, MAX_PATTERN_BYTES, MAX_PATTERN_STEPS, MAX_PIPELINE_DEPTH,
    MAX_PIPELINE_STAGES, MAX_SORT_FIELDS, MAX_STORED_NESTING, MAX_UPDATE_STEPS, MAX_WRITE_ERROR_BYTES,
};
pub use metadata::Metadata;
pub use names::{RESERVED_DATABASES, validate_collection_name, validate_database_name, validate_namespace};
pub use number::int_or_long;
pub use oplog_diff::apply_oplog_diff;
pub use pattern::{Found, Pattern, count_patterns_anew};
pub use pipeline::{
    EventPipeline, Execution, ExecutionOptions, Host, JoinIndex, Leading, Lent, MergeStage, Output, Pipeline,
    Preparation, Random, ScanRows, SearchStage, Take, TakeRow, Target, Temporary, View, Views, WhenMatched,
    WhenNotMatched,
};
pub use plan::{
    CountKeys, Direction, GroupEnds, Hint, IndexCandidate, IndexRange, Lead, Match, Matches, MetDocuments,
    Nearest, Plan, PlanRequest, ReadCollection, Scan, Source, Stored, Stream, Winner, best_by_trial, plan,
    plans,
};
pub use projection::{AddFields, ProjectStage, Projection, ReplaceRoot};
pub use raw::{FieldSet, RowBytes, date_field, encoded_field, is_field_surely_sorted};
pub use record_key::{sequence_key, sequence_of, split_record_key};
pub use sort::{Sort, SortKey};
pub use update::{Excerpt, Update, UpdateSpec, Updated};
pub use work::steps_taken;
