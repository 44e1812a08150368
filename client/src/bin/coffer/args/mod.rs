//! The arguments of every command.

mod access;
mod backups;
mod dev_kms;
mod import;
mod indexes;
mod keys;
mod kms;
mod members;
mod migrate;
mod policy;
mod queries;
mod search_indexes;
mod tenants;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use coffer_client::ReadConcern;

pub use self::access::{Account, Assignment, Certs, CertsCommand, LoginOptions, User, Validity};
pub use self::backups::{Backup, Lock, Restore, SetBackups};
pub use self::dev_kms::{DevKms, DevKmsCommand, RegionFault};
pub use self::import::{FileType, Import, ImportMode, ParseGrace};
pub use self::indexes::{CreateIndex, Index};
pub use self::keys::{Alerts, AlertsCommand, Audit, Encryption, Keys, KeysCommand};
pub use self::kms::{Change, Kms, SetPolicy, SetRegion};
pub use self::members::{Members, ReplaceMember};
pub use self::migrate::Migrate;
#[cfg(feature = "cli")]
pub use self::migrate::{RunMigration, Sides, TargetSide};
pub use self::policy::Policy;
pub use self::queries::{Aggregate, Bulk, Distinct, Explain, FindAndModify, Queries, RunCommand};
pub use self::search_indexes::{BuildWaiting, SearchIndex};
pub use self::tenants::{Conversion, RestoreTenant, Tenant, TenantKey, TenantPolicy};
pub use self::watch::{Watch, Watched};
use crate::namespace::Namespace;
use crate::output::Format;

/// The members that `make demo` starts.
const DEFAULT_ENDPOINTS: &str = "127.0.0.1:27101,127.0.0.1:27102,127.0.0.1:27103";

/// Shown below `--help` and in the manual page.
pub const EXAMPLES: &str = "\
Examples:
  coffer status
  coffer insert iso.languages '{\"_id\": \"deu\", \"name\": \"German\"}'
  coffer import iso.languages iso_639-3.json --pointer /639-3 --id-field alpha_3
  coffer find iso.languages '{\"name\": \"German\"}'
  coffer index create iso.languages '{\"name\": 1}'
  coffer aggregate iso.languages '[{\"$group\": {\"_id\": \"$type\", \"count\": {\"$sum\": 1}}}]'
  coffer update iso.languages '{\"_id\": \"deu\"}' '{\"$set\": {\"spoken\": true}}'

Specify a collection as DB.COLLECTION. Documents, filters and updates are MongoDB extended JSON v2: inline, as @FILE, or - for \
standard input.

Exit status: 0 done, 1 refused, 2 usage, 3 unreachable or sealed.";

/// The program in one line. The description in `Cargo.toml` covers the whole package, driver included.
const ABOUT: &str = "Query and manage a Coffer replica set, a document database encrypted at rest";

/// The command line of Coffer, a replicated document database that encrypts all data at rest.
#[derive(Debug, Parser)]
#[command(name = "coffer", version, about = ABOUT, long_about = None, after_help = EXAMPLES, propagate_version = true)]
pub struct Args {
    /// Options of every command.
    #[command(flatten)]
    pub global: Global,
    /// The command.
    #[command(subcommand)]
    pub command: Command,
}

/// Options of every command.
#[derive(Debug, ClapArgs)]
pub struct Global {
    /// A replica set member as host:port. Repeat the option or separate members by commas.
    #[arg(
        long = "endpoint",
        value_name = "HOST:PORT",
        env = "COFFER_ENDPOINTS",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINTS,
        global = true
    )]
    pub endpoints: Vec<String>,
    /// Contact only the given endpoints, not the members that they report.
    #[arg(long, global = true)]
    pub only_endpoints: bool,
    /// The output format.
    #[arg(long, value_enum, default_value = "table", global = true)]
    pub output: Format,
    /// Time limit of a call, retries included, such as 500ms, 10s or 2m [default: 10s, or 1m for commands that call
    /// KMS].
    #[arg(long, value_name = "TIME", value_parser = timeout, global = true)]
    pub timeout: Option<Duration>,
    /// How to connect and log in.
    #[command(flatten)]
    pub login: LoginOptions,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the state, role, replication lag and key status of every member, including sealed ones.
    Status {
        /// Also list each member's background jobs, with the last success and the last error of each.
        #[arg(long)]
        jobs: bool,
    },
    /// Manage the customer key (CMK): settings, standby key, Regions, IAM role and policies.
    #[command(subcommand)]
    Kms(Kms),
    /// Show the key hierarchy of every member, without key material. Rotate keys.
    Keys(Keys),
    /// Turn encryption at rest on or off for an existing replica set.
    #[command(subcommand)]
    Encryption(Encryption),
    /// Manage tenants: groups of databases with their own key, limits, restores, exports and erasure.
    #[command(subcommand)]
    Tenant(Tenant),
    /// Set up, take, list and test backups, and manage their keys.
    #[command(subcommand)]
    Backup(Backup),
    /// Restore a database or a collection from the backups, under a new name.
    ///
    /// `cofferd restore` restores a whole replica set.
    Restore(Restore),
    /// Move a running MongoDB replica set to Coffer, or back.
    #[command(subcommand)]
    Migrate(Migrate),
    /// List and acknowledge alerts.
    Alerts(Alerts),
    /// Manage users and their roles.
    #[command(subcommand)]
    User(User),
    /// Create, show, renew and revoke certificates.
    Certs(Certs),
    /// Verify the audit logs of key events and of access.
    #[command(subcommand)]
    Audit(Audit),
    /// Explain an error code, such as CK0034, or the query plan of a command.
    Explain(Explain),
    /// List the most expensive queries, and the indexes that would help.
    Queries(Queries),
    /// Insert documents.
    Insert(Insert),
    /// Find documents.
    Find(Find),
    /// Count documents.
    Count(Count),
    /// Update documents with operators or a pipeline, or replace a document.
    Update(Update),
    /// Delete documents.
    Delete(Delete),
    /// Update or delete one document and print it.
    FindAndModify(FindAndModify),
    /// Run several writes of different kinds in one call.
    Bulk(Bulk),
    /// Run an aggregation pipeline.
    Aggregate(Aggregate),
    /// Print the distinct values of a field.
    Distinct(Distinct),
    /// Print the changes of a collection, a database or all databases as they happen.
    ///
    /// Each event is one line of extended JSON, in every output format. If a member fails, the command continues on
    /// another one, without losing or repeating an event. It ends with Ctrl-C, or when what it watches is dropped or
    /// renamed.
    Watch(Watch),
    /// Manage indexes.
    #[command(subcommand)]
    Index(Index),
    /// Manage the indexes for vector search and text search.
    #[command(subcommand)]
    SearchIndex(SearchIndex),
    /// Show the size and document counts of a collection or a database, as stored on the leader.
    Stats {
        /// The database, or the collection, as DB.COLLECTION.
        #[arg(value_name = "DB or DB.COLLECTION")]
        name: String,
    },
    /// Check a collection's documents and indexes for corruption.
    Validate {
        /// The collection, as DB.COLLECTION.
        #[arg(value_name = "DB.COLLECTION")]
        namespace: Namespace,
    },
    /// Run a MongoDB command and print its reply.
    RunCommand(RunCommand),
    /// Import documents from a JSON, CSV or TSV file.
    ///
    /// JSON files can hold an array, one document per line, or an array inside an object (--pointer). Files can be
    /// compressed with gzip and encoded in UTF-8 or UTF-16.
    ///
    /// An import is safe to repeat: documents without an _id get one derived from their position and content, and
    /// existing documents are counted and left unchanged. Invalid documents are reported; the others are inserted.
    Import(Import),
    /// Export a collection as extended JSON, one document per line.
    Export(Export),
    /// Manage databases.
    #[command(subcommand)]
    Db(Db),
    /// Manage collections.
    #[command(subcommand)]
    Collection(Collection),
    /// Manage replica set members.
    #[command(subcommand)]
    Member(Member),
    /// Compare a database's contents across all members.
    Hash(Hash),
    /// Manage a local replacement for AWS KMS. For development and tests only: anyone who can read the directory has
    /// the keys.
    DevKms(DevKms),
    /// Print a shell completion script.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Write the manual pages to a directory, such as ~/.local/share/man/man1.
    ManPages {
        /// The directory; it is created if it doesn't exist.
        directory: PathBuf,
    },
}

/// The read concern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Read {
    /// Returns all writes acknowledged before the read. Served by the leader.
    Linearizable,
    /// Returns what one member has applied, which may be stale. Served by any member.
    Local,
}

impl From<Read> for ReadConcern {
    fn from(read: Read) -> Self {
        match read {
            Read::Linearizable => Self::Linearizable,
            Read::Local => Self::Local,
        }
    }
}

/// `coffer insert`.
#[derive(Debug, ClapArgs)]
pub struct Insert {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// Documents: JSON, @FILE, or - for standard input. Each argument can hold one document, several, or an array.
    #[arg(value_name = "DOCUMENT", required = true)]
    pub documents: Vec<String>,
    /// Continue after a refused document.
    #[arg(long)]
    pub unordered: bool,
}

/// `coffer find`.
#[derive(Debug, ClapArgs)]
pub struct Find {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The filter: JSON, @FILE, or - for standard input.
    #[arg(default_value = "{}")]
    pub filter: String,
    /// The fields to return, such as '{"name": 1, "_id": 0}'.
    #[arg(long, value_name = "JSON")]
    pub projection: Option<String>,
    /// The sort order, such as '{"name": 1}' or '{"age": -1}'.
    #[arg(long, value_name = "JSON")]
    pub sort: Option<String>,
    /// Skip the first N documents.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub skip: u64,
    /// Print at most N documents; 0: no limit.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub limit: u64,
    /// The index to use: its name, or its fields as JSON.
    #[arg(long, value_name = "INDEX")]
    pub hint: Option<String>,
    /// The read concern.
    #[arg(long, value_enum, default_value = "linearizable")]
    pub read: Read,
    /// Print canonical extended JSON, which preserves all types, instead of relaxed.
    #[arg(long)]
    pub canonical: bool,
}

/// `coffer count`.
#[derive(Debug, ClapArgs)]
pub struct Count {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The filter: JSON, @FILE, or - for standard input.
    #[arg(default_value = "{}")]
    pub filter: String,
    /// The read concern.
    #[arg(long, value_enum, default_value = "linearizable")]
    pub read: Read,
}

/// `coffer update`.
#[derive(Debug, ClapArgs)]
pub struct Update {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The filter: JSON, @FILE, or - for standard input.
    pub filter: String,
    /// Update operators such as '{"$set": {"name": "German"}}', a pipeline, or a replacement document.
    pub update: String,
    /// A filter for the array elements that `$[old]` updates, such as '{"old.year": {"$lt": 2000}}'. Repeat for several
    /// identifiers.
    #[arg(long = "array-filter", value_name = "JSON")]
    pub array_filters: Vec<String>,
    /// Update all matching documents instead of the first.
    #[arg(long)]
    pub many: bool,
    /// Insert a document if none matches.
    #[arg(long)]
    pub upsert: bool,
}

/// `coffer delete`.
#[derive(Debug, ClapArgs)]
pub struct Delete {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The filter: JSON, @FILE, or - for standard input.
    pub filter: String,
    /// Delete all matching documents instead of the first.
    #[arg(long)]
    pub many: bool,
    /// Skip the confirmation for an empty filter.
    #[arg(long)]
    pub yes: bool,
}

/// `coffer export`.
#[derive(Debug, ClapArgs)]
pub struct Export {
    /// The collection, as DB.COLLECTION.
    #[arg(value_name = "DB.COLLECTION")]
    pub namespace: Namespace,
    /// The output file; standard output if omitted or -. An existing file is replaced only when the export is complete.
    pub file: Option<PathBuf>,
    /// The filter: JSON, @FILE, or - for standard input.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub filter: String,
    /// The read concern.
    #[arg(long, value_enum, default_value = "linearizable")]
    pub read: Read,
    /// Write relaxed extended JSON, which is easier to read, instead of canonical, which preserves all types.
    #[arg(long)]
    pub relaxed: bool,
}

/// `coffer db`.
#[derive(Debug, Subcommand)]
pub enum Db {
    /// List databases.
    List,
    /// Drop a database with all its documents, and destroy its keys on every member.
    Drop {
        /// The database.
        database: String,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// `coffer collection`.
#[derive(Debug, Subcommand)]
pub enum Collection {
    /// List the collections of a database.
    List {
        /// The database.
        database: String,
    },
    /// Create an empty collection, and its database if needed.
    Create {
        /// The collection, as DB.COLLECTION.
        #[arg(value_name = "DB.COLLECTION")]
        namespace: Namespace,
    },
    /// Drop a collection with all its documents.
    Drop {
        /// The collection, as DB.COLLECTION.
        #[arg(value_name = "DB.COLLECTION")]
        namespace: Namespace,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// `coffer member`.
#[derive(Debug, Subcommand)]
pub enum Member {
    /// List the members of the replica set.
    List,
    /// Add a member as a non-voting learner. Its cofferd must be running.
    Add {
        /// Its id, which must never have been used before.
        id: u64,
        /// The address at which clients and members reach it, as host:port.
        address: String,
    },
    /// Promote a learner that has caught up to a voter.
    Promote {
        /// Its id.
        id: u64,
    },
    /// Remove a member permanently. Its id can't be reused.
    Remove {
        /// Its id.
        id: u64,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Replace a member by a new one, whose cofferd must be running.
    ///
    /// Adds the new member, waits until it has caught up, which can take hours, and promotes it. The old member is
    /// removed last if it still answers and has another address, and otherwise first. After an interruption, run the same
    /// command again.
    Replace(ReplaceMember),
    /// Change the addresses of members, each of which must already answer at its new address.
    ///
    /// If the leader's own address has changed, give its new address with --endpoint.
    SetAddress {
        /// A member's id and its new address.
        #[arg(required = true, value_name = "ID=HOST:PORT", value_parser = members::id_and_address)]
        addresses: Vec<(u64, String)>,
    },
    /// Show the members' tags and how far each member is behind, or replace the tags of one member.
    ///
    /// Drivers select members by these tags, with readPreferenceTags. A learner whose tag `region` no voter has is a standby.
    Tags {
        /// The member whose tags are replaced.
        #[arg(requires = "change")]
        id: Option<u64>,
        /// All tags that the member shall have.
        #[arg(value_name = "NAME=VALUE", value_parser = members::tag, group = "change")]
        tags: Vec<(String, String)>,
        /// Remove all tags of the member.
        #[arg(long, requires = "id", group = "change")]
        clear: bool,
    },
    /// Check that each standby could take over, with its key and its tenants. Changes nothing.
    Drill,
    /// Make the standbys of a Region the voters, and the voters standbys, without losing a write.
    ///
    /// After an interruption, run the same command again. To go back, name the former Region.
    SwitchOver {
        /// The tag `region` of the members that shall vote.
        region: String,
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Put the leader's release in force, although members hold an older one. There is no way back.
    FinishUpgrade,
    /// Transfer leadership to another member.
    TransferLeader {
        /// The new leader's id [default: the voter that can serve the most].
        id: Option<u64>,
    },
    /// Confirm that the members' clocks are right after they have jumped. They must agree with this machine's clock.
    ConfirmTime {
        /// Skip the confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// `coffer hash`.
#[derive(Debug, ClapArgs)]
pub struct Hash {
    /// The database.
    pub database: String,
    /// One of its collections [default: all].
    pub collection: Option<String>,
}

fn timeout(text: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text)
        .map_err(|error| format!("{error}; write a number with its unit, such as 500ms, 10s or 2m"))?;
    // Longer times are a mistake, and overflow the eight digits of `grpc-timeout`.
    if duration.is_zero() || duration > Duration::from_secs(864_000) {
        return Err("must be between 1ms and 10 days".into());
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_commands_are_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn the_health_check_of_the_container_is_a_command() {
        let recipe = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../config/Dockerfile");
        let recipe = std::fs::read_to_string(recipe).unwrap();
        let (_, command) =
            recipe.lines().find(|line| line.starts_with("HEALTHCHECK")).unwrap().split_once("CMD ").unwrap();
        let command: Vec<String> = serde_json::from_str(command).unwrap();
        assert_matches!(Args::try_parse_from(command).unwrap().command, Command::Status { jobs: false });
    }

    #[test]
    fn endpoints_are_repeated_or_separated_by_commas() {
        let args = Args::parse_from(["coffer", "--endpoint", "a:1,b:2", "status", "--endpoint", "c:3"]);
        // If a global option is given on both sides of the command, the inner one counts.
        assert_eq!(args.global.endpoints, ["c:3"]);
        let args = Args::parse_from(["coffer", "status", "--endpoint", "a:1,b:2", "--endpoint", "c:3"]);
        assert_eq!(args.global.endpoints, ["a:1", "b:2", "c:3"]);
    }

    #[test]
    fn regions_are_repeated_or_separated_by_commas() {
        let regions = |arguments: &[&str]| {
            let all = ["coffer", "dev-kms", "--dir", "kms", "create"].iter().chain(arguments);
            match Args::parse_from(all).command {
                Command::DevKms(DevKms { command: DevKmsCommand::Create { regions, .. }, .. }) => {
                    regions.iter().map(ToString::to_string).collect::<Vec<_>>()
                }
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(regions(&[]), ["eu-central-1"]);
        assert_eq!(regions(&["--region", "eu-west-1,us-east-1"]), ["eu-west-1", "us-east-1"]);
        assert_eq!(regions(&["--region", "eu-west-1", "--region", "us-east-1"]), ["eu-west-1", "us-east-1"]);
    }

    #[test]
    fn times_have_a_unit_and_limits() {
        assert_eq!(timeout("1m 30s"), Ok(Duration::from_secs(90)));
        for wrong in ["10", "0s", "1year", "soon"] {
            assert!(timeout(wrong).is_err(), "{wrong}");
        }
    }
}
