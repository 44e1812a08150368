//! The command line.

mod backups;

use std::path::PathBuf;

use clap::{Args as ClapArgs, Parser, Subcommand};
use clap_complete::Shell;

pub use backups::{BackupCommand, RestoreArgs, SourceArgs, StoreAccessArgs, StoreArgs, TargetArgs};

/// One member of a Coffer replica set.
#[derive(Debug, Parser)]
#[command(name = "cofferd", version = VERSION, args_conflicts_with_subcommands = true, after_help = AFTER_HELP)]
pub struct Args {
    /// Start the member with these options.
    #[command(flatten)]
    pub run: RunArgs,
    /// Or do something else.
    #[command(subcommand)]
    pub command: Option<Command>,
}

/// The output of `--version`. It marks a program with fault injection.
const VERSION: &str = if cfg!(feature = "chaos") {
    concat!(env!("CARGO_PKG_VERSION"), " (chaos build)")
} else {
    env!("CARGO_PKG_VERSION")
};

const AFTER_HELP: &str = "Options are read from the file, then from environment variables COFFER_SECTION__KEY, then from flags; \
     later ones take precedence. docs/exit-status.md describes the exit statuses.";

/// Where the configuration of a member comes from.
#[derive(Debug, ClapArgs)]
pub struct MemberArgs {
    /// The configuration, a TOML file.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The data directory; the same as --set storage.data_dir=DIR.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Sets one option; may be given many times, the last one wins.
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = parse_setting)]
    pub set: Vec<(String, String)>,
}

/// How a member is started.
#[derive(Debug, ClapArgs)]
pub struct RunArgs {
    /// Its configuration.
    #[command(flatten)]
    pub member: MemberArgs,
    /// Only validates the configuration.
    #[arg(long)]
    pub check: bool,
    /// Only prints the configuration that came of all layers.
    #[arg(long)]
    pub dump_config: bool,
}

/// What `cofferd` does besides running a member.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Creates a new replica set that requires TLS and logins: its configuration files, a CA, and certificates for the
    /// members and an operator.
    Init(InitConfigArgs),
    /// Creates only the configuration files of a new replica set, without TLS and logins. Refuses addresses that other machines reach.
    InitConfig(InitConfigArgs),
    /// Restores a backup into the empty data directory of a member of a new replica set.
    Restore(Box<RestoreArgs>),
    /// Shows how far a stopped member's data is, and makes that member the only one of its replica set if the others are lost.
    Recover(Box<RecoverArgs>),
    /// Lists, reads, verifies or expires the backups in a store, without a replica set.
    #[command(subcommand)]
    Backup(Box<BackupCommand>),
    /// Prints the completions of a shell, to be sourced by it.
    Completions {
        /// The shell.
        shell: Shell,
    },
    /// Writes the manual pages to a directory, such as ~/.local/share/man/man1.
    ManPages {
        /// The directory; it is created if it doesn't exist.
        directory: PathBuf,
    },
}

/// The survivor of a replica set that has lost its majority.
#[derive(Debug, ClapArgs)]
pub struct RecoverArgs {
    /// The survivor.
    #[command(flatten)]
    pub member: MemberArgs,
    /// The data directory of another member, to show how far that one is too; may be given many times.
    #[arg(long, value_name = "DIR")]
    pub compare: Vec<PathBuf>,
    /// Makes the survivor the only member. The other members can never rejoin.
    #[arg(long)]
    pub make_new_set: bool,
    /// Gives up the writes that only the backups have. The tenants' later erasures and keys are still taken from there, if possible.
    #[arg(long)]
    pub without_backups: bool,
    /// A store of backups that the survivor doesn't know, or can't reach as it remembers: s3://BUCKET/PATH, gs://BUCKET/PATH,
    /// `https://ACCOUNT.blob.core.windows.net/CONTAINER/PATH`, or a directory.
    #[arg(long, value_name = "URL")]
    pub from: Option<String>,
    /// How that store and the keys of later backups are reached.
    #[command(flatten)]
    pub access: StoreAccessArgs,
}

/// The parameters of a new replica set.
#[derive(Debug, ClapArgs)]
pub struct InitConfigArgs {
    /// The members: ID=HOST:PORT, separated by commas.
    #[arg(long, value_name = "ID=ADDRESS,…", required = true, value_delimiter = ',', value_parser = parse_member)]
    pub members: Vec<(u64, String)>,
    /// The directory for the files: member-ID.toml and, by default, the data directories.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Where the members' data directories shall be; by default next to their files.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// The name of the customer's key: an ARN, or that of a key in another service. Without it encryption.cmk_arn is left to be filled in.
    #[arg(long, value_name = "ARN")]
    pub cmk: Option<String>,
    /// The directory of the local provider, for development; without it an ARN names a key in AWS KMS.
    #[arg(long, value_name = "DIR")]
    pub kms_dir: Option<PathBuf>,
    /// The Regions of the key, home Region first.
    #[arg(long, value_name = "REGION,…", value_delimiter = ',')]
    pub regions: Vec<String>,
    /// The IAM role that members assume to use the key; without it they use their machine's credentials.
    #[arg(long, value_name = "ARN", conflicts_with = "kms_dir")]
    pub role: Option<String>,
    /// The external ID that the role's trust policy requires.
    #[arg(long, value_name = "ID", requires = "role")]
    pub external_id: Option<String>,
    /// Leaves files unencrypted, for comparison, or until the key's owner turns encryption on.
    #[arg(long, conflicts_with_all = ["cmk", "kms_dir", "regions", "role"])]
    pub no_encryption: bool,
    /// Sets another option in all files, such as encryption.sts_endpoint=URL; may be given many times.
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = parse_setting)]
    pub set: Vec<(String, String)>,
}

fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (key, value) =
        text.split_once('=').ok_or("expected section.key=value, such as log.level=debug".to_owned())?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

fn parse_member(text: &str) -> Result<(u64, String), String> {
    let refuse = || "expected ID=HOST:PORT, such as 1=127.0.0.1:27101".to_owned();
    let (id, address) = text.split_once('=').ok_or_else(refuse)?;
    let id = id.trim().parse().map_err(|_| refuse())?;
    Ok((id, address.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::config::Config;
    use crate::exit::Exit;

    fn repository(path: &str) -> String {
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)).unwrap()
    }

    /// The installed files of the Debian package, with their sources.
    fn packaged() -> Vec<(String, String)> {
        let manifest: toml::Table = toml::from_str(&repository("node/Cargo.toml")).unwrap();
        let assets = manifest["package"]["metadata"]["deb"]["assets"].as_array().unwrap();
        let installed = assets.iter().map(|asset| {
            let from = asset[0].as_str().unwrap();
            let to = asset[1].as_str().unwrap();
            let name = if to.ends_with('/') { from.rsplit('/').next().unwrap() } else { "" };
            (format!("/{to}{name}"), from.trim_start_matches("../").to_owned())
        });
        installed.collect()
    }

    #[test]
    fn the_service_starts_what_the_package_installs() {
        let unit = repository("config/cofferd.service");
        let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key)).unwrap();
        let source = |path: &str| {
            let found = packaged().into_iter().find(|(to, _)| to == path);
            found.unwrap_or_else(|| panic!("{path} is not in the package")).1
        };

        let command: Vec<_> = value("ExecStart=").split(' ').collect();
        assert_eq!(source(command[0]), "target/release/cofferd");
        source(value("EnvironmentFile=-"));
        let args = Args::try_parse_from(command).unwrap();
        let config = args.run.member.config.unwrap();

        // The packaged configuration is only a placeholder.
        let config = repository(&source(config.to_str().unwrap()));
        assert!(config.contains("/usr/share/doc/coffer/examples/cofferd.toml"));
        assert_eq!(source("/usr/share/doc/coffer/examples/cofferd.toml"), "config/cofferd.toml");
        let refused = Config::from_text(&config).unwrap_err().to_string();
        assert!(refused.contains("`cofferd init`"), "{refused}");

        let no_restart = [Exit::Config, Exit::Foreign, Exit::RolledBack].map(|exit| exit.code().to_string());
        assert_eq!(value("RestartPreventExitStatus="), no_restart.join(" "));
    }

    #[test]
    fn the_container_starts_a_member() {
        let recipe = repository("config/Dockerfile");
        let words = |key: &str| {
            let line = recipe.lines().find_map(|line| line.strip_prefix(key)).unwrap();
            serde_json::from_str::<Vec<String>>(line).unwrap()
        };
        let command = [words("ENTRYPOINT "), words("CMD ")].concat();
        assert!(Args::try_parse_from(command).unwrap().run.member.config.is_some());
    }
}
