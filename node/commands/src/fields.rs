//! The arguments that all commands take, and those of the documents within commands, with their types.

use crate::kinds::Kind;
use crate::kinds::Kind::{
    Any, Array, Binary, Change, Flag, GivenFlag, Hint, Long, LooseFlag, Number, Object, Text, Timestamp,
};

/// Names and types.
pub type Fields = &'static [(&'static str, Kind)];

/// The argument by which `coffer migrate` has its commands refused once it has been replaced.
pub const MIGRATION_OWNER: &str = "migrationOwner";

/// What every command takes.
pub const SHARED: Fields = &[
    ("$db", Text),
    ("lsid", Object),
    ("txnNumber", Long),
    ("startTransaction", Flag),
    ("autocommit", Flag),
    ("maxTimeMS", Number),
    ("maxTimeMSOpOnly", Number),
    ("readConcern", Object),
    ("writeConcern", Object),
    ("comment", Any),
    ("apiVersion", Text),
    ("apiStrict", Flag),
    ("apiDeprecationErrors", Flag),
    ("clientOperationKey", Binary),
    ("$readPreference", Object),
    ("$clusterTime", Object),
    ("$configTime", Timestamp),
    ("$topologyTime", Timestamp),
    ("$audit", Object),
    ("$client", Object),
    ("bypassEmptyTsReplacement", Flag),
    (MIGRATION_OWNER, Any),
];

const SESSION_LIST: Fields = &[("allUsers", Flag), ("users", Any)];

/// The documents within commands, by what messages call them.
pub const PARTS: &[(&str, Fields)] = &[
    (
        "$changeStream",
        &[
            ("resumeAfter", Object),
            ("startAfter", Object),
            ("startAtOperationTime", Timestamp),
            ("fullDocument", Text),
            ("fullDocumentBeforeChange", Text),
            ("allChangesForCluster", GivenFlag),
            ("showExpandedEvents", GivenFlag),
            ("showSystemEvents", GivenFlag),
            ("showMigrationEvents", GivenFlag),
            ("allowToRunOnConfigDB", GivenFlag),
            ("allowToRunOnSystemNS", GivenFlag),
            ("ignoreRemovedShards", GivenFlag),
            ("version", Text),
        ],
    ),
    (
        "$currentOp",
        &[
            ("allUsers", GivenFlag),
            ("idleConnections", GivenFlag),
            ("idleCursors", GivenFlag),
            ("idleSessions", GivenFlag),
            ("localOps", GivenFlag),
            ("truncateOps", GivenFlag),
            ("backtrace", GivenFlag),
            ("targetAllNodes", GivenFlag),
        ],
    ),
    ("$listLocalSessions", SESSION_LIST),
    ("$listSessions", SESSION_LIST),
    ("apiParameters", &[("version", Text), ("strict", GivenFlag), ("deprecationErrors", GivenFlag)]),
    ("create.clusteredIndex", &[("key", Object), ("unique", LooseFlag), ("name", Text), ("v", Number)]),
    ("getParameter", &[("allParameters", LooseFlag), ("showDetails", LooseFlag), ("setAt", Text)]),
    ("changeStreamPreAndPostImages", &[("enabled", Flag)]),
    ("changeStreamRetention", &[("seconds", Number), ("bytes", Number)]),
    (
        "update.updates",
        &[
            ("q", Object),
            ("u", Change),
            ("c", Object),
            ("multi", Flag),
            ("upsert", Flag),
            ("arrayFilters", Array),
            ("hint", Hint),
            ("sort", Object),
            ("collation", Object),
            ("upsertSupplied", GivenFlag),
            ("sampleId", Binary),
        ],
    ),
    (
        "delete.deletes",
        &[("q", Object), ("limit", Number), ("hint", Hint), ("collation", Object), ("sampleId", Binary)],
    ),
    (
        "bulkWrite.ops",
        &[
            ("insert", Number),
            ("update", Number),
            ("delete", Number),
            ("document", Object),
            ("filter", Object),
            ("updateMods", Change),
            ("constants", Object),
            ("multi", Flag),
            ("upsert", Flag),
            ("arrayFilters", Array),
            ("hint", Hint),
            ("sort", Object),
            ("collation", Object),
        ],
    ),
    ("bulkWrite.nsInfo", &[("ns", Text)]),
    (
        "collMod.index",
        &[
            ("name", Text),
            ("keyPattern", Object),
            ("expireAfterSeconds", Number),
            ("hidden", LooseFlag),
            ("unique", LooseFlag),
            ("prepareUnique", LooseFlag),
            ("forceNonUnique", LooseFlag),
        ],
    ),
    ("cursor", &[("batchSize", Number)]),
    ("lsid", &[("id", Binary), ("uid", Binary), ("txnNumber", Long), ("txnUUID", Binary)]),
    (
        "readConcern",
        &[
            ("level", Text),
            ("afterClusterTime", Timestamp),
            ("atClusterTime", Timestamp),
            ("provenance", Text),
        ],
    ),
    (
        "writeConcern",
        // `w` is a number, a name or tags, which have their own error codes.
        &[
            ("w", Any),
            ("j", LooseFlag),
            ("fsync", LooseFlag),
            ("wtimeout", Number),
            ("provenance", Text),
            // Of old servers, and never looked at.
            ("wElectionId", Any),
            ("wOpTime", Any),
            ("getLastError", Any),
        ],
    ),
];

/// What a document within a command takes; `None` for one without a list.
pub fn of_part(name: &str) -> Option<Fields> {
    PARTS.iter().find(|(known, _)| *known == name).map(|(_, fields)| *fields)
}
