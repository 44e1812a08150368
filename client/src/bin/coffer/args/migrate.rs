//! The arguments of `coffer migrate`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// The steps of a migration.
#[derive(Debug, Subcommand)]
pub enum Migrate {
    /// Show what will move, what won't and why, and how large it is. Changes nothing.
    Check {
        #[command(flatten)]
        sides: Sides,
        /// Check for a `run --drop`.
        #[arg(long)]
        drop: bool,
        /// Read only definitions. Otherwise every document of a MongoDB is read, to find those that Coffer would refuse.
        #[arg(long)]
        skip_documents: bool,
    },
    /// Copy everything, and then follow the source's changes. Run it again to continue after any interruption.
    Run(RunMigration),
    /// Compare both sides by content, and name what differs. The source can be written meanwhile.
    Verify(Sides),
    /// After the source's writers have stopped: bring over their last changes, verify, and end the migration.
    ///
    /// If it fails, a `run` that is running goes on. If it succeeds, no `run` writes to these collections again.
    Finish {
        #[command(flatten)]
        sides: Sides,
        /// Compare every document while the writers wait, also those that `verify` has found equal.
        #[arg(long)]
        full: bool,
        #[command(flatten)]
        earlier: EarlierRun,
    },
    /// If the source is lost: end the migration with what the target has, and switch on its expiry and caps.
    ///
    /// Nothing is compared. The target can lack the last changes of the source, and have a part of a transaction.
    Promote {
        #[command(flatten)]
        target: TargetSide,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        earlier: EarlierRun,
    },
}

/// What only the operator can know about an earlier `run`.
#[derive(Debug, Args)]
pub struct EarlierRun {
    /// Go on although an earlier `run` has stopped in the middle of a write to MongoDB. Make sure that its process has
    /// ended: one that is only paused would still send that write.
    #[arg(long)]
    pub earlier_run_ended: bool,
}

/// The replica set that is written.
#[derive(Debug, Args)]
pub struct TargetSide {
    /// The connection string of the target, such as a MongoDB for the way back [default: the set of --endpoint].
    #[arg(long, value_name = "TARGET")]
    pub to: Option<String>,
    /// A file with the password for --to; otherwise it comes from COFFER_TARGET_PASSWORD, or the terminal.
    #[arg(long, value_name = "FILE", env = "COFFER_TARGET_PASSWORD_FILE")]
    pub target_password_file: Option<PathBuf>,
}

/// The two replica sets, and what moves between them.
#[derive(Debug, Args)]
pub struct Sides {
    /// The connection string of the source, without a password: 'mongodb://USER@HOST:27017/?replicaSet=rs0&tls=true'.
    pub source: String,
    /// A file with the source's password; otherwise it comes from COFFER_SOURCE_PASSWORD, or the terminal.
    #[arg(long, value_name = "FILE", env = "COFFER_SOURCE_PASSWORD_FILE")]
    pub source_password_file: Option<PathBuf>,
    #[command(flatten)]
    pub target: TargetSide,
    /// Move only this DB or DB.COLLECTION, with * for any text. Can be repeated; later commands remember it.
    #[arg(long, value_name = "PATTERN")]
    pub include: Vec<String>,
    /// Leave out this DB or DB.COLLECTION. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    pub exclude: Vec<String>,
    /// Leave out users and roles.
    #[arg(long)]
    pub skip_users: bool,
    /// Leave out search indexes, and leave those of the target as they are.
    #[arg(long)]
    pub skip_search_indexes: bool,
    /// Split the collections of one database by this field, into a database for each tenant. Users and roles don't move.
    #[arg(long, value_name = "FIELD", requires_all = ["into", "include"])]
    pub split_by: Option<String>,
    /// The name of a tenant's database, such as 't_{tenant}'.
    #[arg(long, value_name = "NAME", requires = "split_by")]
    pub into: Option<String>,
    /// Move only the documents with this value in the field. Can be repeated.
    #[arg(long, value_name = "VALUE", requires = "split_by")]
    pub tenant: Vec<String>,
}

/// `coffer migrate run`.
#[derive(Debug, Args)]
pub struct RunMigration {
    #[command(flatten)]
    pub sides: Sides,
    /// Replace the collections, users and roles of the target that the source has too; never what a finished migration
    /// has moved.
    #[arg(long)]
    pub drop: bool,
    /// Don't ask for confirmation.
    #[arg(long)]
    pub yes: bool,
    /// Copy this DB or DB.COLLECTION anew, after `verify` has found a difference. Can be repeated.
    #[arg(long, value_name = "PATTERN")]
    pub recopy: Vec<String>,
    /// Copy everything anew, after the source's history has run out.
    #[arg(long)]
    pub restart: bool,
    /// Collections that are copied at once.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub parallel: u8,
}
