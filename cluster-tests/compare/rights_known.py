"""Where Coffer allows more or less than MongoDB. Each kind has a row with its reason in docs/access.md."""

from collections.abc import Iterator
from dataclasses import dataclass, field

# An attempt's label, whether Coffer allows "more" or "less", and a role.
Difference = tuple[str, str, str]


@dataclass(frozen=True)
class Kind:
    # The first cell of its row.
    row: str
    # Labels, separated by commas, and their roles.
    more: dict[str, str] = field(default_factory=dict)
    less: dict[str, str] = field(default_factory=dict)

    def differences(self) -> Iterator[Difference]:
        for way, entries in (("more", self.more), ("less", self.less)):
            for labels, roles in entries.items():
                yield from ((label, way, role) for label in labels.split(", ") for role in roles.split())


READERS = "read readAnyDatabase readWrite readWriteAnyDatabase"
ALL_READERS = f"{READERS} dbOwner backup restore"
DB_ADMINS = "dbAdmin dbAdminAnyDatabase"
USER_ADMINS = "dbOwner userAdmin userAdminAnyDatabase"

STREAMS = "aggregate $changeStream, aggregate $changeStream of a database, aggregate $changeStream of all"
ON_DATA = (
    "find, find of a view, find in another database, find system.js, count, distinct, dataSize, dbHash, "
    "filemd5, aggregate, aggregate $unionWith, aggregate $out, aggregate $out to another database, "
    f"aggregate $merge, aggregate explained $merge, {STREAMS}, "
    "collStats, dbStats, listIndexes, aggregate $collStats, aggregate $collStats and $unwind, "
    "aggregate $collStats in $lookup, validate, "
    "explain find, explain find of a view, explain count, explain distinct, explain aggregate, "
    "explain $collStats, explain $out, explain update, explain delete, explain findAndModify, "
    "update, update upsert, delete, findAndModify, findAndModify remove, bulkWrite update, bulkWrite delete, "
    "planCacheClear, planCacheClearFilters, planCacheListFilters, validateDBMetadata, "
    "cloneCollectionAsCapped, compact, dropIndexes, dropDatabase, "
    "dropSearchIndex, listSearchIndexes, aggregate $listSearchIndexes, "
    "renameCollection, renameCollection to another database, "
    "profile, create system.profile, drop system.profile"
)
ON_USERS = (
    "createUser, createUser with a role of another database, createUser with root, updateUser password, "
    "updateUser roles, updateUser restrictions, grantRolesToUser, grantRolesToUser to a root, "
    "revokeRolesFromUser, usersInfo, dropUser, dropAllUsersFromDatabase, "
    "createRole, updateRole, grantPrivilegesToRole, revokePrivilegesFromRole, grantRolesToRole, "
    "revokeRolesFromRole, dropRole, dropAllRolesFromDatabase, "
    "_mergeAuthzCollections, getParameter authSchemaVersion"
)
PROFILE = "find system.profile, count system.profile, aggregate system.profile, profile settings"
OF_ADMIN = "find system.users, find system.roles, find system.version"

KNOWN = [
    Kind("`restore` on data", more={ON_DATA: "restore"}),
    Kind("`restore` on users", less={ON_USERS: "restore"}),
    Kind("`backup`", more={f"{STREAMS}, dbHash, dbStats, usersInfo, usersInfo of all databases": "backup"}),
    Kind(
        "`getParameter`",
        more={"getParameter authSchemaVersion": USER_ADMINS},
        less={"getParameter": "backup restore"},
    ),
    Kind("`getClusterParameter`", more={"getClusterParameter": "clusterMonitor"}),
    Kind("`dropDatabase`", less={"dropDatabase": "clusterAdmin"}),
    Kind(
        "`$indexStats`",
        more={
            "aggregate $indexStats, aggregate $indexStats and $unwind": f"{ALL_READERS} {DB_ADMINS}",
            "aggregate $indexStats of two collections": f"{ALL_READERS} {DB_ADMINS}",
            "aggregate $indexStats and $unionWith, aggregate $indexStats in $lookup": ALL_READERS,
        },
    ),
    Kind(
        "`listSearchIndexes`",
        more={"listSearchIndexes, aggregate $listSearchIndexes": "clusterAdmin clusterMonitor"},
    ),
    Kind("`system.profile`", more={PROFILE: f"{READERS} restore"}),
    Kind("`system.views`", more={"find system.views": f"{ALL_READERS} root"}),
    Kind(
        "collections of `admin`",
        more={OF_ADMIN: "readAnyDatabase readWriteAnyDatabase", "find system.roles": "restore"},
        less={OF_ADMIN: "userAdminAnyDatabase"},
    ),
    Kind(
        "`listDatabases`, `rolesInfo`",
        more={
            "listDatabases all": "dbAdmin dbOwner none read readWrite restore userAdmin",
            "rolesInfo, rolesInfo of a custom role": (
                f"{READERS} {DB_ADMINS} backup clusterAdmin clusterMonitor none"
            ),
        },
    ),
    Kind("a stream over all databases", more={"aggregate $changeStream of all": "dbOwner read readWrite"}),
    Kind("`_mergeAuthzCollections`", more={"_mergeAuthzCollections": USER_ADMINS}),
    Kind("`applyOps`", more={"applyOps": "dbOwner readWrite readWriteAnyDatabase"}),
    Kind(
        "`updateRole`, `updateUser` with `roles`", more={"updateRole, updateUser roles": "dbOwner userAdmin"}
    ),
    Kind(
        "users with greater roles",
        less={"createUser with root": "userAdminAnyDatabase", "grantRolesToUser to a root": USER_ADMINS},
    ),
    Kind(
        "without a login",
        more={"buildInfo, logout, whatsmyuri": "anonymous"},
        less={"listCommands": "anonymous"},
    ),
]
