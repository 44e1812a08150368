//! `coffer tenant`.

use clap::{Args as ClapArgs, Subcommand};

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
    },
    /// List the tenants and their states.
    List,
    /// Show a tenant: its state on each member, its keys, and what its key service must allow.
    Show {
        /// The tenant.
        name: String,
    },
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
    /// Remove a tenant, and free its names.
    Remove {
        /// The tenant.
        name: String,
        /// Drop its databases and destroy their keys, also if they are locked.
        #[arg(long)]
        drop_databases: bool,
        /// Don't ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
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
