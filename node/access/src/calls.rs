//! The right that each gRPC call needs. The rights of MongoDB's commands are in the command table of `coffer-commands`.

use std::collections::HashMap;
use std::sync::LazyLock;

use crate::rights::Right;

/// The calls as `Service/Method`. Arguments can call for other rights.
pub const CALLS: &[(Right, &[&str])] = &[
    (Right::Anyone, &["Admin/Status", "Documents/RunCommand", "Health/Check", "Health/Watch"]),
    (
        Right::Login,
        &[
            "Documents/ListDatabases",
            "Monitoring/Queries",
            "ServerReflection/ServerReflectionInfo",
            "Transactions/Abort",
            "Transactions/Begin",
            "Transactions/Commit",
        ],
    ),
    (
        Right::Find,
        &["Documents/Aggregate", "Documents/Count", "Documents/Find", "TenantLifecycle/ExportTenant"],
    ),
    (Right::ChangeStream, &["ChangeStreams/Watch"]),
    (Right::Insert, &["Documents/Insert"]),
    (Right::Update, &["Documents/Update"]),
    (Right::Remove, &["Documents/Delete"]),
    (Right::ListCollections, &["Documents/ListCollections"]),
    (Right::CreateCollection, &["Documents/CreateCollection"]),
    (Right::DropCollection, &["Documents/DropCollection"]),
    (Right::DropDatabase, &["Documents/DropDatabase"]),
    (
        Right::Status,
        &[
            "Admin/DescribeMembers",
            "Admin/Keys",
            "Admin/ListJobs",
            "Admin/StateHash",
            "Backups/CheckRetirement",
            "Backups/ListBackupKeys",
            "Backups/ListBackups",
            "Backups/ShowBackups",
            "KeyAdmin/Alerts",
            "KeyAdmin/KeyWork",
            "KeyAdmin/KmsShow",
            "KmsAccess/AwsIdentity",
            "KmsAccess/ShowAccess",
            "TenantLifecycle/DescribeTenants",
            "TenantLifecycle/GetErasureReceipt",
            "TenantLifecycle/ListKeyPlaces",
            "TenantLifecycle/MatchDatabases",
            "Tenants/ListTenants",
        ],
    ),
    (Right::Acknowledge, &["KeyAdmin/AcknowledgeAlert"]),
    (
        Right::Operate,
        &[
            "Admin/AddMember",
            "Admin/ConfirmTime",
            "Admin/FinishUpgrade",
            "Admin/PromoteMember",
            "Admin/RehearseTakeover",
            "Admin/RemoveMember",
            "Admin/SetMemberAddresses",
            "Admin/SetMemberTags",
            "Admin/SwitchOver",
            "Admin/TransferLeader",
        ],
    ),
    (
        Right::OwnKey,
        &[
            "Backups/DeleteBackups",
            "Backups/RewrapBackups",
            "Backups/ShredBackups",
            "KeyAdmin/DeferRotation",
            "KeyAdmin/KmsChange",
            "KeyAdmin/RotateDatabaseKey",
            "KeyAdmin/RotateMasterKey",
            "KeyAdmin/SetEncryption",
            "KmsAccess/ChangeAccess",
            "TenantLifecycle/AttestKeyPlace",
            "TenantLifecycle/CancelErasure",
            "TenantLifecycle/ChangeTenant",
            "TenantLifecycle/EraseTenant",
            "TenantLifecycle/ReleaseTenant",
            "TenantLifecycle/SetTenantRule",
            "Tenants/CreateTenant",
            "Tenants/RemoveTenant",
            "Tenants/SetTenantKey",
            "Tenants/SetTenantLink",
            "Tenants/TestTenantKey",
        ],
    ),
    (Right::Override, &["KeyAdmin/KmsOverride", "KmsAccess/TestRole"]),
    (Right::BackUp, &["Backups/ShipLog", "Backups/StartBackup", "Backups/StartBackupTest"]),
    (
        Right::ManageBackups,
        &[
            "Backups/AcceptRestore",
            "Backups/SetBackups",
            "Backups/StartRestore",
            "TenantLifecycle/RestoreTenant",
        ],
    ),
    (Right::Audit, &["KeyAdmin/VerifyAudit", "Monitoring/ListRoleHolders", "Monitoring/ReadAudit"]),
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
            "Members/CheckSuccessor",
            "Members/DoKeyWork",
            "Members/Forward",
            "Members/HashDatabase",
            "Members/ReportKeys",
            "Members/ReportTenants",
            "Members/ReportVitals",
            "Members/TellStopping",
            "Members/TryTenantKey",
            "Raft/Append",
            "Raft/Copy",
            "Raft/PreVote",
            "Raft/ReadExport",
            "Raft/RequestCopy",
            "Raft/StoredVote",
            "Raft/TransferLeader",
            "Raft/Vote",
        ],
    ),
];

/// The entry of [`CALLS`] for a call: the call's name and the right that the call needs.
pub fn right_of(call: &str) -> Option<(&'static str, Right)> {
    static BY_NAME: LazyLock<HashMap<&str, Right>> = LazyLock::new(|| {
        CALLS.iter().flat_map(|(right, calls)| calls.iter().map(|call| (*call, *right))).collect()
    });
    BY_NAME.get_key_value(call).map(|(name, right)| (*name, *right))
}

/// Which member executes a public call. A follower forwards the calls that only the leader can execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// The member that receives the call answers from its own state.
    AnyMember,
    /// Only the leader.
    Leader,
    /// The leader, unless the request allows a local read.
    ReadConcern,
    /// The leader or the member that receives the call, depending on MongoDB's command in the request.
    Command,
}

/// Which member executes `call`, which is named as in [`CALLS`]. Calls between members are never forwarded.
pub fn served_by(call: &str) -> ServedBy {
    match call {
        "Documents/RunCommand" => ServedBy::Command,
        "ChangeStreams/Watch"
        | "Documents/Aggregate"
        | "Documents/Count"
        | "Documents/Find"
        | "Documents/ListCollections"
        | "Documents/ListDatabases" => ServedBy::ReadConcern,
        "Admin/Keys"
        | "Admin/ListJobs"
        | "Admin/RehearseTakeover"
        | "Admin/StateHash"
        | "Admin/Status"
        | "Health/Check"
        | "Health/Watch"
        | "KeyAdmin/Alerts"
        | "KeyAdmin/KmsOverride"
        | "KeyAdmin/KmsShow"
        | "KeyAdmin/VerifyAudit"
        | "KmsAccess/AwsIdentity"
        | "KmsAccess/ShowAccess"
        | "KmsAccess/TestRole"
        | "Monitoring/ListRoleHolders"
        | "Monitoring/Queries"
        | "Monitoring/ReadAudit"
        | "ServerReflection/ServerReflectionInfo"
        | "Tenants/ListTenants" => ServedBy::AnyMember,
        _ => match right_of(call) {
            None | Some((_, Right::Join | Right::Peer | Right::UnsealedPeer)) => ServedBy::AnyMember,
            Some(_) => ServedBy::Leader,
        },
    }
}

/// Whether `call` certainly changes nothing, judging by the right that the call needs.
pub fn only_reads(call: &str) -> bool {
    matches!(
        right_of(call),
        Some((_, Right::Status | Right::Audit | Right::Find | Right::ChangeStream | Right::ListCollections))
    )
}
