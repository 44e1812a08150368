//! `coffer dev-kms`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand, ValueEnum};
use coffer_keyring::kms::{KeyName, Region};

/// `coffer dev-kms`.
#[derive(Debug, ClapArgs)]
pub struct DevKms {
    /// The directory. It is created with the first key.
    #[arg(long, value_name = "DIR")]
    pub dir: PathBuf,
    /// What to do.
    #[command(subcommand)]
    pub command: DevKmsCommand,
}

/// The commands of `coffer dev-kms`. A key is named by its ARN, whose Region selects the replica.
#[derive(Debug, Subcommand)]
pub enum DevKmsCommand {
    /// Create a multi-Region key and print its ARN in each Region.
    Create {
        /// The primary's Region, then the replicas' Regions. Repeat the option or separate Regions by commas.
        #[arg(long = "region", value_name = "REGION", default_value = "eu-central-1", value_delimiter = ',')]
        regions: Vec<Region>,
        /// Create a single-Region key.
        #[arg(long)]
        single_region: bool,
    },
    /// Replicate a multi-Region key to another Region and print the replica's ARN.
    Replicate {
        /// The key.
        arn: KeyName,
        /// The Region of the replica.
        #[arg(long, value_name = "REGION")]
        region: Region,
    },
    /// Disable a key. Members that need it shut down.
    Disable {
        /// The key.
        arn: KeyName,
    },
    /// Enable a key.
    Enable {
        /// The key.
        arn: KeyName,
    },
    /// Schedule the deletion of a key. The key is unusable immediately.
    ScheduleDeletion {
        /// The key.
        arn: KeyName,
        /// Waiting period in days, 7 to 30.
        #[arg(long, default_value_t = 30)]
        days: u32,
    },
    /// Cancel the deletion of a key. The key stays disabled until you enable it.
    CancelDeletion {
        /// The key.
        arn: KeyName,
    },
    /// Rotate the key material, as the automatic rotation of KMS does.
    Rotate {
        /// The key.
        arn: KeyName,
    },
    /// Simulate an outage of a Region: connections are refused.
    Outage {
        /// The Region.
        region: Region,
    },
    /// Simulate a fault of a Region: throttling, server errors, denied access, no answers, slow answers or an outage.
    Fail {
        /// The Region.
        region: Region,
        /// The fault.
        #[arg(value_enum)]
        how: RegionFault,
        /// With `slow`: the delay of each answer in milliseconds.
        #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=60_000))]
        millis: u64,
    },
    /// End the simulated fault of a Region.
    Restore {
        /// The Region.
        region: Region,
    },
    /// List the keys, and the simulated faults of their Regions.
    List,
}

/// A simulated fault of a Region.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum RegionFault {
    /// Connections are refused.
    Outage,
    /// Requests are accepted and never answered.
    BlackHole,
    /// Requests are throttled.
    Throttled,
    /// Requests fail with an internal error (500).
    Error,
    /// Access is denied.
    Denied,
    /// Answers are delayed.
    Slow,
}
