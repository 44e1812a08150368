//! Rights, and what they are needed on.

use std::collections::HashSet;
use std::sync::LazyLock;

/// Declares [`Right`]. Custom roles can give those that are one of MongoDB's actions, and none of Coffer's own.
macro_rules! rights {
    (
        on_databases { $($of_database:ident = $database_action:literal,)* }
        on_the_set { $($of_set:ident = $set_action:literal,)* }
        own { $($(#[$comment:meta])* $own:ident,)* }
    ) => {
        /// What a caller must have.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Right {
            $(#[doc = concat!("MongoDB's action `", $database_action, "`.")] $of_database,)*
            $(#[doc = concat!("MongoDB's action `", $set_action, "`.")] $of_set,)*
            $($(#[$comment])* $own,)*
        }

        const ACTIONS: &[&str] = &[$($database_action,)* $($set_action,)*];

        impl Right {
            /// The action by which a custom role gives it.
            pub fn action(self) -> Option<&'static str> {
                ACTIONS.get(self as usize).copied()
            }

            /// Whether it is granted on databases or their collections.
            pub fn is_of_database(self) -> bool {
                matches!(self, $(Self::$of_database)|*)
            }
        }
    };
}

rights! {
    on_databases {
        BypassDocumentValidation = "bypassDocumentValidation",
        ChangeCustomData = "changeCustomData",
        ChangeOwnCustomData = "changeOwnCustomData",
        ChangePassword = "changePassword",
        ChangeStream = "changeStream",
        CollMod = "collMod",
        CollStats = "collStats",
        Compact = "compact",
        ConvertToCapped = "convertToCapped",
        CreateCollection = "createCollection",
        CreateIndex = "createIndex",
        CreateRole = "createRole",
        CreateSearchIndexes = "createSearchIndexes",
        CreateUser = "createUser",
        DbHash = "dbHash",
        DbStats = "dbStats",
        DropCollection = "dropCollection",
        DropDatabase = "dropDatabase",
        DropIndex = "dropIndex",
        DropRole = "dropRole",
        DropSearchIndex = "dropSearchIndex",
        DropUser = "dropUser",
        EnableProfiler = "enableProfiler",
        Find = "find",
        GrantRole = "grantRole",
        IndexStats = "indexStats",
        Insert = "insert",
        ListCollections = "listCollections",
        ListIndexes = "listIndexes",
        ListSearchIndexes = "listSearchIndexes",
        PlanCacheIndexFilter = "planCacheIndexFilter",
        PlanCacheWrite = "planCacheWrite",
        Remove = "remove",
        RenameCollection = "renameCollectionSameDB",
        RevokeRole = "revokeRole",
        SetAuthenticationRestriction = "setAuthenticationRestriction",
        Update = "update",
        UpdateSearchIndex = "updateSearchIndex",
        Validate = "validate",
        ViewRole = "viewRole",
        ViewUser = "viewUser",
    }
    on_the_set {
        ConnPoolStats = "connPoolStats",
        Fsync = "fsync",
        GetClusterParameter = "getClusterParameter",
        GetCmdLineOpts = "getCmdLineOpts",
        GetDefaultRwConcern = "getDefaultRWConcern",
        GetLog = "getLog",
        GetParameter = "getParameter",
        HostInfo = "hostInfo",
        Inprog = "inprog",
        KillAnySession = "killAnySession",
        KillOp = "killop",
        ListDatabases = "listDatabases",
        ListSessions = "listSessions",
        ReplSetGetConfig = "replSetGetConfig",
        ReplSetGetStatus = "replSetGetStatus",
        ServerStatus = "serverStatus",
        SetClusterParameter = "setClusterParameter",
        SetDefaultRwConcern = "setDefaultRWConcern",
        SetParameter = "setParameter",
        Top = "top",
    }
    own {
        /// Needs no login.
        Anyone,
        /// Any login: it affects or shows only what belongs to the caller.
        Login,
        /// Grant and revoke rights on the replica set.
        ManageAllUsers,
        /// Read the keys of passwords, except those of project owners.
        DumpUsers,
        /// Read the profile of a database, with who has sent each command. Custom roles give it by `find` on its name.
        ReadProfile,
        /// See the state of members and keys.
        Status,
        /// Acknowledge alerts.
        Acknowledge,
        /// Change members and the leader.
        Operate,
        /// Change the customer key, its rotation, and encryption itself.
        OwnKey,
        /// Choose the Region or the key of one member, or test a role there. On a sealed member, operators and consoles may.
        Override,
        /// Take and test backups.
        BackUp,
        /// Choose their store and how long they are kept, and restore from them.
        ManageBackups,
        /// Verify the audit logs.
        Audit,
        /// A member's certificate, also before the member was added.
        Join,
        /// The certificate of a current member.
        Peer,
        /// That certificate, and a key that only the customer key unseals.
        UnsealedPeer,
    }
}

/// The collection of [`Right::ReadProfile`].
pub const PROFILE: &str = "system.profile";

/// Stands for all actions.
pub(crate) const ANY_ACTION: &str = "anyAction";

/// Roles can have these too, but nothing here needs them.
const OTHER_ACTIONS: &str = "\
    addShard allCollectionStats analyze analyzeShardKey appendOplogNote applicationMessage applyOps \
    auditConfigure authSchemaUpgrade bypassDefaultMaxTimeMS bypassWriteBlockingMode changeOwnPassword \
    checkMetadataConsistency cleanupOrphaned cleanupStructuredEncryptionData clearJumboFlag \
    compactStructuredEncryptionData configureQueryAnalyzer connPoolSync cpuProfiler \
    dbCheck dropConnections enableSharding \
    flushRouterConfig forceUUID getDatabaseVersion getShardMap getShardVersion \
    impersonate internal invalidateUserCache killAnyCursor killCursors listCachedAndActiveUsers \
    listClusterCatalog listSampledQueries listShards logRotate moveChunk moveCollection \
    netstat oidReset performRawDataOperations planCacheRead \
    querySettings queryStatsRead queryStatsReadTransformed reIndex refineCollectionShardKey removeShard \
    replSetConfigure replSetHeartbeat replSetResizeOplog replSetStateChange reshardCollection resync \
    rewriteCollection rotateCertificates setFeatureCompatibilityVersion \
    setUserWriteBlockMode shardedDataDistribution shardingState shutdown splitChunk splitVector \
    storageDetails touch unlock unshardCollection useUUID";

/// Whether MongoDB has an action of this name.
pub(crate) fn is_action(name: &str) -> bool {
    static ALL: LazyLock<HashSet<&str>> = LazyLock::new(|| {
        OTHER_ACTIONS.split(' ').chain(ACTIONS.iter().copied()).chain([ANY_ACTION]).collect()
    });
    ALL.contains(name)
}

/// What a right is needed on. An empty name stands for all.
#[derive(Clone, Copy)]
pub struct Resource<'a> {
    /// Its database.
    pub database: &'a str,
    /// Its collection.
    pub collection: &'a str,
}

impl<'a> Resource<'a> {
    /// The replica set, with all its databases.
    pub const SET: Self = Self::database("");

    /// A whole database.
    pub const fn database(database: &'a str) -> Self {
        Self { database, collection: "" }
    }

    /// That of `database.collection`. Cursors over a whole database have `$cmd` for a collection.
    pub fn of_namespace(namespace: &'a str) -> Self {
        let (database, collection) = namespace.split_once('.').unwrap_or((namespace, ""));
        Self { database, collection: if collection.starts_with('$') { "" } else { collection } }
    }
}
