//! The options for TLS and logins, `coffer user` and `coffer certs`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

/// How to connect and log in.
#[derive(Debug, Args)]
#[command(next_help_heading = "TLS and login")]
pub struct LoginOptions {
    /// Use TLS, and trust the CAs in this PEM file.
    #[arg(long, value_name = "FILE", env = "COFFER_CA_FILE", global = true)]
    pub ca_file: Option<PathBuf>,
    /// Use TLS, and trust the system's CAs unless there is --ca-file.
    #[arg(long, global = true)]
    pub tls: bool,
    /// Log in with the certificate and key in this PEM file.
    #[arg(long, value_name = "FILE", env = "COFFER_CERTIFICATE_FILE", global = true)]
    pub certificate_file: Option<PathBuf>,
    /// Log in as this user. The password comes from --password-file, COFFER_PASSWORD, or the terminal.
    #[arg(long, value_name = "NAME", env = "COFFER_USER", global = true)]
    pub user: Option<String>,
    /// The database that this user was created in.
    #[arg(long, value_name = "DB", env = "COFFER_AUTH_DB", default_value = "admin", global = true)]
    pub auth_db: String,
    /// A file that contains the password.
    #[arg(long, value_name = "FILE", env = "COFFER_PASSWORD_FILE", global = true)]
    pub password_file: Option<PathBuf>,
}

/// The user that a command is about.
#[derive(Debug, Args)]
pub struct Account {
    /// The user's name, or the subject of its certificate, such as CN=ada.
    pub name: String,
    /// The database of the user [default: admin, or $external for a subject].
    #[arg(long, value_name = "DB")]
    pub db: Option<String>,
}

/// The source of a new password.
#[derive(Debug, Args)]
pub struct NewPassword {
    /// A file that contains the new password; otherwise it comes from COFFER_NEW_PASSWORD, or the terminal.
    #[arg(long, value_name = "FILE")]
    pub new_password_file: Option<PathBuf>,
}

/// A user with roles.
#[derive(Debug, Args)]
pub struct Assignment {
    #[command(flatten)]
    pub account: Account,
    /// Roles: ROLE@DB, such as readWrite@shop, or a role of the replica set, such as monitor.
    #[arg(value_name = "ROLE", required = true)]
    pub roles: Vec<String>,
}

/// `coffer user`.
#[derive(Debug, Subcommand)]
pub enum User {
    /// List users with their roles.
    List {
        /// Only those of this database.
        #[arg(long, value_name = "DB")]
        db: Option<String>,
    },
    /// Create a user with a password, or for the subject of a certificate.
    Create {
        #[command(flatten)]
        assignment: Assignment,
        #[command(flatten)]
        password: NewPassword,
    },
    /// Set the password of a user.
    Password {
        #[command(flatten)]
        account: Account,
        #[command(flatten)]
        password: NewPassword,
    },
    /// Give roles to a user.
    Grant(Assignment),
    /// Take roles from a user.
    Revoke(Assignment),
    /// Remove a user. Its open connections lose their rights.
    Drop {
        #[command(flatten)]
        account: Account,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// List the roles with what they allow.
    Roles,
    /// Show who is logged in, with which roles.
    Whoami,
}

/// `coffer certs`.
#[derive(Debug, Args)]
pub struct Certs {
    /// The directory of the CA, where new certificates are written.
    #[arg(long, value_name = "DIR", default_value = "certs", global = true)]
    pub dir: PathBuf,
    #[command(subcommand)]
    pub command: CertsCommand,
}

/// The validity of a new certificate.
#[derive(Clone, Copy, Debug, Args)]
pub struct Validity {
    /// Days until it expires [default: 730, and 14 fewer for each further member].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: Option<u32>,
}

/// What `coffer certs` does.
#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Create a CA for an existing replica set.
    CreateCa {
        /// The value of cluster.id in the members' configuration.
        cluster_id: String,
    },
    /// Create the certificate of a member.
    CreateMember {
        /// The member's id.
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
        /// The DNS names and IP addresses that clients reach it by.
        #[arg(value_name = "HOST", required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        validity: Validity,
    },
    /// Create a certificate with the subject CN=NAME, for a user or an operator.
    CreateClient {
        /// The name.
        name: String,
        #[command(flatten)]
        validity: Validity,
    },
    /// Create the certificate that browsers see of the console, as website.pem.
    CreateWebsite {
        /// The DNS names and IP addresses in the console's URL.
        #[arg(required = true)]
        hosts: Vec<String>,
        #[command(flatten)]
        validity: Validity,
    },
    /// Show subjects, hosts and dates.
    Show {
        /// PEM files [default: all in the directory].
        files: Vec<PathBuf>,
    },
    /// Replace a certificate and its key by new ones with the same names.
    Renew {
        /// Its file.
        file: PathBuf,
        #[command(flatten)]
        validity: Validity,
    },
    /// Add a certificate to the revocation list, crl.pem.
    Revoke {
        /// Its file.
        file: PathBuf,
    },
}
