//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Parser, Subcommand};
use url::Url;

/// The REST API and web console for the owners of Coffer's customer keys.
#[derive(Parser)]
#[command(version)]
pub struct Args {
    /// The configuration file.
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "COFFER_ADMIN_CONFIG",
        default_value = "coffer-admin.toml"
    )]
    pub config: PathBuf,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Create the configuration file, with keys and certificates beside it. The replica set will store the records.
    Init(Init),
    /// Create an organization owner, or give one a new password and remove the second factor.
    AddOwner(Owner),
    /// Serve the API and the console.
    Serve,
    /// Create a certificate and a user on another replica set, so that it can be adopted.
    Enroll {
        /// The name of these credentials.
        name: String,
        #[command(flatten)]
        set: ReplicaSet,
    },
    /// Continue with records that were restored from a backup, on this replica set. Stop the server first.
    Recover(ReplicaSet),
    /// Print the completions for a shell.
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Write the manual pages.
    ManPages {
        /// Their directory.
        directory: PathBuf,
    },
}

#[derive(clap::Args)]
pub struct ReplicaSet {
    /// Its members, separated by commas.
    #[arg(long, value_name = "HOST:PORT", env = "COFFER_ENDPOINTS", value_delimiter = ',', required = true)]
    pub endpoints: Vec<String>,
    /// The directory with its ca.pem, ca.key and operator.pem, from `cofferd init`. Leave it out if it has no TLS.
    #[arg(long, value_name = "DIRECTORY")]
    pub certs: Option<PathBuf>,
    /// Let the console manage the replica set's database users. Project owners can then give themselves access to all its data.
    #[arg(long)]
    pub database_users: bool,
}

#[derive(clap::Args)]
pub struct Init {
    #[command(flatten)]
    pub set: ReplicaSet,
    /// The console's address for people [default: localhost, with the port of --listen].
    #[arg(long)]
    pub url: Option<Url>,
    /// Where to listen.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8443")]
    pub listen: SocketAddr,
    /// Where to keep local state, relative to the configuration file.
    #[arg(long, value_name = "DIRECTORY", default_value = "state")]
    pub state_dir: String,
}

#[derive(clap::Args)]
pub struct Owner {
    /// The address that the owner signs in with.
    pub email: String,
    /// The organization, which is created if it is the first one.
    #[arg(long, value_name = "NAME")]
    pub organization: String,
    /// Create it although there are other organizations.
    #[arg(long)]
    pub another: bool,
    /// Read the password from this file instead of asking for it.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Also create an API key with the role ORG_OWNER, and print it as JSON.
    #[arg(long)]
    pub api_key: bool,
}
