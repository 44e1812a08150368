//! `coffer tenant`.

use std::path::PathBuf;

use clap::{ArgGroup, Args as ClapArgs, Subcommand};
use coffer_keyring::kms::{IamArn, KeyArn};
use coffer_keyring::moment::{Moment, parse_moment};

use super::backups::seconds;
use super::kms::role;

/// `coffer tenant`.
#[derive(Debug, Subcommand)]
pub enum Tenant {
    /// Add a tenant. Databases with its names are created under its key; those that exist are converted, for good.
    Create {
        /// Lower-case letters, digits, - and _.
        name: String,
        /// Names of databases, or prefixes such as 'acme_*'.
        #[arg(long, required = true, value_name = "NAME", num_args = 1.., value_delimiter = ',')]
        databases: Vec<String>,
        /// Its customer key. Without one, the tenant's administrator can name it through a link from the console.
        #[command(flatten)]
        key: TenantKey,
        /// Start under a key that the replica set manages. It serves at once, and a customer key can replace it later.
        #[arg(long, conflicts_with = "TenantKey")]
        managed: bool,
        #[command(flatten)]
        conversion: Conversion,
    },
    /// Show or set the rule by which the first write to a database creates its tenant, under a managed key.
    Rule {
        /// A database name with {tenant} in it, such as 't_{tenant}' or '{tenant}_*'.
        rule: Option<String>,
        /// End the rule.
        #[arg(long, conflicts_with = "rule")]
        off: bool,
    },
    /// Change a tenant's patterns or its quota, or let its link replace its key.
    #[command(group = ArgGroup::new("change").required(true).multiple(true))]
    Set {
        /// The tenant.
        name: String,
        /// All its patterns. Databases that only the new ones match are converted, for good. Users that were created under
        /// names that leave the tenant are dropped.
        #[arg(long, group = "change", value_name = "NAME", num_args = 1.., value_delimiter = ',')]
        databases: Vec<String>,
        /// The stored size from which inserts and updates are refused, such as 10GiB; `none` ends the quota.
        #[arg(long, group = "change", value_name = "SIZE", value_parser = quota)]
        quota: Option<u64>,
        /// Whether the holder of its link may replace its customer key, once and within 14 days.
        #[arg(long, group = "change", value_name = "true|false")]
        link_replaces_key: Option<bool>,
        #[command(flatten)]
        conversion: Conversion,
    },
    /// Refuse all requests for a tenant's data.
    Suspend {
        /// The tenant.
        name: String,
    },
    /// End a tenant's suspension.
    Resume {
        /// The tenant.
        name: String,
    },
    /// List the tenants and their states.
    List {
        /// Also those that were removed or erased.
        #[arg(long)]
        removed: bool,
    },
    /// Show what each tenant stores, and what it has used since the members started.
    Usage,
    /// Show a tenant: its state on each member, its keys, and what its key service must allow.
    Show {
        /// The tenant.
        name: String,
        /// Show it also if it was removed.
        #[arg(long)]
        removed: bool,
    },
    /// Print the AWS policies for a tenant: the one for your members, and those for the tenant's role.
    Policy(TenantPolicy),
    /// Have every member log in and use a tenant's key now. Ends with status 1 if one can't.
    Test {
        /// The tenant.
        name: String,
    },
    /// Move a tenant to another customer key. The present one must still work.
    SetKey {
        /// The tenant.
        name: String,
        /// The new customer key.
        #[command(flatten)]
        key: TenantKey,
    },
    /// Make a new version of a tenant's key, and re-encrypt its files.
    Rotate {
        /// The tenant.
        name: String,
    },
    /// Restore all databases of a tenant to one moment, or bring back a removed tenant.
    Restore(RestoreTenant),
    /// Write all databases of a tenant, as of one moment, into an archive for `mongorestore --archive`. It is not encrypted.
    ///
    /// Load it with `mongorestore --archive=FILE --stopOnError --bypassDocumentValidation`. Without these options, mongorestore
    /// skips documents that are older than a validator, and still ends with status 0.
    ///
    /// `mongorestore` skips the search indexes in the file. Create them afterwards with `coffer search-index restore`.
    Export {
        /// The tenant.
        name: String,
        /// The archive; - for standard output.
        file: PathBuf,
    },
    /// Refuse a tenant's requests, and after a waiting time destroy its data on all members and in all backups.
    Erase {
        /// The tenant.
        name: String,
        /// How long the erasure can be cancelled, counted from its first order [default: 7d].
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        after: Option<u64>,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Cancel a tenant's erasure during its waiting time.
    CancelErasure {
        /// The tenant.
        name: String,
    },
    /// Print the signed receipt for a tenant's erasure.
    Receipt {
        /// The tenant.
        name: String,
    },
    /// Print the public key that verifies receipts.
    ReceiptKey,
    /// Check a receipt, without a connection. Ends with status 1 if its signature is wrong, or if something is pending.
    VerifyReceipt {
        /// The receipt.
        file: PathBuf,
        /// The replica set's public key, from `coffer tenant receipt-key` or the tenant's page.
        #[arg(long, value_name = "FILE")]
        public_key: PathBuf,
    },
    /// List the members and the stores of backups that have held tenants' keys.
    Places {
        /// Only the places of this tenant, with those that its cleanup waits for.
        name: Option<String>,
    },
    /// State that former members or stores are wiped or destroyed. Cleanups stop waiting for them, and receipts list them as attested.
    Attest {
        /// Their ids, from `coffer tenant places`.
        #[arg(required = true, value_name = "PLACE")]
        places: Vec<String>,
        /// The person who answers for the statement. Tenants see this name in their receipts.
        #[arg(long, value_name = "NAME")]
        by: String,
        /// What was done, such as 'disk shredded, ticket 4711'. Tenants see this text too.
        #[arg(long, value_name = "TEXT")]
        statement: String,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Free the names of a removed or erased tenant, and take away all rights on them. It can't be restored afterwards.
    Release {
        /// The tenant.
        name: String,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Remove a tenant. Its backups stay, and its names are refused until they are released or given to a new tenant.
    Remove {
        /// The tenant.
        name: String,
        /// Drop its databases and destroy their keys, also if they are locked. Refused while backups are paused or failing,
        /// unless its key is revoked.
        #[arg(long)]
        drop_databases: bool,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// `coffer tenant policy`.
#[derive(Debug, ClapArgs)]
pub struct TenantPolicy {
    /// The tenant. Without one, only the policy that lets your members assume tenants' roles is printed.
    pub name: Option<String>,
    /// The key that the tenant is going to use [default: its present key].
    #[arg(long, value_name = "ARN", value_parser = KeyArn::parse, requires = "name")]
    pub key: Option<KeyArn>,
    /// The role for that key [default: the tenant's role if its key stays in the same account, or else a new role].
    #[arg(long, value_name = "ARN", value_parser = role, requires = "name")]
    pub role_arn: Option<IamArn>,
    /// The IAM roles or users of the members, or their account's root, separated by commas [default: as the members report them].
    #[arg(long, value_name = "ARN", value_delimiter = ',')]
    pub identity: Vec<IamArn>,
}

/// What to do about existing databases that new patterns match.
#[derive(Debug, ClapArgs)]
pub struct Conversion {
    /// Only list the databases that would be converted, and the patterns that would leave.
    #[arg(long, requires = "databases")]
    pub dry_run: bool,
    /// Don't ask before converting databases, or before names leave the tenant. Without a terminal, both need this option.
    #[arg(long)]
    pub yes: bool,
}

/// `coffer tenant restore`.
#[derive(Debug, ClapArgs)]
pub struct RestoreTenant {
    /// The tenant.
    pub name: String,
    /// A time such as 2026-12-24T18:00:00Z, or a log index. For a removed tenant, the default is its last state.
    #[arg(long, value_name = "TIME|INDEX", value_parser = parse_moment)]
    pub at: Option<Moment>,
    /// A backup by its id, without the log after it.
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    pub backup: Option<u64>,
    /// Keep the present databases, and restore each beside it, with this after its name [default: ~restored].
    #[arg(long, value_name = "SUFFIX", num_args = 0..=1, require_equals = true, default_missing_value = coffer_client::tenants::RESTORED_SUFFIX)]
    pub beside: Option<String>,
    /// Leave out expireAfterSeconds, so that old documents stay until you have looked at them. --beside always does.
    #[arg(long)]
    pub without_expiry: bool,
    /// Return when it is ordered.
    #[arg(long)]
    pub no_wait: bool,
    /// Don't ask for confirmation.
    #[arg(long)]
    pub yes: bool,
}

/// A customer key, and how members log in to its service.
#[derive(Debug, ClapArgs)]
pub struct TenantKey {
    /// The customer key, in any key service.
    #[arg(long, value_name = "KEY")]
    pub key: Option<String>,
    /// AWS: the role that members assume, with the tenant's external ID [default: their own identity].
    #[arg(long, value_name = "ARN")]
    pub role_arn: Option<String>,
    /// Vault: the role that members log in as, with a JWT that only this tenant's public key verifies.
    #[arg(long, value_name = "ROLE")]
    pub vault_role: Option<String>,
    /// Vault: the path of that auth method [default: jwt].
    #[arg(long, value_name = "PATH")]
    pub vault_login_mount: Option<String>,
    /// Google: the service account that members impersonate [default: their own identity].
    #[arg(long, value_name = "EMAIL")]
    pub google_service_account: Option<String>,
    /// Azure: the directory that members log in to [default: their own].
    #[arg(long, value_name = "ID")]
    pub azure_tenant_id: Option<String>,
}

/// In bytes; 0: none.
fn quota(text: &str) -> Result<u64, String> {
    match text.trim() {
        "none" => Ok(0),
        size => size
            .parse()
            .ok()
            .map(|bytesize::ByteSize(bytes)| bytes)
            .filter(|bytes| *bytes > 0)
            .ok_or_else(|| "expected a size such as 500MiB or 10GB, or none".to_owned()),
    }
}
