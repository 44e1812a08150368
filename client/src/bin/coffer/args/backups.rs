//! `coffer backup` and `coffer restore`.

use clap::{Args as ClapArgs, Subcommand, ValueEnum};
use coffer_keyring::moment::{Moment, parse_moment, parse_time};

/// `coffer backup`.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Set up backups, or change their store, schedule or retention. Every member tests a new store first.
    Set(Box<SetBackups>),
    /// Take a backup and wait for it.
    Now {
        /// Keep it for this long, such as 90d [default: as --keep of `coffer backup set`].
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        keep: Option<u64>,
        /// Store all data, not only what has changed.
        #[arg(long)]
        full: bool,
        /// A note for the list. It is readable in the store without a key.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        description: String,
        /// Return when it has started.
        #[arg(long)]
        no_wait: bool,
    },
    /// List the backups and the periods that can be restored.
    List {
        /// Instead list the writes around a time, and the drops within a minute of it, with their log indexes.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        around: Option<i64>,
    },
    /// Show the settings, how far the log is shipped, and what is running or failing.
    Progress,
    /// Ship the log now, and wait until all acknowledged writes are in the store.
    Flush,
    /// Stop taking, shipping and deleting backups. Moments during the pause can never be restored.
    Pause,
    /// Continue after a pause, with a full backup.
    Resume,
    /// Have a member restore the newest backup with its log, and compare the result with its own data.
    Verify,
    /// List the customer keys that backups need.
    Keys,
    /// Move backups to another customer key, so that the old one is no longer needed.
    Rewrap {
        /// The old key.
        #[arg(long, value_name = "ARN")]
        from: String,
        /// The new key [default: the replica set's].
        #[arg(long, value_name = "ARN")]
        to: Option<String>,
    },
    /// Delete a backup, a chain, or everything that was stored with encryption off.
    Delete {
        /// What to delete.
        #[command(flatten)]
        target: DeleteTarget,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Make a dropped database unreadable in all backups.
    Shred {
        /// Its name.
        #[arg(value_name = "DB")]
        database: String,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Forget a former store that no longer exists, so that its backups no longer count as needing their keys.
    Forget {
        /// Its URL.
        url: String,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// `coffer backup delete`.
#[derive(Debug, ClapArgs)]
#[group(required = true, multiple = false)]
pub struct DeleteTarget {
    /// The id of a backup. The last one of a chain takes the chain's log with it.
    #[arg(value_name = "BACKUP")]
    pub backup: Option<u64>,
    /// A chain: a full backup, its increments, and their log.
    #[arg(long, value_name = "ID")]
    pub chain: Option<u64>,
    /// All backups and all log that need no key.
    #[arg(long)]
    pub unencrypted: bool,
}

/// `coffer backup set`.
#[derive(Debug, ClapArgs)]
#[group(required = true, multiple = true)]
pub struct SetBackups {
    /// The store: s3://BUCKET/PATH, gs://BUCKET/PATH, `https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH`, or the
    /// absolute path of a directory that all members share.
    #[arg(long, value_name = "URL")]
    pub to: Option<String>,
    /// The endpoint of another S3 service than AWS.
    #[arg(long, value_name = "URL", requires = "to")]
    pub s3_endpoint: Option<String>,
    /// The Region of a bucket in S3 [default: the home Region of a customer key in AWS, else us-east-1].
    #[arg(long, requires = "to")]
    pub region: Option<String>,
    /// The profile in the members' AWS configuration with the credentials for the bucket.
    #[arg(long, value_name = "NAME", requires = "to")]
    pub profile: Option<String>,
    /// A role to assume for a bucket in S3.
    #[arg(long, value_name = "ARN", requires = "to")]
    pub role: Option<String>,
    /// Lock objects while backups need them. The bucket needs Object Lock in S3, object retention in Google, or
    /// version-level immutability in Azure. A change starts a full backup [default: the present lock].
    #[arg(long, value_enum, requires = "to")]
    pub lock: Option<Lock>,
    /// The time between backups [initially: 1d].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub every: Option<u64>,
    /// How long each backup is kept [initially: 7d].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub keep: Option<u64>,
    /// How long the first backup of each week is kept [initially: 35d].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub keep_weekly: Option<u64>,
    /// How long the first full backup of each month is kept [initially: 365d].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub keep_monthly: Option<u64>,
    /// How far back every moment can be restored [initially: 7d].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub window: Option<u64>,
    /// Whether the members delete expired backups [initially: true].
    #[arg(long, value_name = "true|false", hide_possible_values = true)]
    pub expire: Option<bool>,
}

/// The modes of a lock on objects.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Lock {
    /// New objects are not locked.
    None,
    /// Users with a special permission can lift it.
    Governance,
    /// Nobody can lift it.
    Compliance,
}

/// `coffer restore`.
#[derive(Debug, ClapArgs)]
pub struct Restore {
    /// What to restore. `accept` without --as lets documents expire again after `cofferd restore`.
    #[arg(value_name = "DB|DB.COLLECTION|accept")]
    pub source: String,
    /// The new name: of a database, or for a collection DB.COLLECTION or a name in the same database.
    #[arg(long = "as", value_name = "NAME")]
    pub name: Option<String>,
    /// `latest`, a time such as 2026-12-24T18:00:00Z, or a log index. Of something that was dropped, `latest` is the last
    /// state before that.
    #[arg(long, value_name = "latest|TIME|INDEX", default_value = "latest", value_parser = parse_moment, requires = "name")]
    pub at: Moment,
    /// A backup by its id, without the log after it.
    #[arg(long, value_name = "ID", conflicts_with = "at", requires = "name")]
    pub backup: Option<u64>,
    /// Return when it has started.
    #[arg(long, requires = "name")]
    pub no_wait: bool,
}

pub(super) fn seconds(text: &str) -> Result<u64, String> {
    let time = humantime::parse_duration(text.trim())
        .map_err(|_| "expected a number with a unit, such as 12h, 7d or 1y".to_owned())?;
    Ok(time.as_secs() + u64::from(time.subsec_nanos() > 0))
}
