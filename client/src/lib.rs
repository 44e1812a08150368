//! The Rust driver of Coffer.
//!
//! Invariants:
//! - A write takes effect at most once, however often the driver sends it: all attempts of a write carry the same retry
//!   token, and a session has one write in progress at a time.
//! - A call ends within its deadline. If a write may have taken effect and no member could confirm it in time, the
//!   error is [`Error::OutcomeUnknown`] and no other.
//! - A cursor reads one snapshot or fails: after its first batch it is never silently restarted.
//! - A change stream returns every event once and in order, or fails.
//! - Error texts contain no document content that the caller didn't send.
//!
//! ```no_run
//! use coffer_client::bson::doc;
//! use coffer_client::{Client, ClientOptions, FindOptions};
//! use futures::TryStreamExt;
//!
//! # async fn example() -> Result<(), coffer_client::Error> {
//! let client = Client::connect(ClientOptions::new(["127.0.0.1:27101", "127.0.0.1:27102"]))?;
//! let languages = client.database("iso").collection("languages");
//! languages.insert_one(doc! { "_id": "deu", "name": "German" }).await?;
//! let mut found = languages.find(&doc! { "name": "German" }, FindOptions::default()).await?;
//! while let Some(document) = found.try_next().await? {
//!     println!("{document}");
//! }
//! # Ok(())
//! # }
//! ```

mod admin;
mod aggregate;
mod backoff;
mod backup_admin;
mod batch;
mod bulk_write;
mod call;
mod change_stream;
mod channels;
mod client;
mod collection;
mod command;
mod credentials;
mod cursor;
mod database;
mod documents;
mod error;
mod find;
mod find_and_modify;
mod foundings;
mod hint;
mod index;
mod insert;
mod inspect;
pub mod inventory;
mod key_admin;
mod member_call;
pub mod monitoring;
mod operation;
mod options;
mod search_index;
mod session;
pub mod tenants;
mod topology;
mod trail;
mod transaction;
mod update;
mod verdict;
mod watch;
mod watch_call;

pub use admin::{Admin, MemberReport};
pub use aggregate::{AggregateOptions, DistinctOptions};
pub use backup_admin::BackupAdmin;
/// Documents, in the version that the driver takes.
pub use bson;
pub use bulk_write::{BulkWriteOptions, BulkWriteResult, WriteModel};
pub use change_stream::ChangeStream;
pub use client::Client;
pub use collection::{Collection, CollectionDropped};
pub use credentials::Credentials;
pub use cursor::Cursor;
pub use database::{CollectionSummary, Database, DatabaseDropped, DatabaseSummary};
pub use error::{EndpointFailure, Error, ErrorKind, Result};
pub use find::{Count, CountOptions, FindOptions, ReadConcern};
pub use find_and_modify::FindOneAndOptions;
pub use foundings::MemberFounding;
pub use hint::Hint;
pub use index::IndexModel;
pub use insert::{InsertManyOptions, InsertManyResult, InsertOneResult, WriteError};
pub use inspect::Verbosity;
pub use key_admin::KeyAdmin;
pub use options::ClientOptions;
pub use search_index::{SearchIndex, SearchIndexModel, SearchIndexStatus, SearchIndexType};
pub use transaction::{Isolation, Transaction};
pub use update::{DeleteResult, UpdateModifications, UpdateOptions, UpdateResult};
pub use watch::{FullDocument, FullDocumentBeforeChange, WatchOptions, WatchStart};

pub use coffer_proto::wire::{MAX_BATCH_BYTES, MAX_BATCH_DOCUMENTS, MAX_DOCUMENT_BYTES};

/// The messages of the admin service.
pub mod status {
    pub use coffer_proto::v1::{
        BackgroundJob, CollectionHash, DestroyedKey, EncryptionStatus, KeyInfo, KeysResponse,
        ListJobsResponse, Member, MemberDetails, MemberProgress, MemberState, MemberUsage, RaftRole,
        RegionStatus, RehearseTakeoverResponse, StateHashResponse, StatusResponse, TakeoverCheck,
    };
}

/// The messages of the key service.
pub mod keys {
    pub use coffer_proto::v1::kms_change_request::Change;
    pub use coffer_proto::v1::{
        Alert, AlertPolicy, AlertSeverity, AlertsResponse, AwsIdentityResponse, ChangeAccessRequest, KeyTask,
        KeyWorkResponse, KmsAccessSettings, KmsChangeRequest, KmsChangeResponse, KmsFinding, KmsOverrideInfo,
        KmsOverrideResponse, KmsSettings, KmsShowResponse, MaintenanceWindow, MemberFindings, MemberKeys,
        RotationPolicy, SetCmk, SetPolicy, SetRegions, SetRole, SetStandby, ShowAccessResponse,
        VerifyAuditResponse,
    };
}

/// The messages of the backup service.
pub mod backups {
    pub use coffer_proto::v1::delete_backups_request::Target as DeletionTarget;
    pub use coffer_proto::v1::restore_target::Target;
    pub use coffer_proto::v1::{
        BackupCheck, BackupInfo, BackupJob, BackupKey, BackupKeyCheck, BackupPolicy, BackupStatus,
        BackupStore, CheckOutcome, CheckRetirementResponse, DeleteBackupsResponse, ListBackupKeysResponse,
        ListBackupsResponse, LoggedWrite, ObjectLock, RestorableRange, RestoreJob, RestoreTarget,
        RewrapBackupsResponse, SetBackupsRequest, SetBackupsResponse, ShredBackupsResponse,
        StartBackupRequest, StartRestoreRequest,
    };
}
