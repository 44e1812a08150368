//! `coffer keys`, `coffer encryption`, `coffer alerts` and `coffer audit`.

use clap::{Args as ClapArgs, Subcommand};

use super::members::Members;

/// `coffer keys`.
#[derive(Debug, ClapArgs)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Keys {
    /// Whose keys are shown [default: all members].
    #[command(flatten)]
    pub members: Members,
    /// What to do.
    #[command(subcommand)]
    pub command: Option<KeysCommand>,
}

/// The commands of `coffer keys`.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Rotate the master keys of all members, one after the other. No data is rewritten.
    RotateMaster {
        /// Rotate only this member's master key.
        #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
        member: Option<u64>,
        /// Wait until the rotation is complete.
        #[arg(long)]
        wait: bool,
    },
    /// Rotate a database's key on every member and re-encrypt its files.
    RotateDatabase {
        /// The database.
        database: String,
        /// Wait until the rotation is complete.
        #[arg(long)]
        wait: bool,
    },
    /// Show running and pending key operations.
    Progress,
    /// Postpone the next scheduled rotation of master keys.
    Defer {
        /// By how many days from now; 0 cancels the deferral.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=365))]
        days: u32,
    },
}

/// The commands of `coffer encryption`.
#[derive(Debug, Subcommand)]
pub enum Encryption {
    /// Encrypt the data of every member, one after the other. The replica set stays available.
    Enable {
        /// Wait until all members are done.
        #[arg(long)]
        wait: bool,
    },
    /// Decrypt the data of every member. Each member's configuration must allow it.
    Disable {
        /// Wait until all members are done.
        #[arg(long)]
        wait: bool,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Show which members' data is encrypted, and the progress of a change.
    Status,
}

/// `coffer alerts`.
#[derive(Debug, ClapArgs)]
#[command(args_conflicts_with_subcommands = true)]
pub struct Alerts {
    /// Include resolved alerts.
    #[arg(long)]
    pub history: bool,
    /// Which members are asked [default: all].
    #[command(flatten)]
    pub members: Members,
    /// What to do.
    #[command(subcommand)]
    pub command: Option<AlertsCommand>,
}

/// The commands of `coffer alerts`.
#[derive(Debug, Subcommand)]
pub enum AlertsCommand {
    /// Acknowledge an alert.
    Ack {
        /// The alert's id, as shown by `coffer alerts`.
        id: String,
        /// Who acknowledges it.
        #[arg(long, value_name = "NAME", env = "USER", hide_env = true)]
        by: String,
    },
}

/// The commands of `coffer audit`.
#[derive(Debug, Subcommand)]
pub enum Audit {
    /// Verify a member's audit log: its hash chain, its authentication codes, and its head as recorded by the replica
    /// set.
    ///
    /// Without --member or --all, the first endpoint that answers verifies its log. Exits with status 1 if a log is
    /// invalid, and with 3 if one could not be checked.
    Verify(Members),
}
