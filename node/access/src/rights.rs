//! The right that each command and each gRPC call needs.

use std::collections::HashMap;
use std::sync::LazyLock;

/// What a caller must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Needs no login.
    Anyone,
    /// Any login: it affects or shows only what belongs to the caller.
    Login,
    /// Read the documents of a database.
    Read,
    /// Change them.
    Write,
    /// List the collections and indexes of a database.
    List,
    /// Create and drop them.
    Define,
    /// Change or bypass validators, check collections, and drop the database.
    Administer,
    /// See the sizes of a database.
    Statistics,
    /// See the users of a database.
    ListUsers,
    /// Change them.
    ManageUsers,
    /// See the state of members and keys.
    Status,
    /// Acknowledge alerts.
    Acknowledge,
    /// Change members and the leader, and end others' commands.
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

/// MongoDB's commands by their names, and gRPC calls as `Service/Method`.
pub const CALLS: &[(Right, &[&str])] = &[
    (
        Right::Anyone,
        &[
            "authenticate",
            "buildInfo",
            "connectionStatus",
            "hello",
            "isMaster",
            "logout",
            "ping",
            "saslContinue",
            "saslStart",
            "whatsmyuri",
            "Admin/Status",
            "Documents/RunCommand",
            "Health/Check",
            "Health/Watch",
        ],
    ),
    (
        Right::Login,
        &[
            "abortTransaction",
            "commitTransaction",
            "endSessions",
            "getMore",
            "killCursors",
            "killSessions",
            "listCommands",
            "listDatabases",
            "refreshSessions",
            "rolesInfo",
            "startSession",
            "Documents/ListDatabases",
            "ServerReflection/ServerReflectionInfo",
            "Transactions/Abort",
            "Transactions/Begin",
            "Transactions/Commit",
        ],
    ),
    (
        Right::Read,
        &[
            "aggregate",
            "count",
            "dataSize",
            "dbHash",
            "distinct",
            "explain",
            "filemd5",
            "find",
            "ChangeStreams/Watch",
            "Documents/Aggregate",
            "Documents/Count",
            "Documents/Find",
        ],
    ),
    (
        Right::Write,
        &[
            "bulkWrite",
            "delete",
            "findAndModify",
            "insert",
            "update",
            "Documents/Delete",
            "Documents/Insert",
            "Documents/Update",
        ],
    ),
    (Right::List, &["listCollections", "listIndexes", "Documents/ListCollections"]),
    (
        Right::Define,
        &[
            "create",
            "createIndexes",
            "drop",
            "dropIndexes",
            "renameCollection",
            "Documents/CreateCollection",
            "Documents/DropCollection",
        ],
    ),
    (
        Right::Administer,
        &["collMod", "compact", "convertToCapped", "dropDatabase", "validate", "Documents/DropDatabase"],
    ),
    (Right::Statistics, &["collStats", "dbStats"]),
    (Right::ListUsers, &["usersInfo"]),
    (
        Right::ManageUsers,
        &["createUser", "dropUser", "grantRolesToUser", "revokeRolesFromUser", "updateUser"],
    ),
    (
        Right::Status,
        &[
            "currentOp",
            "getClusterParameter",
            "getCmdLineOpts",
            "getLog",
            "getParameter",
            "hostInfo",
            "replSetGetConfig",
            "replSetGetStatus",
            "serverStatus",
            "top",
            "Admin/Keys",
            "Admin/StateHash",
            "Backups/ListBackupKeys",
            "Backups/ListBackups",
            "Backups/ShowBackups",
            "KeyAdmin/Alerts",
            "KeyAdmin/KeyWork",
            "KeyAdmin/KmsShow",
            "KmsAccess/AwsIdentity",
            "KmsAccess/ShowAccess",
        ],
    ),
    (Right::Acknowledge, &["KeyAdmin/AcknowledgeAlert"]),
    (
        Right::Operate,
        &[
            "killAllSessions",
            "killOp",
            "setClusterParameter",
            "Admin/AddMember",
            "Admin/PromoteMember",
            "Admin/RemoveMember",
            "Admin/TransferLeader",
        ],
    ),
    (
        Right::OwnKey,
        &[
            "Backups/RewrapBackups",
            "Backups/ShredBackups",
            "KeyAdmin/DeferRotation",
            "KeyAdmin/KmsChange",
            "KeyAdmin/RotateDatabaseKey",
            "KeyAdmin/RotateMasterKey",
            "KeyAdmin/SetEncryption",
            "KmsAccess/ChangeAccess",
        ],
    ),
    (Right::Override, &["KeyAdmin/KmsOverride", "KmsAccess/TestRole"]),
    (Right::BackUp, &["Backups/ShipLog", "Backups/StartBackup", "Backups/StartBackupTest"]),
    (Right::ManageBackups, &["Backups/AcceptRestore", "Backups/SetBackups", "Backups/StartRestore"]),
    (Right::Audit, &["KeyAdmin/VerifyAudit"]),
    (Right::Join, &["BackupPeers/NameOrigin", "Members/Introduce", "Members/NameKey", "Raft/Recall"]),
    (Right::Peer, &["Members/TellDenied"]),
    (
        Right::UnsealedPeer,
        &[
            "BackupPeers/ReadLog",
            "BackupPeers/ReportBackup",
            "BackupPeers/TryStore",
            "Members/AwaitApplied",
            "Members/CheckKms",
            "Members/DoKeyWork",
            "Members/Forward",
            "Members/ReportKeys",
            "Members/TellStopping",
            "Raft/Append",
            "Raft/PreVote",
            "Raft/Snapshot",
            "Raft/TransferLeader",
            "Raft/Vote",
        ],
    ),
];

/// The entry of [`CALLS`] for a call: its name and its right.
pub fn right_of(call: &str) -> Option<(&'static str, Right)> {
    static BY_NAME: LazyLock<HashMap<&str, Right>> = LazyLock::new(|| {
        CALLS.iter().flat_map(|(right, calls)| calls.iter().map(|call| (*call, *right))).collect()
    });
    BY_NAME.get_key_value(call).map(|(name, right)| (*name, *right))
}

impl Right {
    /// Whether it is granted for one database.
    pub fn is_of_database(self) -> bool {
        use Right::{Administer, Define, List, ListUsers, ManageUsers, Read, Statistics, Write};
        matches!(self, Read | Write | List | Define | Administer | Statistics | ListUsers | ManageUsers)
    }
}
