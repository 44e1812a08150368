//! The built-in roles, and the rights that they consist of.

use coffer_proto::internal::v1::GrantedRole;

use crate::rights::Right::{self, *};

pub(crate) const ORGANIZATION_OWNER: &str = "organizationOwner";

/// Where a role applies, and who grants it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// To the database that it is granted on, whose user administrators grant it.
    Database,
    /// To all databases. User administrators of all databases grant it.
    AnyDatabase,
    /// To the replica set. Only organization owners grant it.
    Set,
}

/// A built-in role.
#[derive(Debug)]
pub struct Role {
    /// Its name.
    pub name: &'static str,
    pub(crate) reach: Reach,
    rights: &'static [&'static [Right]],
}

const READ: &[Right] = &[Find, ChangeStream, DbHash];
const LIST: &[Right] = &[ListCollections, ListIndexes, ListSearchIndexes, CollStats, DbStats, IndexStats];
const WRITE: &[Right] = &[Insert, Update, Remove];
const DEFINE: &[Right] = &[
    CreateCollection,
    CreateIndex,
    CreateSearchIndexes,
    DropCollection,
    DropIndex,
    DropSearchIndex,
    RenameCollection,
    UpdateSearchIndex,
];
const CAP: &[Right] = &[ConvertToCapped];
const PROFILES: &[Right] = &[ReadProfile];
const ADMINISTER: &[Right] = &[
    BypassDocumentValidation,
    CollMod,
    Compact,
    ConvertToCapped,
    DropDatabase,
    EnableProfiler,
    PlanCacheIndexFilter,
    PlanCacheWrite,
    Validate,
];
const VIEW_USERS: &[Right] = &[ViewUser, ViewRole];
const MANAGE_USERS: &[Right] = &[
    ChangeCustomData,
    ChangePassword,
    CreateRole,
    CreateUser,
    DropRole,
    DropUser,
    GrantRole,
    RevokeRole,
    SetAuthenticationRestriction,
];
pub(crate) const MONITOR: &[Right] = &[
    CollStats,
    DbStats,
    IndexStats,
    ConnPoolStats,
    GetClusterParameter,
    GetCmdLineOpts,
    GetDefaultRwConcern,
    GetLog,
    GetParameter,
    HostInfo,
    Inprog,
    ListDatabases,
    ListSearchIndexes,
    ListSessions,
    ReplSetGetConfig,
    ReplSetGetStatus,
    ServerStatus,
    Top,
    Status,
];
pub(crate) const OPERATE: &[Right] =
    &[Operate, Fsync, KillAnySession, KillOp, SetClusterParameter, SetDefaultRwConcern, SetParameter];
const OWNER: &[Right] = &[Audit, Acknowledge];
const BACKUPS: &[Right] = &[BackUp, ManageBackups];

/// All roles.
pub const ROLES: &[Role] = &[
    role("read", Reach::Database, &[READ, LIST]),
    role("readWrite", Reach::Database, &[READ, WRITE, LIST, DEFINE, CAP]),
    role("dbAdmin", Reach::Database, &[LIST, DEFINE, ADMINISTER, PROFILES]),
    role("userAdmin", Reach::Database, &[VIEW_USERS, MANAGE_USERS]),
    role(
        "dbOwner",
        Reach::Database,
        &[READ, WRITE, LIST, DEFINE, ADMINISTER, PROFILES, VIEW_USERS, MANAGE_USERS],
    ),
    role("readAnyDatabase", Reach::AnyDatabase, &[READ, LIST]),
    role("readWriteAnyDatabase", Reach::AnyDatabase, &[READ, WRITE, LIST, DEFINE, CAP]),
    role("dbAdminAnyDatabase", Reach::AnyDatabase, &[LIST, DEFINE, ADMINISTER, PROFILES]),
    role("userAdminAnyDatabase", Reach::AnyDatabase, &[VIEW_USERS, MANAGE_USERS]),
    role("restore", Reach::AnyDatabase, &[READ, WRITE, LIST, DEFINE, ADMINISTER]),
    role("backup", Reach::Set, &[READ, LIST, PROFILES, VIEW_USERS, &[DumpUsers, ServerStatus]]),
    role("monitor", Reach::Set, &[MONITOR]),
    role("clusterMonitor", Reach::Set, &[MONITOR, PROFILES]),
    role("clusterAdmin", Reach::Set, &[MONITOR, PROFILES, OPERATE, &[Acknowledge, BackUp]]),
    role("projectOwner", Reach::Set, &[MONITOR, OWNER, BACKUPS, &[OwnKey, Override]]),
    role(ORGANIZATION_OWNER, Reach::Set, &[MONITOR, OWNER, VIEW_USERS, MANAGE_USERS, &[ManageAllUsers]]),
    role(
        "root",
        Reach::Set,
        &[
            READ,
            WRITE,
            LIST,
            DEFINE,
            ADMINISTER,
            PROFILES,
            VIEW_USERS,
            MANAGE_USERS,
            MONITOR,
            OPERATE,
            OWNER,
            BACKUPS,
            &[ManageAllUsers],
        ],
    ),
];

/// The rights of calls that only the leader serves.
pub(crate) const OF_LEADER: [&[Right]; 5] = [WRITE, DEFINE, MANAGE_USERS, BACKUPS, &[OwnKey]];

const fn role(name: &'static str, reach: Reach, rights: &'static [&'static [Right]]) -> Role {
    Role { name, reach, rights }
}

impl Role {
    /// The role of this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        ROLES.iter().find(|role| role.name == name)
    }

    /// The role that a grant means. Outside of `admin`, a custom role can be called `root`.
    pub fn of(granted: &GrantedRole) -> Option<&'static Self> {
        Self::named(&granted.role).filter(|role| role.is_of_database() || granted.database == "admin")
    }

    /// Whether it is granted on any one database. The others are granted on `admin`.
    pub fn is_of_database(&self) -> bool {
        self.reach == Reach::Database
    }

    /// Its rights; some can occur twice.
    pub fn rights(&self) -> impl Iterator<Item = Right> {
        self.rights.iter().copied().flatten().copied()
    }

    pub(crate) fn has(&self, right: Right) -> bool {
        self.rights().any(|own| own == right)
    }
}

impl Right {
    /// Whether it is about users and roles.
    pub fn is_of_users(self) -> bool {
        VIEW_USERS.contains(&self) || MANAGE_USERS.contains(&self)
    }
}

/// Whether a built-in role gives `right` on `database`.
pub(crate) fn gives(granted: &GrantedRole, right: Right, database: &str) -> bool {
    Role::of(granted)
        .is_some_and(|role| role.has(right) && (!role.is_of_database() || granted.database == database))
}

/// Whether it gives control of the customer key, which no custom role does.
pub(crate) fn owns_key(granted: &GrantedRole) -> bool {
    gives(granted, OwnKey, "")
}
