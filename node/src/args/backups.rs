//! The arguments of `cofferd restore` and `cofferd backup`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use coffer_archive::Target;
use coffer_keyring::moment::{Moment, parse_moment};

use super::MemberArgs;

/// What to restore, and into which member.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The new member.
    #[command(flatten)]
    pub member: MemberArgs,
    /// The store: s3://BUCKET/PATH, gs://BUCKET/PATH, `https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH`, or a
    /// directory.
    #[arg(long, value_name = "URL")]
    pub from: String,
    /// Which state.
    #[command(flatten)]
    pub target: TargetArgs,
    /// How the store and its keys are reached.
    #[command(flatten)]
    pub source: SourceArgs,
}

/// A state of the backed-up replica set.
#[derive(Debug, Args)]
pub struct TargetArgs {
    /// `latest`, a time such as 2026-12-24T18:00:00Z, or a log index.
    #[arg(long, value_name = "latest|TIME|INDEX", default_value = "latest", value_parser = parse_moment)]
    pub at: Moment,
    /// A backup by its id, without the log after it.
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    pub backup: Option<u64>,
}

impl TargetArgs {
    pub(crate) fn target(&self) -> Target {
        match (self.backup, self.at) {
            (Some(id), _) => Target::Backup(id),
            (None, Moment::Latest) => Target::Latest,
            (None, Moment::Time(time_ms)) => Target::Time(time_ms),
            (None, Moment::Index(index)) => Target::Index(index),
        }
    }
}

/// The backups of one replica set in a store.
#[derive(Debug, Args)]
pub struct SourceArgs {
    /// The id of the backed-up replica set, if the store has several.
    #[arg(long, value_name = "ID")]
    pub cluster: Option<String>,
    /// How the store and its keys are reached.
    #[command(flatten)]
    pub access: StoreAccessArgs,
}

/// How a store and its keys are reached.
#[derive(Debug, Args)]
pub struct StoreAccessArgs {
    /// A customer key whose backups are accepted, besides the configured one; may be given many times. For a
    /// multi-Region key, the ARN of the replica to use.
    #[arg(long, value_name = "ARN")]
    pub cmk: Vec<String>,
    /// Accept backups that were taken with encryption off, which nothing authenticates.
    #[arg(long)]
    pub accept_unencrypted: bool,
    /// The endpoint of another S3 service than AWS.
    #[arg(long, value_name = "URL")]
    pub s3_endpoint: Option<String>,
    /// The Region of a bucket in S3; by default the home Region of the configured key.
    #[arg(long)]
    pub region: Option<String>,
    /// The AWS profile with the credentials for the bucket.
    #[arg(long, value_name = "NAME")]
    pub profile: Option<String>,
    /// A role to assume for a bucket in S3.
    #[arg(long, value_name = "ARN")]
    pub role: Option<String>,
}

/// A store, for commands that need no member.
#[derive(Debug, Args)]
pub struct StoreArgs {
    /// The store: s3://BUCKET/PATH, gs://BUCKET/PATH, `https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH`, or a
    /// directory.
    pub url: String,
    /// A member's configuration, for its customer key, role, logins and endpoints.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The directory of the local provider, for development.
    #[arg(long, value_name = "DIR")]
    pub kms_dir: Option<PathBuf>,
    /// How it and its keys are reached.
    #[command(flatten)]
    pub source: SourceArgs,
}

/// What `cofferd backup` does.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Lists the backups, their keys, and the restorable periods. Needs no key.
    Ls {
        /// The store.
        #[command(flatten)]
        store: StoreArgs,
    },
    /// Prints a collection as extended JSON, one document per line. Its database is first restored below TMPDIR,
    /// encrypted.
    Cat {
        /// The store.
        #[command(flatten)]
        store: StoreArgs,
        /// The collection.
        #[arg(value_name = "DB.COLLECTION")]
        namespace: String,
        /// Which state; by default the last one in which the collection exists.
        #[command(flatten)]
        target: TargetArgs,
    },
    /// Decrypts all backups and their log, and names every object that is missing, corrupted or hidden.
    Verify {
        /// The store.
        #[command(flatten)]
        store: StoreArgs,
    },
    /// Lists every key and replica that decrypts the backups, and asks KMS for its state.
    Keys {
        /// The store.
        #[command(flatten)]
        store: StoreArgs,
    },
    /// Deletes the delete markers and overwrites that hide objects in a bucket with versions. Needs no key.
    Undelete {
        /// The store.
        #[command(flatten)]
        store: StoreArgs,
    },
    /// Deletes expired backups, for members that may not delete. Needs no key.
    Expire {
        /// The store.
        #[command(flatten)]
        store: StoreArgs,
        /// How far back every moment stays restorable, such as 7d.
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
        window: Duration,
        /// The objects are locked: leave those whose locks have not ended.
        #[arg(long)]
        locked: bool,
    },
}
