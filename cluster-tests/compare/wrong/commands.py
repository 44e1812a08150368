"""Valid commands with all their arguments, which `variants` makes wrong."""

from uuid import UUID

from bson import Binary, Int64

from case import Document
from wrong.language import DATE, POINT

DOCUMENT = {"_id": 1, "n": 1, "text": "ab", "list": [1, 2], "part": {"a": 1}, "at": DATE, "place": POINT}
KEYS = {"n": 1, "text": "text", "place": "2dsphere"}
PLAIN: list[Document] = [{"insert": "c", "documents": [DOCUMENT]}]
INDEXED: list[Document] = [
    {"createIndexes": "c", "indexes": [{"key": {name: key}, "name": name} for name, key in KEYS.items()]},
    *PLAIN,
]

ADMIN = {"$db": "admin"}
SESSIONS = [{"id": Binary.from_uuid(UUID(int=1, version=4))}]
QUERY: Document = {"hint": "_id_", "collation": {"locale": "simple"}}
WRITE: Document = {"ordered": True, "bypassDocumentValidation": True}
CHANGE: Document = {"upsert": False, "arrayFilters": [], "sort": {"n": 1}, **QUERY}
VALIDATION: Document = {"validator": {}, "validationLevel": "off", "validationAction": "warn"}
IMAGES = {"changeStreamPreAndPostImages": {"enabled": False}}
CURSOR = {"cursor": {"batchSize": 9}}


def off(names: str) -> Document:
    return dict.fromkeys(names.split(), False)


COLLATION = {
    "locale": "en",
    "strength": 3,
    "caseFirst": "off",
    "alternate": "shifted",
    "maxVariable": "space",
}
COLLATION |= off("caseLevel numericOrdering normalization backwards")

READS: list[Document] = [
    {"find": "c", "filter": {}, "projection": {"n": 1}, "sort": {"n": 1}, "let": {"own": 1}, **QUERY}
    | {"skip": 0, "limit": 1, "batchSize": 1, "min": {}, "max": {}}
    | off("singleBatch noCursorTimeout allowDiskUse tailable awaitData returnKey showRecordId")
    | off("allowPartialResults oplogReplay"),
    {"find": "c", "collation": COLLATION, "comment": "a", "readConcern": {"level": "local"}}
    | {"apiVersion": "1", **off("apiStrict apiDeprecationErrors")},
    {"aggregate": "c", "pipeline": [{"$limit": 1}], "let": {}, **CURSOR, **QUERY}
    | off("explain allowDiskUse bypassDocumentValidation"),
    {"count": "c", "query": {}, "limit": 1, "skip": 0, **QUERY},
    {"distinct": "c", "key": "n", "query": {}, **QUERY},
    {"explain": {"find": "c"}, "verbosity": "queryPlanner"},
    {"getMore": Int64(7), "collection": "c", "batchSize": 1},
    {"killCursors": "c", "cursors": [Int64(7)]},
    {"listCollections": 1, "filter": {}, **off("nameOnly authorizedCollections"), **CURSOR},
    {"listDatabases": 1, "filter": {}, **off("nameOnly authorizedDatabases"), **ADMIN},
    {"listIndexes": "c", **CURSOR, **off("includeBuildUUIDs includeIndexBuildInfo")},
    {"collStats": "c", "scale": 1},
    {"dbStats": 1, "scale": 1, "freeStorage": False},
    {"dataSize": "compare.c", "estimate": False},
    {"dbHash": 1, "collections": ["c"]},
    {"validate": "c", **off("full repair metadata background checkBSONConformance")},
    {"validateDBMetadata": 1, "db": "compare", "collection": "c"}
    | {"apiParameters": {"version": "1", **off("strict deprecationErrors")}},
    {"compact": "c", "force": True, "dryRun": True, "freeSpaceTargetMB": 1},
    {"planCacheClear": "c", "query": {}, "sort": {}, "projection": {}},
    *({name: "c"} for name in ("planCacheListFilters", "planCacheClearFilters")),
    {"ping": 1, "maxTimeMS": 0},
    *({name: 1} for name in ("buildInfo", "hello", "isMaster", "listCommands", "whatsmyuri", "startSession")),
    *({name: 1, **ADMIN} for name in ("hostInfo", "getCmdLineOpts", "top", "connPoolStats")),
    *({name: 1, **ADMIN} for name in ("replSetGetStatus", "replSetGetConfig", "fsync")),
    *({name: SESSIONS} for name in ("endSessions", "refreshSessions")),
    {"serverStatus": 1, "metrics": 0},
    {"connectionStatus": 1, "showPrivileges": False},
    {"currentOp": 1, **off("$all $ownOps"), **ADMIN},
    {"killOp": 1, "op": 2_000_000_000, **ADMIN},
    {"getLog": "startupWarnings", **ADMIN},
    {"getParameter": off("showDetails allParameters"), "logLevel": 1, **ADMIN},
    {"getClusterParameter": ["changeStreamOptions"], **ADMIN},
    {"getDefaultRWConcern": 1, "inMemory": False, **ADMIN},
    {"usersInfo": {"user": "ada", "db": "compare"}, "filter": {}}
    | off("showCredentials showCustomData showPrivileges showAuthenticationRestrictions"),
    {"rolesInfo": {"role": "read", "db": "compare"}}
    | off("showPrivileges showBuiltinRoles showAuthenticationRestrictions"),
]

WRITES: list[Document] = [
    {"insert": "c", "documents": [{"_id": 2}], **WRITE, "writeConcern": {"w": 1, "j": False, "wtimeout": 0}},
    {"update": "c", "updates": [{"q": {}, "u": {}, "multi": False, **CHANGE}], "let": {}, **WRITE},
    {"delete": "c", "deletes": [{"q": {}, "limit": 1, **QUERY}], "let": {}, "ordered": True},
    {"findAndModify": "c", "query": {}, "update": {}, "fields": {}, "let": {}, **CHANGE}
    | off("remove new bypassDocumentValidation"),
    {"bulkWrite": 1, "nsInfo": [{"ns": "compare.c"}], "errorsOnly": True, "let": {}, **WRITE, **ADMIN}
    | {
        "ops": [
            {"insert": 0, "document": {}},
            {"update": 0, "filter": {}, "updateMods": {}, "multi": False, **CHANGE},
            {"delete": 0, "filter": {}, "multi": False, **QUERY},
        ]
    },
]

NEW_COLLECTIONS: list[Document] = [
    {"create": "d", "capped": True, "size": 4096, "max": 9, "collation": {"locale": "en"}},
    {"create": "d", **VALIDATION, **IMAGES, "storageEngine": {}, "indexOptionDefaults": {}},
    {"create": "d", "viewOn": "c", "pipeline": [{"$limit": 1}]},
    {"create": "d", "timeseries": {"timeField": "at", "metaField": "of", "granularity": "hours"}},
    {"create": "d", "timeseries": {"timeField": "at", "bucketMaxSpanSeconds": 1, "bucketRoundingSeconds": 1}},
    {"create": "d", "clusteredIndex": {"key": {"_id": 1}, "unique": True, "name": "a", "v": 2}}
    | {"expireAfterSeconds": 9},
]

INDEXES: list[Document] = [
    {"key": {"m": 1}, "name": "m", "v": 2, "expireAfterSeconds": 9, "partialFilterExpression": {"m": 1}}
    | {"collation": {"locale": "en"}, **off("unique sparse hidden background")},
    {"key": {"m": "text"}, "name": "m", "weights": {"m": 2}, "textIndexVersion": 3}
    | {"default_language": "en", "language_override": "tongue"},
    {"key": {"m": "2d"}, "name": "m", "bits": 26, "min": -9, "max": 9},
    {"key": {"m": "2dsphere"}, "name": "m", "2dsphereIndexVersion": 3},
    {"key": {"$**": 1}, "name": "m", "wildcardProjection": {"m": 1}},
]

# Of a collection with the index `n`.
CHANGES: list[Document] = [
    {"createIndexes": "c", "indexes": [{"key": {"n": 1}, "name": "n"}], "commitQuorum": 1},
    {"collMod": "c", **VALIDATION, **IMAGES},
    {"collMod": "c", "index": {"name": "n", "expireAfterSeconds": 9, "hidden": False}},
    {"convertToCapped": "c", "size": 4096},
    {"cloneCollectionAsCapped": "c", "toCollection": "d", "size": 4096},
    {"renameCollection": "compare.c", "to": "compare.d", **off("dropTarget stayTemp"), **ADMIN},
    {"dropIndexes": "c", "index": ["n"]},
    {"drop": "c"},
    {"dropDatabase": 1},
]

ROLES = [{"role": "read", "db": "compare"}]
PRIVILEGES = [{"resource": {"db": "compare", "collection": "c"}, "actions": ["find"]}]
ACCOUNTS: list[Document] = [
    {"dropAllUsersFromDatabase": 1},
    {"dropAllRolesFromDatabase": 1},
    {"createRole": "clerk", "privileges": [], "roles": []},
]
ACCOUNT_CHANGES: list[Document] = [
    {"createUser": "ada", "pwd": "a long enough secret", "roles": ROLES, "customData": {}}
    | {"mechanisms": ["SCRAM-SHA-256"], "digestPassword": True},
    {"createRole": "other", "privileges": PRIVILEGES, "roles": []}
    | {"authenticationRestrictions": [{"clientSource": ["127.0.0.1"]}]},
    {"updateRole": "clerk", "privileges": [], "roles": []},
    *({name: "clerk", "roles": ["read"]} for name in ("grantRolesToRole", "revokeRolesFromRole")),
    *({name: "ada", "roles": ["read"]} for name in ("grantRolesToUser", "revokeRolesFromUser", "updateUser")),
    *({name: "clerk", "privileges": []} for name in ("grantPrivilegesToRole", "revokePrivilegesFromRole")),
    {"dropRole": "clerk"},
    {"dropUser": "ada"},
]
