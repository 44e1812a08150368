//! The limits of documents and batches, with their sources.

/// Largest document, in bytes of BSON: 16 MiB, MongoDB's "BSON Document Size" limit.
pub const MAX_DOCUMENT_BYTES: usize = 16 * 1024 * 1024;

/// Maximum nesting of documents and arrays in requests and results, the document itself being the first level, as in MongoDB.
/// It limits every recursion in this crate.
pub const MAX_NESTING: usize = 200;

/// The same for stored documents. MongoDB's manual says 100, but its servers take this many.
pub const MAX_STORED_NESTING: usize = 180;

/// Largest change event in bytes of BSON: it can hold two documents and the description of an update.
pub const MAX_EVENT_BYTES: usize = 4 * MAX_DOCUMENT_BYTES;

/// Maximum nesting of a change event, which holds documents and index specifications a few levels down.
pub const MAX_EVENT_NESTING: usize = MAX_NESTING + 8;

/// Longest encoded key in bytes. MongoDB has had no limit of its own since 4.2; here a key is copied into index blocks
/// and file boundaries, so keys as large as documents are rejected.
pub const MAX_KEY_BYTES: usize = 1024 * 1024;

/// Total size in bytes of the error messages and keys returned for a batch of writes; errors beyond it only have a
/// code. MongoDB's limit.
pub const MAX_WRITE_ERROR_BYTES: usize = 1024 * 1024;

/// Longest name of a database in bytes: MongoDB's "Length of Database Names".
pub const MAX_DATABASE_NAME_BYTES: usize = 63;

/// Longest `database.collection` in bytes: MongoDB's "Namespace Length".
pub const MAX_NAMESPACE_BYTES: usize = 255;

/// How far past the end of an array an update may set an index. MongoDB refuses one more.
pub const MAX_ARRAY_PADDING: usize = 1_500_000;

/// Most fields in a sort: MongoDB's limit on fields of a compound index, which its sort shares.
pub const MAX_SORT_FIELDS: usize = 32;

/// Most indexes of a collection, including that of `_id`: MongoDB's "Number of Indexes per Collection".
pub const MAX_INDEXES: usize = 64;

/// Most fields of an index: MongoDB's "Number of Indexed Fields in a Compound Index".
pub const MAX_INDEX_FIELDS: usize = 32;

/// Largest index specification in bytes of BSON. Every member keeps all of them in memory.
pub const MAX_INDEX_SPEC_BYTES: usize = 64 * 1024;

/// Most conditions of the filter of a partial index: every query is compared with all of them.
pub const MAX_PARTIAL_CONDITIONS: usize = 100;

/// Most keys of one document in one index: MongoDB's `indexMaxNumGeneratedKeysPerDocument`.
pub const MAX_INDEX_KEYS: usize = 100_000;

/// Steps through the arrays of a document to create its keys for one index. Fields that name different elements of
/// nested arrays have as many combinations as the product of the arrays' lengths; usual indexes need far fewer steps.
pub(crate) const MAX_INDEX_STEPS: usize = 8 << 20;

/// Total size in bytes of one document's entries in an index: keys, `_id`s and stored values, which are written in one
/// batch.
pub const MAX_INDEX_BYTES: usize = 64 * 1024 * 1024;

/// Names in a filter's path that can be array indexes. Each can be an index or a field name, so the number of paths
/// through a document can double with each; this many take negligible time.
pub const MAX_PATH_INDEXES: usize = 10;

/// Longest dotted path in bytes. A condition within an `$elemMatch` includes the enclosing path, so the sizes of long
/// paths would multiply.
pub const MAX_PATH_BYTES: usize = 16 * 1024;

/// Conditions in a filter; an `$in` counts as one. Every scanned document is tested against all of them.
pub const MAX_FILTER_CONDITIONS: usize = 1000;

/// Bytes that one stage of a pipeline, a projection or an update can add to a document. More than a document's limit,
/// since a later stage can remove most of it; without a limit, each stage could double the size.
pub const MAX_COMPUTED_BYTES: usize = 2 * MAX_DOCUMENT_BYTES;

/// Most stages of a pipeline: MongoDB's `internalPipelineLengthLimit`.
pub const MAX_PIPELINE_STAGES: usize = 1000;

/// Deepest nesting of pipelines in `$lookup`, `$unionWith` and `$facet`: MongoDB's `internalMaxSubPipelineViewDepth`.
pub const MAX_PIPELINE_DEPTH: usize = 20;

/// Memory limit for the stages of a pipeline before they write to temporary records: MongoDB's 100 MiB for a stage.
pub const DEFAULT_PIPELINE_MEMORY_BYTES: usize = 100 << 20;

/// Memory limit of one `$push`, `$addToSet` or multi-value accumulator per group: MongoDB's
/// `internalQueryMaxPushBytes`.
pub const MAX_ACCUMULATED_BYTES: usize = 100 << 20;

/// Most documents that one `$densify` adds: MongoDB's `internalQueryMaxAllowedDensifyDocs`.
pub const MAX_DENSIFIED_DOCUMENTS: usize = 500_000;

/// Regular expressions per filter. Each can take `MAX_COMPILED_PATTERN_BYTES` of memory.
pub const MAX_FILTER_PATTERNS: usize = 200;

/// Approximate size limit in bytes for the explanation of a failed validation. A large document can violate a schema in
/// many places.
pub const MAX_EXPLANATION_BYTES: usize = 64 * 1024;

/// Longest regular expression in bytes. MongoDB refuses one more.
pub const MAX_PATTERN_BYTES: usize = 32_764;

/// Memory limit of one compiled regular expression, in bytes. Counted repetitions multiply, and a filter can have many.
pub const MAX_COMPILED_PATTERN_BYTES: usize = 2 * 1024 * 1024;

/// Estimated states of a regular expression: compiling them takes up to a tenth of a second. The limit on its length
/// doesn't suffice: it applies to each part of an expression with lookarounds separately, and ignores the cost of case
/// folding.
pub const MAX_PATTERN_STATES: usize = 100_000;

/// Steps of one regular expression on one text: seconds at worst, usually far less.
pub const MAX_PATTERN_STEPS: usize = 20_000_000;

/// Backtracking steps of a regular expression.
pub const MAX_BACKTRACKS: usize = 1_000_000;

/// Longest text for backtracking, in bytes: a single step can read all of it.
pub const MAX_BACKTRACKED_BYTES: usize = 64 * 1024;

/// Steps of one update in one document: names of its paths, counted for each array element that they reach, and
/// conditions of the filters on elements. At most a second.
pub const MAX_UPDATE_STEPS: usize = 10_000_000;

/// Memory in bytes for the values of one expression evaluation. MongoDB limits `$range` and others to 100 MB of smaller
/// values.
pub const MAX_EXPRESSION_BYTES: usize = 256 * 1024 * 1024;

/// Steps of one expression evaluation: applied operators and visited values. This takes seconds, during which all
/// members are blocked if a write contains the expression.
pub const MAX_EXPRESSION_STEPS: usize = 50_000_000;

/// Longest `chars` of `$trim` and its variants in bytes; MongoDB's limit.
pub const MAX_TRIMMED_CHARACTERS_BYTES: usize = 4096;

/// The different terms and the phrases of a `$text`. Each term is a scan.
pub(crate) const MAX_TEXT_TERMS: usize = 1000;

/// Its `$search`.
pub(crate) const MAX_TEXT_QUERY_BYTES: usize = 64 << 10;

/// The vertices of a geometry: about half of what a document can hold.
pub(crate) const MAX_GEO_VERTICES: usize = 250_000;

/// The rings of a polygon, each of which is compared with each other.
pub(crate) const MAX_GEO_RINGS: usize = 5000;

/// The entries in S2's indexes of a geometry's edges, of four bytes each. Borders and coasts take a few for each vertex.
pub(crate) const MAX_GEO_INDEX_ENTRIES: usize = 16_000_000;

/// Views that read each other, as in MongoDB.
pub(crate) const MAX_VIEW_DEPTH: usize = 20;

/// The limits on what stages and expressions compute.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) nesting: usize,
    pub(crate) computed_bytes: usize,
}

impl Limits {
    /// Wider than those of the documents in an event: otherwise one at a limit would end every stream with a stage that reads it.
    pub(crate) const EVENT: Self = Self { nesting: MAX_EVENT_NESTING, computed_bytes: MAX_EVENT_BYTES };
}

impl Default for Limits {
    fn default() -> Self {
        Self { nesting: MAX_NESTING, computed_bytes: MAX_COMPUTED_BYTES }
    }
}
