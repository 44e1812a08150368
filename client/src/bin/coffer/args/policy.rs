//! `coffer kms policy`.

use clap::Args as ClapArgs;
use coffer_keyring::kms::{IamArn, KeyName, Region};

use super::kms::{cmk, external_id, role};

/// `coffer kms policy`.
#[derive(Debug, ClapArgs)]
pub struct Policy {
    /// The name of the key, in any service [default: the key in the replica set's settings].
    #[arg(long, value_name = "ARN", value_parser = cmk)]
    pub cmk: Option<KeyName>,
    /// The Regions in which the key is used, home Region first. Repeat the option or separate Regions by commas.
    #[arg(long = "region", value_name = "REGION", value_delimiter = ',')]
    pub regions: Vec<Region>,
    /// The role that members assume [default: the role in the replica set's settings, unless --cmk is given].
    #[arg(long, value_name = "ROLE_ARN", value_parser = role)]
    pub role: Option<IamArn>,
    /// The external ID that the role's trust policy requires.
    #[arg(long, value_name = "ID", value_parser = external_id, requires = "role")]
    pub external_id: Option<String>,
    /// The IAM user or role of the members before they assume a role.
    #[arg(long, value_name = "ARN", conflicts_with = "account")]
    pub identity: Option<IamArn>,
    /// The AWS account of the members, if --identity is not given [default: the account of the role, or of the key].
    #[arg(long, value_name = "ACCOUNT", value_parser = account)]
    pub account: Option<String>,
    /// Allow calls only from these public IP addresses, separated by commas. Behind NAT, give the gateway's address.
    /// Without a value, the members' addresses are used. Calls through an interface VPC endpoint have no public
    /// address: use aws:VpcSourceIp for them.
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', num_args = 0..)]
    pub source_ip: Option<Vec<String>>,
}

fn account(text: &str) -> Result<String, String> {
    if text.len() == 12 && text.bytes().all(|c| c.is_ascii_digit()) {
        return Ok(text.to_owned());
    }
    Err("an account ID has 12 digits".into())
}
