//! `coffer kms`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use coffer_keyring::kms::{IamArn, KeyName, Region, Service};

use super::members::Members;
use super::policy::Policy;
use crate::help::pointer;
use crate::window::Window;

/// The commands of `coffer kms`.
#[derive(Debug, Subcommand)]
pub enum Kms {
    /// Show the customer key settings, and the values that a member uses. Sealed members answer too.
    ///
    /// Without --member or --all, the first endpoint that answers is asked.
    Show(Members),
    /// List every key and replica that can open anything of the replica set, what it opens, and its last known state.
    ///
    /// Disabling the current key stops the members. The data is unreadable only when all of these are disabled. Sealed
    /// members answer too.
    Inventory {
        /// Ask no member, but read what one last knew from its data directory, or from a copy of its
        /// keyring/inventory.json. Repeat the option to combine several.
        #[arg(long, value_name = "DIR")]
        data_dir: Vec<PathBuf>,
    },
    /// Say whether a key of the replica set or of a tenant can be disabled or deleted without losing data.
    ///
    /// Ends with status 1 if a member, a tenant or a backup needs the key, or if that can't be checked.
    CanRetire {
        /// The customer key.
        key: String,
        /// Ask about all versions of the key but the newest, instead of the whole key.
        #[arg(long)]
        old_versions: bool,
    },
    /// Test the current settings against KMS from every member, without changing anything.
    Validate {
        /// A member that may be unavailable. Repeat the option or separate ids by commas.
        #[arg(long, value_name = "ID", value_delimiter = ',')]
        allow_absent: Vec<u64>,
    },
    /// Switch to another customer key. Each member creates a new master key under it, one after the other.
    ///
    /// Keep the old key enabled until `coffer status` no longer lists members that depend on it.
    SetCmk {
        /// The full ARN of the key, or its name in Vault, Google Cloud KMS, Azure Key Vault or a KMIP server.
        #[arg(value_parser = cmk)]
        arn: KeyName,
        /// The Regions to use, home Region first [default: the Region of the ARN]. Repeat the option or separate
        /// Regions by commas.
        #[arg(long = "region", value_name = "REGION", value_delimiter = ',')]
        regions: Vec<Region>,
        /// Options of the change.
        #[command(flatten)]
        change: Change,
    },
    /// Set or replace the standby key: a second key, best in another service, which also wraps master keys and backups.
    ///
    /// Members use it only while the customer key is unreachable, and never against a denial. It also restores backups
    /// whose customer key is lost. The data is then unreadable only when both keys are disabled.
    SetStandby {
        /// The name of the key, in any service.
        #[arg(value_parser = cmk)]
        key: KeyName,
        /// Options of the change.
        #[command(flatten)]
        change: Change,
    },
    /// Give up the standby key. Each member creates a new master key, and backups start a new chain.
    RemoveStandby(Change),
    /// Change the home Region. Without a leader, override it on single members.
    ///
    /// A single Region becomes the home Region and the others stay as fallbacks. Several Regions replace the whole
    /// list, home Region first. If the replica set has a leader, its settings are changed. If it has none, for example
    /// because all members are sealed, or with --member, the Region is overridden on single members: the named one, the
    /// first endpoint that answers, or with --all every member that answers.
    SetRegion(SetRegion),
    /// Remove a member's override, so that it uses the replica set's settings again.
    ///
    /// Without --member or --all, the first endpoint that answers is changed.
    ClearOverride(Members),
    /// Confirm to a sealed member that its keystore's key is correct, although another key is configured.
    ///
    /// Without --member or --all, the first endpoint that answers is changed.
    Trust {
        /// The name of the keystore's key.
        #[arg(long = "cmk", value_name = "ARN", value_parser = cmk)]
        arn: KeyName,
        /// Which members are changed.
        #[command(flatten)]
        members: Members,
    },
    /// Set the IAM role that members assume to use the key. It can be replaced later, but not removed.
    SetRole {
        /// The role's ARN.
        #[arg(value_name = "ROLE_ARN", value_parser = role)]
        role: IamArn,
        /// The external ID that the role's trust policy requires.
        #[arg(long, value_name = "ID", value_parser = external_id)]
        external_id: String,
        /// Options of the change.
        #[command(flatten)]
        change: Change,
    },
    /// Require that all members reach KMS and STS at private addresses, or stop requiring it.
    ///
    /// A member whose configuration has encryption.require_private_network requires it in any case.
    RequirePrivateNetwork {
        /// Whether it is required.
        #[arg(action = clap::ArgAction::Set)]
        required: bool,
        /// Options of the change.
        #[command(flatten)]
        change: Change,
    },
    /// Print the policies and commands that let members use a key, with least privilege.
    ///
    /// With --cmk, no member is contacted, so you can create the policies before the replica set exists.
    Policy(Policy),
    /// Change the schedule of key rotations and the CMK age alert. Settings that you do not name keep their values.
    SetPolicy(SetPolicy),
}

/// Options of a change to the settings.
#[derive(Clone, Debug, ClapArgs)]
pub struct Change {
    /// A member that may be unavailable. Repeat the option or separate ids by commas.
    #[arg(long, value_name = "ID", value_delimiter = ',')]
    pub allow_absent: Vec<u64>,
    /// Apply the change only if the settings have this version.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub expect_version: Option<u64>,
    /// Test the change from every member, without applying it.
    #[arg(long)]
    pub dry_run: bool,
}

/// `coffer kms set-region`.
#[derive(Debug, ClapArgs)]
pub struct SetRegion {
    /// The Region, or a comma-separated list of all Regions, home Region first.
    #[arg(value_name = "REGION", value_delimiter = ',', required = true)]
    pub regions: Vec<Region>,
    /// Remove the other Regions from the settings.
    #[arg(long)]
    pub only: bool,
    /// Override the Region on a sealed member, and confirm that this is its keystore's key.
    #[arg(long, value_name = "ARN", value_parser = cmk)]
    pub trust_cmk: Option<KeyName>,
    /// Which members are changed, if it is an override.
    #[command(flatten)]
    pub members: Members,
    /// Options of the change, if it applies to the settings.
    #[command(flatten)]
    pub change: Change,
}

/// `coffer kms set-policy`.
#[derive(Debug, ClapArgs)]
pub struct SetPolicy {
    /// Rotate master keys on a schedule.
    #[arg(long, value_name = "on|off", value_parser = on_off)]
    pub rotation: Option<bool>,
    /// Maximum age of a master key in days, 1 to 90.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=90))]
    pub master_key_days: Option<u32>,
    /// When scheduled rotations may start, in UTC: `sat,sun 02:00-06:00`, `22:00-04:00`, or `any`.
    #[arg(long, value_name = "WINDOW")]
    pub window: Option<Window>,
    /// For how many days a due rotation can be deferred.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=365))]
    pub max_deferral_days: Option<u32>,
    /// Raise an alert when the customer key is old.
    #[arg(long, value_name = "on|off", value_parser = on_off)]
    pub cmk_age_alert: Option<bool>,
    /// The age in days at which the alert is raised.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub cmk_age_days: Option<u32>,
    /// Options of the change.
    #[command(flatten)]
    pub change: Change,
}

/// Parses the name of a key, and explains what is wrong with key ids and aliases.
pub(super) fn cmk(text: &str) -> Result<KeyName, String> {
    KeyName::parse(text).map_err(|error| {
        let why = if text.starts_with("alias/") {
            format!(
                "`{text}` is an alias, which can be reassigned to another key; give the full ARN of the \
                 key itself, like \
                 arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef"
            )
        } else if Service::of_name(text) == Service::Aws && !text.contains(':') && !text.is_empty() {
            format!(
                "`{text}` is a bare key id, which is ambiguous: it depends on the caller's account and \
                 Region; give the full ARN, like arn:aws:kms:eu-central-1:111122223333:key/{text}"
            )
        } else {
            error.to_string()
        };
        format!("{why} {}", pointer("CK0023"))
    })
}

/// The full ARN of a role.
pub(super) fn role(text: &str) -> Result<IamArn, String> {
    IamArn::parse_role(text).map_err(|error| error.to_string())
}

/// An ExternalId as STS takes it: 2 to 1,224 characters (API reference of AssumeRole).
pub(super) fn external_id(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_+=,.@:/-".contains(c);
    if (2..=1224).contains(&text.len()) && text.chars().all(plain) {
        return Ok(text.to_owned());
    }
    Err("must have 2 to 1,224 characters: letters, digits and _+=,.@:/-".into())
}

fn on_off(text: &str) -> Result<bool, String> {
    match text {
        "on" => Ok(true),
        "off" => Ok(false),
        _ => Err("expected on or off".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_a_full_arn_is_refused_with_the_reason_and_the_page() {
        for (text, why) in [
            ("mrk-0123456789abcdef0123456789abcdef", "a bare key id"),
            ("1234abcd-12ab-34cd-56ef-1234567890ab", "a bare key id"),
            ("alias/mine", "an alias"),
            ("arn:aws:kms:eu-central-1:111122223333:alias/mine", "alias"),
            ("arn:aws:s3:::bucket", "service"),
            ("", "arn:"),
        ] {
            let error = cmk(text).unwrap_err();
            assert!(error.contains(why) && error.contains("coffer explain CK0023"), "{error}");
        }
    }

    #[test]
    fn roles_and_external_ids_are_checked() {
        assert!(role("arn:aws:iam::111122223333:role/team/coffer").is_ok());
        for wrong in [
            "coffer",
            "arn:aws:iam::1:role/x",
            "arn:aws:iam::111122223333:user/x",
            "arn:aws:iam::111122223333:role/",
        ] {
            assert!(role(wrong).is_err(), "{wrong}");
        }
        assert!(external_id("acme-7").is_ok());
        assert!(external_id("x").is_err() && external_id("a b").is_err());
    }
}
