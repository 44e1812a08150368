//! Names and limits that both ends of a connection share.

/// Largest document in bytes of BSON: 16 MiB, MongoDB's "BSON Document Size" limit.
pub const MAX_DOCUMENT_BYTES: usize = 16 * 1024 * 1024;

/// Largest batch of writes in bytes: MongoDB's `maxMessageSizeBytes`.
pub const MAX_BATCH_BYTES: usize = 48_000_000;

/// Most documents or operations in one batch: MongoDB's `maxWriteBatchSize`.
pub const MAX_BATCH_DOCUMENTS: usize = 100_000;

/// Largest gRPC message that a client can send or receive: a batch of 48 MB plus overhead.
pub const MAX_CLIENT_MESSAGE_BYTES: usize = 64 * 1024 * 1024;

/// Largest message between members. An entry contains at most one document beyond [`ENTRY_TARGET_BYTES`], and a
/// document has at most 16 MiB; an append contains whole entries.
pub const MAX_PEER_MESSAGE_BYTES: usize = 40 * 1024 * 1024;

/// Largest command: it must fit into an append.
pub const MAX_COMMAND_BYTES: usize = MAX_PEER_MESSAGE_BYTES - 1024 * 1024;

/// The size at which a batch of documents is split into several log entries.
pub const ENTRY_TARGET_BYTES: usize = 2 * 1024 * 1024;

/// Bytes of entries per append, except for a single larger entry.
pub const APPEND_TARGET_BYTES: u64 = 4 * 1024 * 1024;

/// Metadata key of the cluster id: in every call between members, and in those of a driver that knows its replica set.
/// An address can be reassigned to another one.
pub const CLUSTER_ID_METADATA: &str = "coffer-cluster-id";

/// Metadata key of the transaction that a call is part of.
pub const TRANSACTION_METADATA: &str = "coffer-transaction";

/// Metadata key by which a client says whether a follower may forward its call to the leader: `always` or `never`. Without
/// this key, a follower forwards the calls that have no [`CLUSTER_ID_METADATA`].
pub const FORWARD_METADATA: &str = "coffer-forward";

/// Metadata key, in the reply to a forwarded call, of the address of the leader that has answered.
pub const FORWARDED_TO_METADATA: &str = "coffer-forwarded-to";

/// The name in `grpc.health.v1` for which only the leader answers SERVING.
pub const LEADER_HEALTH_NAME: &str = "coffer.v1.Leader";

/// Metadata key of an error's [`reason`], for clients that don't decode `google.rpc.ErrorInfo`.
pub const REASON_METADATA: &str = "coffer-reason";

/// The start of the metadata keys that repeat an error's [`error_metadata`], such as `coffer-leader-id`.
pub const ERROR_METADATA_PREFIX: &str = "coffer-";

/// Metadata key of the calling member's id.
pub const FROM_METADATA: &str = "coffer-from";

/// Metadata key of the called member's id.
pub const TO_METADATA: &str = "coffer-to";

/// `domain` of the `google.rpc.ErrorInfo` in every error.
pub const ERROR_DOMAIN: &str = "coffer";

/// Reasons in `google.rpc.ErrorInfo`: drivers decide by them.
pub mod reason {
    /// The member has no keys: it waits for the customer key. UNAVAILABLE.
    pub const SEALED: &str = "SEALED";
    /// The member is starting or stopping. UNAVAILABLE.
    pub const NOT_SERVING: &str = "NOT_SERVING";
    /// Another member is the leader; `leader` and `leader_id` name it if known. UNAVAILABLE, nothing was done.
    pub const NOT_LEADER: &str = "NOT_LEADER";
    /// A queue is full. RESOURCE_EXHAUSTED, nothing was done.
    pub const OVERLOADED: &str = "OVERLOADED";
    /// The outcome is unknown: the write may or may not take effect. UNAVAILABLE or DEADLINE_EXCEEDED.
    pub const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
    /// The read could not be confirmed in time. UNAVAILABLE.
    pub const READ_NOT_CONFIRMED: &str = "READ_NOT_CONFIRMED";
    /// The request is invalid; `code` and `code_name` contain the reason. INVALID_ARGUMENT and others.
    pub const REFUSED: &str = "REFUSED";
    /// The transaction has not committed and never will, but can succeed when it runs again. ABORTED.
    pub const TRANSACTION_ABORTED: &str = "TRANSACTION_ABORTED";
    /// A retry token is older than the session's last write. FAILED_PRECONDITION.
    pub const STALE_RETRY_TOKEN: &str = "STALE_RETRY_TOKEN";
    /// The write took effect, entirely or partly, in a database that has since been dropped. FAILED_PRECONDITION.
    pub const DATABASE_DROPPED: &str = "DATABASE_DROPPED";
    /// The call is meant for another replica set, whose member had this address before. FAILED_PRECONDITION, nothing
    /// was done.
    pub const OTHER_CLUSTER: &str = "OTHER_CLUSTER";
    /// A membership change is not possible now; the message says why. FAILED_PRECONDITION.
    pub const MEMBERSHIP: &str = "MEMBERSHIP";
    /// The login failed, or the call needs TLS. UNAUTHENTICATED, this try did nothing.
    pub const UNAUTHENTICATED: &str = "UNAUTHENTICATED";
    /// The caller has no login or no role that allows the call. PERMISSION_DENIED, this try did nothing.
    pub const UNAUTHORIZED: &str = "UNAUTHORIZED";
    /// An internal error of the member; see its log. INTERNAL.
    pub const INTERNAL: &str = "INTERNAL";
}

/// Metadata keys inside `google.rpc.ErrorInfo`.
pub mod error_metadata {
    /// MongoDB's numeric error code.
    pub const CODE: &str = "code";
    /// MongoDB's name of the code.
    pub const CODE_NAME: &str = "code_name";
    /// MongoDB's additional error fields, in canonical extended JSON: `errInfo` of a failed validation, `keyPattern`
    /// and `keyValue` of a duplicate key. Omitted if long.
    pub const DETAILS: &str = "details";
    /// Address of the leader.
    pub const LEADER: &str = "leader";
    /// Member id of the leader.
    pub const LEADER_ID: &str = "leader_id";
    /// How long to wait before the next attempt, in milliseconds.
    pub const RETRY_AFTER_MS: &str = "retry_after_ms";
    /// The help code that explains the error, such as CK0034.
    pub const HELP_CODE: &str = "help_code";
}
