"""The commands that `rights.py` sends as each user: all, also with arguments that call for other rights."""

from dataclasses import dataclass
from uuid import UUID

from bson import Binary, Int64

from case import Document

# Roles of one database are granted here.
SHOP = "shop"


@dataclass(frozen=True)
class Attempt:
    command: Document
    # Tells it from others of its command.
    variant: str = ""
    database: str = SHOP
    # Commands of a root, to `shop`, that undo it. They may fail.
    undo: tuple[Document, ...] = ()
    # Whether a root gets an error too, but only after its rights were checked.
    fails: bool = False

    @property
    def name(self) -> str:
        return next(iter(self.command))

    @property
    def label(self) -> str:
        return f"{self.name} {self.variant}".strip()


FIND_ROWS: Document = {"resource": {"db": SHOP, "collection": "rows"}, "actions": ["find"]}
ANYWHERE: list[Document] = [{"clientSource": ["0.0.0.0/0"]}]
SESSION: Document = {"id": Binary.from_uuid(UUID(int=1))}
ROWS: Document = {"insert": "rows", "documents": [{"_id": 1, "a": 1}]}
INDEX: Document = {"createIndexes": "rows", "indexes": [{"key": {"a": 1}, "name": "a_1"}]}
VIEW: Document = {"create": "view", "viewOn": "rows", "pipeline": [{"$project": {"a": 0}}]}
SPARE: Document = {"create": "spare"}
USER: Document = {"createUser": "ada", "pwd": "secret", "roles": [], "mechanisms": ["SCRAM-SHA-256"]}
ROLE: Document = {"createRole": "clerk", "privileges": [], "roles": []}
SETUP = (ROWS, INDEX, VIEW, SPARE, USER, ROLE)

WORDS: Document = {"name": "words", "definition": {"mappings": {"dynamic": True}}}

UPDATE: Document = {"update": "rows", "updates": [{"q": {"_id": 1}, "u": {"$set": {"a": 1}}}]}
DELETE: Document = {"delete": "rows", "deletes": [{"q": {"_id": 0}, "limit": 1}]}
MODIFY: Document = {"findAndModify": "rows", "query": {"_id": 1}, "update": {"$set": {"a": 1}}}
BYPASS: Document = {"bypassDocumentValidation": True}


def admin(command: Document, variant: str = "", *undo: Document, fails: bool = False) -> Attempt:
    return Attempt(command, variant, "admin", undo, fails)


def pipeline(*stages: Document, on: str | int = "rows") -> Document:
    return {"aggregate": on, "pipeline": list(stages), "cursor": {}}


def joined(stage: Document) -> Document:
    return pipeline({"$lookup": {"from": "spare", "as": "joined", "pipeline": [stage]}})


def bulk(operation: Document) -> Document:
    return {"bulkWrite": 1, "ops": [operation], "nsInfo": [{"ns": "shop.rows"}]}


READS = [
    Attempt({"find": "rows"}),
    Attempt({"find": "view"}, "of a view"),
    Attempt({"find": "rows"}, "in another database", "other"),
    Attempt({"find": "system.profile"}, "system.profile"),
    Attempt({"find": "system.views"}, "system.views"),
    Attempt({"find": "system.js"}, "system.js"),
    admin({"find": "system.users"}, "system.users"),
    admin({"find": "system.roles"}, "system.roles"),
    admin({"find": "system.version"}, "system.version"),
    Attempt({"count": "rows"}),
    Attempt({"count": "system.profile"}, "system.profile"),
    Attempt({"distinct": "rows", "key": "a"}),
    Attempt({"dataSize": "shop.rows"}),
    Attempt({"dbHash": 1}),
    Attempt({"filemd5": 1, "root": "fs"}),
    Attempt({"getMore": Int64(1), "collection": "rows"}, fails=True),
    Attempt({"killCursors": "rows", "cursors": [Int64(1)]}),
    Attempt(pipeline()),
    Attempt(pipeline(on="system.profile"), "system.profile"),
    Attempt(pipeline({"$unionWith": "spare"}), "$unionWith"),
    Attempt(pipeline({"$documents": [{}]}, on=1), "$documents"),
    Attempt(pipeline({"$out": "copy"}), "$out"),
    Attempt(pipeline({"$out": {"db": "other", "coll": "copy"}}), "$out to another database"),
    Attempt(pipeline({"$merge": "copy"}), "$merge"),
    Attempt(pipeline({"$changeStream": {}}), "$changeStream"),
    Attempt(pipeline({"$changeStream": {}}, on=1), "$changeStream of a database"),
    admin(pipeline({"$changeStream": {"allChangesForCluster": True}}, on=1), "$changeStream of all"),
]

STATISTICS = [
    Attempt({"collStats": "rows"}),
    Attempt({"dbStats": 1}),
    Attempt({"listCollections": 1}),
    Attempt({"listCollections": 1, "nameOnly": True, "authorizedCollections": True}, "authorized"),
    Attempt({"listIndexes": "rows"}),
    admin({"listDatabases": 1}),
    admin({"listDatabases": 1, "authorizedDatabases": False}, "all"),
    Attempt(pipeline({"$collStats": {"count": {}}}), "$collStats"),
    Attempt(pipeline({"$collStats": {"count": {}}}, {"$unwind": "$count"}), "$collStats and $unwind"),
    Attempt(joined({"$collStats": {}}), "$collStats in $lookup"),
    Attempt(pipeline({"$indexStats": {}}), "$indexStats"),
    Attempt(pipeline({"$indexStats": {}}, {"$unwind": "$name"}), "$indexStats and $unwind"),
    Attempt(pipeline({"$indexStats": {}}, {"$unionWith": "rows"}), "$indexStats and $unionWith"),
    Attempt(
        pipeline({"$indexStats": {}}, {"$unionWith": {"coll": "spare", "pipeline": [{"$indexStats": {}}]}}),
        "$indexStats of two collections",
    ),
    Attempt(joined({"$indexStats": {}}), "$indexStats in $lookup"),
]

EXPLAINS = [
    Attempt({"explain": {"find": "rows"}}, "find"),
    Attempt({"explain": {"find": "view"}}, "find of a view"),
    Attempt({"explain": {"count": "rows"}}, "count"),
    Attempt({"explain": {"distinct": "rows", "key": "a"}}, "distinct"),
    Attempt({"explain": pipeline()}, "aggregate"),
    Attempt({"explain": pipeline({"$collStats": {}})}, "$collStats"),
    Attempt({"explain": pipeline({"$out": "copy"}), "verbosity": "queryPlanner"}, "$out"),
    Attempt(pipeline({"$merge": "copy"}) | {"explain": True}, "explained $merge"),
    Attempt({"explain": UPDATE}, "update"),
    Attempt({"explain": DELETE}, "delete"),
    Attempt({"explain": MODIFY}, "findAndModify"),
]

WRITES = [
    Attempt({"insert": "spare", "documents": [{}]}),
    Attempt({"insert": "spare", "documents": [{}]} | BYPASS, "without validation"),
    Attempt({"insert": "rows", "documents": [{}]}, "in another database", "other"),
    Attempt(UPDATE),
    Attempt({"update": "rows", "updates": [{"q": {"_id": 1}, "u": {"a": 1}, "upsert": True}]}, "upsert"),
    Attempt(DELETE),
    Attempt(MODIFY),
    Attempt({"findAndModify": "rows", "query": {"_id": 0}, "remove": True}, "remove"),
    admin(bulk({"insert": 0, "document": {}}), "insert"),
    admin(bulk({"update": 0, "filter": {"_id": 1}, "updateMods": {"$set": {"a": 1}}}), "update"),
    admin(bulk({"delete": 0, "filter": {"_id": 0}}), "delete"),
    admin({"applyOps": [{"op": "i", "ns": "shop.rows", "o": {"_id": 1, "a": 1}}]}),
]

DEFINITIONS = [
    Attempt({"create": "new"}, undo=({"drop": "new"},)),
    Attempt({"create": "new", "capped": True, "size": 4096}, "capped", undo=({"drop": "new"},)),
    Attempt({"create": "new", "viewOn": "rows"}, "view", undo=({"drop": "new"},)),
    Attempt({"collMod": "rows", "validationLevel": "strict"}),
    Attempt({"collMod": "view", "viewOn": "rows", "pipeline": VIEW["pipeline"]}, "view"),
    Attempt(INDEX),
    Attempt({"dropIndexes": "rows", "index": "a_1"}, undo=(INDEX,)),
    Attempt({"compact": "spare", "force": True}),
    Attempt({"validate": "spare"}),
    Attempt({"validateDBMetadata": 1, "db": SHOP, "apiParameters": {"version": "1"}}),
    *(
        Attempt({name: "rows"})
        for name in ("planCacheClear", "planCacheClearFilters", "planCacheListFilters")
    ),
    Attempt(
        {"cloneCollectionAsCapped": "spare", "toCollection": "new", "size": 4096}, undo=({"drop": "new"},)
    ),
    Attempt({"convertToCapped": "spare", "size": 4096}, undo=({"drop": "spare"}, SPARE)),
    admin({"renameCollection": "shop.spare", "to": "shop.new"}, "", {"drop": "new"}, SPARE),
    admin(
        {"renameCollection": "shop.spare", "to": "other.new", "dropTarget": True},
        "to another database",
        SPARE,
    ),
    Attempt({"drop": "spare"}, undo=(SPARE,)),
    Attempt({"profile": 0}),
    Attempt({"profile": -1}, "settings"),
    Attempt({"create": "system.profile", "capped": True, "size": 1 << 20}, "system.profile"),
    Attempt({"drop": "system.profile"}, "system.profile"),
    Attempt({"dropDatabase": 1}, undo=(ROWS, INDEX, VIEW, SPARE)),
]

# A MongoDB without its search server refuses these, but checks the rights first.
SEARCH = [
    Attempt({"createSearchIndexes": "rows", "indexes": [WORDS]}, fails=True),
    Attempt({"updateSearchIndex": "rows"} | WORDS, fails=True),
    Attempt({"listSearchIndexes": "rows"}, fails=True),
    Attempt(pipeline({"$listSearchIndexes": {}}), "$listSearchIndexes", fails=True),
    Attempt({"dropSearchIndex": "rows", "name": "words"}, fails=True),
]

DROP_USER: tuple[Document, ...] = ({"dropUser": "new"},)
USERS = [
    Attempt(USER | {"createUser": "new", "roles": ["read"]}, undo=DROP_USER),
    Attempt(
        USER | {"createUser": "new", "roles": [{"role": "read", "db": "other"}]},
        "with a role of another database",
        undo=DROP_USER,
    ),
    Attempt(
        USER | {"createUser": "new", "roles": [{"role": "root", "db": "admin"}]}, "with root", undo=DROP_USER
    ),
    Attempt({"updateUser": "ada", "pwd": "secret"}, "password"),
    Attempt({"updateUser": "ada", "roles": []}, "roles"),
    Attempt({"updateUser": "ada", "authenticationRestrictions": ANYWHERE}, "restrictions"),
    Attempt({"grantRolesToUser": "ada", "roles": ["read"]}),
    Attempt({"revokeRolesFromUser": "ada", "roles": ["read"]}),
    admin({"grantRolesToUser": "root", "roles": [{"role": "read", "db": SHOP}]}, "to a root"),
    Attempt({"usersInfo": 1}),
    admin({"usersInfo": {"forAllDBs": True}}, "of all databases"),
    Attempt({"dropUser": "ada"}, undo=(USER,)),
    Attempt({"dropAllUsersFromDatabase": 1}, undo=(USER,)),
    Attempt(ROLE | {"createRole": "new", "privileges": [FIND_ROWS]}, undo=({"dropRole": "new"},)),
    Attempt({"updateRole": "clerk", "privileges": [FIND_ROWS]}),
    Attempt({"grantPrivilegesToRole": "clerk", "privileges": [FIND_ROWS]}),
    Attempt({"revokePrivilegesFromRole": "clerk", "privileges": [FIND_ROWS]}),
    Attempt({"grantRolesToRole": "clerk", "roles": ["read"]}),
    Attempt({"revokeRolesFromRole": "clerk", "roles": ["read"]}),
    Attempt({"rolesInfo": 1}),
    Attempt({"rolesInfo": "clerk"}, "of a custom role"),
    Attempt({"dropRole": "clerk"}, undo=(ROLE,)),
    Attempt({"dropAllRolesFromDatabase": 1}, undo=(ROLE,)),
    admin({"_mergeAuthzCollections": 1, "db": SHOP, "tempUsersCollection": "admin.tempusers"}, fails=True),
]

IN_TRANSACTION: Document = {"txnNumber": Int64(1), "autocommit": False}
SESSIONS = [
    admin({"startSession": 1}),
    admin({"refreshSessions": [SESSION]}),
    admin({"endSessions": [SESSION]}),
    admin({"killSessions": [SESSION]}),
    admin({"killAllSessions": [{"user": "ada", "db": SHOP}]}),
    admin({"commitTransaction": 1} | IN_TRANSACTION, fails=True),
    admin({"abortTransaction": 1} | IN_TRANSACTION, fails=True),
    admin(pipeline({"$listLocalSessions": {}}, on=1), "$listLocalSessions"),
    admin(pipeline({"$listLocalSessions": {"allUsers": True}}, on=1), "$listLocalSessions of all"),
    admin({"currentOp": 1}),
    admin({"currentOp": 1, "$ownOps": True}, "own"),
    admin(pipeline({"$currentOp": {}}, on=1), "$currentOp"),
    admin(pipeline({"$currentOp": {"allUsers": True}}, on=1), "$currentOp of all"),
    admin({"killOp": 1, "op": 2_000_000_000}),
]

RETENTION: Document = {"changeStreamOptions": {"preAndPostImages": {"expireAfterSeconds": 3600}}}
SERVER = [
    *(admin({name: 1}) for name in ("buildInfo", "connectionStatus", "hello", "isMaster", "ping")),
    *(admin({name: 1}) for name in ("getCmdLineOpts", "hostInfo", "listCommands", "whatsmyuri")),
    *(admin({name: 1}) for name in ("replSetGetConfig", "replSetGetStatus", "serverStatus", "top")),
    *(admin({name: 1}) for name in ("connPoolStats", "fsync", "getDefaultRWConcern")),
    admin({"setDefaultRWConcern": 1, "defaultWriteConcern": {"w": "majority"}}),
    admin({"setParameter": 1, "logLevel": 0}),
    admin({"getLog": "startupWarnings"}),
    admin({"getParameter": 1, "featureCompatibilityVersion": 1}),
    admin({"getParameter": 1, "authSchemaVersion": 1}, "authSchemaVersion"),
    admin({"getClusterParameter": "*"}),
    admin({"setClusterParameter": RETENTION}, fails=True),
    admin({"saslStart": 1, "mechanism": "SCRAM-SHA-256", "payload": b""}, fails=True),
    admin({"saslContinue": 1, "conversationId": 1, "payload": b""}, fails=True),
    Attempt({"authenticate": 1, "mechanism": "MONGODB-X509"}, database="$external", fails=True),
    # The last: it ends the login.
    admin({"logout": 1}),
]

ATTEMPTS = [*READS, *STATISTICS, *EXPLAINS, *WRITES, *DEFINITIONS, *SEARCH, *USERS, *SESSIONS, *SERVER]
