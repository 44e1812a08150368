//! All arguments of all commands, and of the documents within them, with their types. Others are rejected, so that
//! every argument has a rule.
//!
//! The arguments are those of MongoDB's manual. Which types a server accepts for them is recorded in
//! `cluster-tests/compare/cases/arguments.jsonl`.

use crate::kinds::Kind;
use crate::kinds::Kind::{
    Any, Array, Binary, Change, Collection, CountLimit, Flag, GivenFlag, GivenObject, Hint, Indexes, Long,
    LooseFlag, Number, Object, Text, TextOrNumber, Timestamp,
};

/// Names and types.
pub type Fields = &'static [(&'static str, Kind)];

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
    (crate::dumps::fence::OWNER, Any),
];

/// Commands that accept any further fields: names of parameters or sections, a filter, or what newer drivers add to
/// their handshake.
pub const OPEN: [&str; 5] = ["currentOp", "getParameter", "hello", "isMaster", "serverStatus"];

const HELLO: Fields = &[("topologyVersion", Object), ("maxAwaitTimeMS", Number)];

const USER: Fields = &[
    ("pwd", Text),
    ("roles", Array),
    ("customData", Object),
    ("mechanisms", Array),
    ("digestPassword", LooseFlag),
    ("authenticationRestrictions", Array),
];

const ROLE: Fields = &[("privileges", Array), ("roles", Array), ("authenticationRestrictions", Array)];

/// Each command by its name in metrics, with what its first field is and its own arguments.
pub const COMMANDS: &[(&str, Kind, Fields)] = &[
    (
        "_mergeAuthzCollections",
        Any,
        &[("tempUsersCollection", Text), ("tempRolesCollection", Text), ("db", Text), ("drop", LooseFlag)],
    ),
    ("abortTransaction", Any, &[("recoveryToken", Object)]),
    (
        "aggregate",
        // The name of a collection, or 1.
        Any,
        &[
            ("pipeline", Array),
            ("cursor", GivenObject),
            ("explain", GivenFlag),
            ("hint", Hint),
            ("let", Object),
            ("allowDiskUse", GivenFlag),
            ("collation", Object),
            ("bypassDocumentValidation", LooseFlag),
        ],
    ),
    ("applyOps", Array, &[("bypassDocumentValidation", LooseFlag), ("allowAtomic", LooseFlag)]),
    ("authenticate", Any, &[("mechanism", Text), ("user", Text)]),
    ("buildInfo", Any, &[]),
    (
        "bulkWrite",
        Any,
        &[
            ("ops", Array),
            ("nsInfo", Array),
            ("ordered", Flag),
            ("errorsOnly", Flag),
            ("let", Object),
            ("cursor", Object),
            ("bypassDocumentValidation", LooseFlag),
        ],
    ),
    (
        "collMod",
        Collection,
        &[
            ("validator", Object),
            ("validationLevel", Text),
            ("validationAction", Text),
            ("index", Object),
            ("dryRun", Flag),
            ("viewOn", Text),
            ("pipeline", Array),
            ("timeseries", Object),
            ("expireAfterSeconds", TextOrNumber),
            ("cappedSize", Number),
            ("cappedMax", Number),
            ("changeStreamPreAndPostImages", Object),
        ],
    ),
    ("collStats", Collection, &[("scale", Number)]),
    ("commitTransaction", Any, &[("recoveryToken", Object)]),
    ("compact", Collection, &[("force", LooseFlag), ("dryRun", LooseFlag), ("freeSpaceTargetMB", Number)]),
    ("connectionStatus", Any, &[("showPrivileges", LooseFlag)]),
    ("convertToCapped", Collection, &[("size", Any), ("max", Any)]),
    (
        "count",
        Collection,
        &[
            ("query", Object),
            ("limit", CountLimit),
            ("skip", Number),
            ("hint", Hint),
            ("let", Object),
            ("collation", Object),
            // Of old shells, and never looked at.
            ("fields", Any),
        ],
    ),
    (
        "create",
        Collection,
        &[
            ("validator", Object),
            ("validationLevel", Text),
            ("validationAction", Text),
            ("collation", Object),
            ("capped", LooseFlag),
            ("size", Number),
            ("max", Number),
            ("timeseries", Object),
            // An object, or true.
            ("clusteredIndex", Any),
            // A number, or the text `off`.
            ("expireAfterSeconds", TextOrNumber),
            ("viewOn", Text),
            ("pipeline", Array),
            ("encryptedFields", Object),
            ("changeStreamPreAndPostImages", Object),
            ("storageEngine", Object),
            ("indexOptionDefaults", Object),
            ("autoIndexId", LooseFlag),
            ("idIndex", Object),
            ("flags", Number),
        ],
    ),
    (
        "createIndexes",
        Collection,
        &[
            ("indexes", Array),
            ("v", Number),
            ("ignoreUnknownIndexOptions", LooseFlag),
            ("commitQuorum", TextOrNumber),
        ],
    ),
    ("createRole", Text, ROLE),
    ("createUser", Text, USER),
    ("currentOp", Any, &[("$all", LooseFlag), ("$ownOps", LooseFlag)]),
    ("dataSize", Text, &[("estimate", LooseFlag), ("keyPattern", Object), ("min", Object), ("max", Object)]),
    ("dbHash", Any, &[("collections", Array)]),
    ("dbStats", Any, &[("scale", Number), ("freeStorage", LooseFlag)]),
    (
        "delete",
        Collection,
        &[("deletes", Array), ("ordered", Flag), ("let", Object), ("bypassDocumentValidation", LooseFlag)],
    ),
    (
        "distinct",
        Collection,
        &[("key", Text), ("query", Object), ("hint", Hint), ("let", Object), ("collation", Object)],
    ),
    ("drop", Collection, &[]),
    ("dropAllRolesFromDatabase", Any, &[]),
    ("dropAllUsersFromDatabase", Any, &[]),
    ("dropDatabase", Number, &[]),
    ("dropIndexes", Collection, &[("index", Indexes)]),
    ("dropRole", Text, &[]),
    ("dropUser", Text, &[]),
    ("endSessions", Array, &[]),
    ("explain", Object, &[("verbosity", Text)]),
    ("filemd5", Any, &[("root", Any)]),
    (
        "find",
        Collection,
        &[
            ("filter", GivenObject),
            ("projection", GivenObject),
            ("sort", GivenObject),
            ("skip", Number),
            ("limit", Number),
            ("batchSize", Number),
            ("singleBatch", GivenFlag),
            ("noCursorTimeout", GivenFlag),
            ("hint", Hint),
            ("let", Object),
            ("allowDiskUse", GivenFlag),
            ("collation", GivenObject),
            ("tailable", GivenFlag),
            ("awaitData", GivenFlag),
            ("returnKey", GivenFlag),
            ("showRecordId", GivenFlag),
            ("min", GivenObject),
            ("max", GivenObject),
            ("allowPartialResults", GivenFlag),
            ("oplogReplay", Any),
        ],
    ),
    (
        "findAndModify",
        Collection,
        &[
            ("query", Object),
            ("sort", Object),
            ("fields", Object),
            ("update", Change),
            ("remove", LooseFlag),
            ("new", LooseFlag),
            ("upsert", LooseFlag),
            ("arrayFilters", Array),
            ("hint", Hint),
            ("let", Object),
            ("collation", Object),
            ("bypassDocumentValidation", LooseFlag),
        ],
    ),
    ("getClusterParameter", Any, &[]),
    ("getCmdLineOpts", Any, &[]),
    ("getLog", Text, &[]),
    ("getMore", Long, &[("collection", Text), ("batchSize", Number)]),
    ("getParameter", Any, &[]),
    ("grantPrivilegesToRole", Text, &[("privileges", Array)]),
    ("grantRolesToRole", Text, &[("roles", Array)]),
    ("grantRolesToUser", Text, &[("roles", Array)]),
    ("hello", Any, HELLO),
    ("hostInfo", Any, &[]),
    (
        "insert",
        Collection,
        &[("documents", Array), ("ordered", Flag), ("bypassDocumentValidation", LooseFlag)],
    ),
    ("isMaster", Any, HELLO),
    ("killAllSessions", Array, &[]),
    ("killCursors", Collection, &[("cursors", Array)]),
    ("killOp", Any, &[("op", Number)]),
    ("killSessions", Array, &[]),
    (
        "listCollections",
        Any,
        &[("filter", Object), ("nameOnly", Flag), ("authorizedCollections", Flag), ("cursor", Object)],
    ),
    ("listCommands", Any, &[]),
    ("listDatabases", Any, &[("filter", Object), ("nameOnly", LooseFlag), ("authorizedDatabases", Flag)]),
    (
        "listIndexes",
        Collection,
        &[("cursor", Object), ("includeIndexBuildInfo", LooseFlag), ("includeBuildUUIDs", LooseFlag)],
    ),
    ("logout", Any, &[]),
    ("ping", Any, &[]),
    ("profile", Number, &[("slowms", Number), ("sampleRate", Number), ("filter", Any)]),
    ("refreshSessions", Array, &[]),
    ("renameCollection", Text, &[("to", Text), ("dropTarget", Flag)]),
    ("replSetGetConfig", Any, &[]),
    ("replSetGetStatus", Any, &[("initialSync", LooseFlag)]),
    ("revokePrivilegesFromRole", Text, &[("privileges", Array)]),
    ("revokeRolesFromRole", Text, &[("roles", Array)]),
    ("revokeRolesFromUser", Text, &[("roles", Array)]),
    (
        "rolesInfo",
        Any,
        &[
            ("showPrivileges", LooseFlag),
            ("showBuiltinRoles", LooseFlag),
            ("showAuthenticationRestrictions", LooseFlag),
        ],
    ),
    ("saslContinue", Any, &[("conversationId", Number), ("payload", Binary), ("mechanism", Text)]),
    (
        "saslStart",
        Any,
        &[("mechanism", Text), ("payload", Binary), ("autoAuthorize", LooseFlag), ("options", Object)],
    ),
    ("serverStatus", Any, &[]),
    ("setClusterParameter", GivenObject, &[]),
    ("startSession", Any, &[]),
    ("top", Any, &[]),
    (
        "update",
        Collection,
        &[("updates", Array), ("ordered", Flag), ("let", Object), ("bypassDocumentValidation", LooseFlag)],
    ),
    ("updateRole", Text, ROLE),
    ("updateUser", Text, USER),
    (
        "usersInfo",
        Any,
        &[
            ("showCredentials", LooseFlag),
            ("showCustomData", LooseFlag),
            ("showPrivileges", LooseFlag),
            ("showAuthenticationRestrictions", LooseFlag),
            ("filter", Object),
        ],
    ),
    (
        "validate",
        Collection,
        &[
            ("repair", LooseFlag),
            ("full", LooseFlag),
            ("metadata", LooseFlag),
            ("background", LooseFlag),
            ("checkBSONConformance", LooseFlag),
            ("enforceFastCount", LooseFlag),
            ("scandata", LooseFlag),
        ],
    ),
    ("whatsmyuri", Any, &[]),
];

/// The names of all commands. A label of a metric is one of these, never what a client sent.
pub const NAMES: [&str; COMMANDS.len()] = {
    let mut names = [""; COMMANDS.len()];
    let mut index = 0;
    while index < names.len() {
        names[index] = COMMANDS[index].0;
        index += 1;
    }
    names
};

/// Whether a command writes, by any of its names. `aggregate` doesn't count, although its last stage can.
pub fn is_write(name: &str) -> bool {
    matches!(
        canonical(name),
        "abortTransaction"
            | "applyOps"
            | "bulkWrite"
            | "collMod"
            | "commitTransaction"
            | "convertToCapped"
            | "create"
            | "createIndexes"
            | "delete"
            | "drop"
            | "dropDatabase"
            | "dropIndexes"
            | "findAndModify"
            | "insert"
            | "renameCollection"
            | "setClusterParameter"
            | "update"
    ) || changes_users(name)
}

/// Whether a command changes users or roles.
pub fn changes_users(name: &str) -> bool {
    matches!(
        name,
        "_mergeAuthzCollections"
            | "createRole"
            | "createUser"
            | "dropAllRolesFromDatabase"
            | "dropAllUsersFromDatabase"
            | "dropRole"
            | "dropUser"
            | "grantPrivilegesToRole"
            | "grantRolesToRole"
            | "grantRolesToUser"
            | "revokePrivilegesFromRole"
            | "revokeRolesFromRole"
            | "revokeRolesFromUser"
            | "updateRole"
            | "updateUser"
    )
}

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

/// The entry of [`COMMANDS`] for any name of a command.
pub fn of_command(name: &str) -> Option<(&'static str, Kind, Fields)> {
    let name = canonical(name);
    COMMANDS.iter().find(|(known, ..)| *known == name).copied()
}

fn canonical(name: &str) -> &str {
    match name {
        "buildinfo" => "buildInfo",
        "collstats" => "collStats",
        "datasize" => "dataSize",
        "dbhash" => "dbHash",
        "dbstats" => "dbStats",
        "deleteIndexes" => "dropIndexes",
        "findandmodify" => "findAndModify",
        "ismaster" => "isMaster",
        other => other,
    }
}

/// What a document within a command takes; `None` for one without a list.
pub fn of_part(name: &str) -> Option<Fields> {
    PARTS.iter().find(|(known, _)| *known == name).map(|(_, fields)| *fields)
}

#[cfg(test)]
mod tests;
