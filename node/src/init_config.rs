//! `cofferd init` and `init-config`: create the configuration files of a new replica set.
//!
//! Invariants:
//! - Existing files are never replaced, so that a cluster id in use isn't lost.
//! - Paths in the files are independent of the working directory: the paths of certificates and markers start from the file, so that
//!   the files can be copied together, and the other paths are absolute.
//! - Files and directories are accessible only by their owner.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf, absolute};

use coffer_access::{IdentityMode, TlsMode};
use coffer_keyring::ClusterId;
use coffer_keys::cmk::Provider;
use coffer_tls::{Authority, CA_FILE, CONSOLE, CRL_FILE, Holder, OPERATOR, TlsError};
use toml::{Table, Value};

use crate::args::InitConfigArgs;
use crate::config::{Config, ConfigError, MemberAddress};

/// The directory of the certificates, beside the configuration files.
const CERTS: &str = "certs";

/// The directory in which a member notes that it has had data. The directory is beside the configuration file, because a member that
/// starts without its data volume must still find the note.
const MARKERS: &str = "markers";

/// Why the files were not created.
#[derive(Debug, thiserror::Error)]
pub enum InitConfigError {
    /// The arguments do not make a configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A certificate can't be created.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A member would be open to anyone who reaches its address.
    #[error(
        "{0} is reachable from other machines, and this member would need no login: use `cofferd init`, which sets up TLS and logins. \
         In a private network, you can add --set listen.insecure_listen=true instead"
    )]
    Unprotected(String),
    /// A file already exists.
    #[error("{} already exists, and its cluster id may be in use: choose another --out, or remove it", .0.display())]
    Exists(PathBuf),
    /// A path cannot be written into a file.
    #[error("can't write {} into a configuration: its absolute path is not valid UTF-8; choose another \
         directory", .0.display())]
    NotText(PathBuf),
    /// The system refused.
    #[error("can't write {}: {source}", path.display())]
    Write {
        /// The file or directory.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
}

/// Creates `member-ID.toml` for every member; returns their paths.
///
/// # Errors
/// Nothing is created if the arguments are invalid; otherwise the system's error.
pub fn init_config(args: &InitConfigArgs) -> Result<Vec<PathBuf>, InitConfigError> {
    write_all(args, plan(args, &ClusterId::generate(), |_| {})?)
}

/// As [`init_config`], for members that require TLS and logins; also creates their certificates.
///
/// # Errors
/// As [`init_config`].
pub fn init(args: &InitConfigArgs) -> Result<Vec<PathBuf>, InitConfigError> {
    let cluster = ClusterId::generate();
    let certs = args.out.join(CERTS);
    let files = plan(args, &cluster, protect)?;
    let member = |(id, address): &(u64, String)| {
        let host = address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        Holder::Member { id: *id, hosts: vec![host.to_owned()] }
    };
    let holders: Vec<_> =
        args.members.iter().map(member).chain([Holder::Client(OPERATOR.to_owned())]).collect();
    holders.iter().try_for_each(Holder::check).map_err(|reason| TlsError { path: certs.clone(), reason })?;
    if certs.exists() {
        return Err(InitConfigError::Exists(certs));
    }
    let authority = Authority::create(&certs, cluster.as_str())?;
    let issued = holders.iter().map(|holder| authority.issue(holder, None)).collect::<Result<Vec<_>, _>>()?;
    Ok([write_all(args, files)?, vec![certs.join(CA_FILE)], issued].concat())
}

fn protect(config: &mut Config) {
    let certs = Path::new(CERTS);
    config.tls.mode = TlsMode::Require;
    config.tls.certificate = certs.join(format!("member-{}.pem", config.cluster.member_id));
    config.tls.ca = certs.join(CA_FILE);
    config.tls.crl = certs.join(CRL_FILE);
    config.identity.mode = IdentityMode::Require;
    config.identity.operators = vec![format!("CN={OPERATOR}")];
    config.identity.consoles = vec![format!("CN={CONSOLE}")];
}

/// The paths and texts of the files, checked.
fn plan(
    args: &InitConfigArgs,
    cluster: &ClusterId,
    adjust: fn(&mut Config),
) -> Result<Vec<(PathBuf, String)>, InitConfigError> {
    let mut files = Vec::new();
    for (id, address) in &args.members {
        let mut config = member_config(args, cluster, *id)?;
        adjust(&mut config);
        let config = Config::from_table(table(&config), &args.set)?;
        if is_open_to_others(&config) {
            return Err(InitConfigError::Unprotected(config.listen_address().to_owned()));
        }
        // What is left to be filled in is no reason not to make the file.
        let mut checked = config.clone();
        if checked.encryption.cmk_arn.is_empty() {
            checked.encryption.enabled = false;
        }
        checked.check()?;
        let path = args.out.join(format!("member-{id}.toml"));
        if path.exists() {
            return Err(InitConfigError::Exists(path));
        }
        files.push((path, text(&config, address)));
    }
    Ok(files)
}

/// Whether other machines could use a member without a login, although the operator has not allowed that.
fn is_open_to_others(config: &Config) -> bool {
    let is_allowed = config.listen.insecure_listen || config.identity.mode == IdentityMode::Require;
    let addresses = crate::config::resolve(config.listen_address()).unwrap_or_default();
    !is_allowed && addresses.iter().any(|address| !address.ip().is_loopback())
}

fn write_all(args: &InitConfigArgs, files: Vec<(PathBuf, String)>) -> Result<Vec<PathBuf>, InitConfigError> {
    create_dir(&args.out)?;
    for (path, text) in &files {
        write_new(path, text)?;
    }
    Ok(files.into_iter().map(|(path, _)| path).collect())
}

fn member_config(args: &InitConfigArgs, cluster: &ClusterId, id: u64) -> Result<Config, InitConfigError> {
    let mut config = Config::default();
    config.cluster.id = cluster.to_string();
    config.cluster.member_id = id;
    config.cluster.members = args
        .members
        .iter()
        .map(|(id, address)| MemberAddress { id: *id, address: address.clone() })
        .collect();
    let data_dir = args.data_dir.as_ref().unwrap_or(&args.out);
    config.storage.data_dir = absolute_text(data_dir)?.join(format!("member-{id}"));
    config.cluster.marker_dir = MARKERS.into();
    let encryption = &mut config.encryption;
    encryption.enabled = !args.no_encryption;
    encryption.cmk_arn = args.cmk.clone().unwrap_or_default();
    encryption.regions = args.regions.clone();
    encryption.role_arn = args.role.clone().unwrap_or_default();
    encryption.external_id = args.external_id.clone().unwrap_or_default();
    if let Some(dir) = &args.kms_dir {
        encryption.provider = Provider::Local;
        encryption.local_dir = absolute_text(dir)?;
    }
    Ok(config)
}

fn absolute_text(path: &Path) -> Result<PathBuf, InitConfigError> {
    let found = absolute(path).map_err(|source| InitConfigError::Write { path: path.to_owned(), source })?;
    if found.to_str().is_some() { Ok(found) } else { Err(InitConfigError::NotText(path.to_owned())) }
}

fn table(config: &Config) -> Table {
    Table::try_from(config).expect("the configuration is a table with string keys")
}

/// Only values that differ from the defaults, so that other options follow the defaults of later versions.
fn text(config: &Config, address: &str) -> String {
    let all = table(config);
    let defaults = table(&Config::default());
    let mut chosen = Table::new();
    for (name, section) in &all {
        let (Some(section), Some(default)) =
            (section.as_table(), defaults.get(name).and_then(Value::as_table))
        else {
            continue;
        };
        let differs: Table = section
            .iter()
            .filter(|(key, value)| default.get(*key) != Some(*value))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        if !differs.is_empty() {
            chosen.insert(name.clone(), Value::Table(differs));
        }
    }
    let missing = if config.encryption.enabled && config.encryption.cmk_arn.is_empty() {
        "\n# The ARN of the customer's key has to be filled in, the same for all members:\n\
         # [encryption]\n# cmk_arn = \"arn:aws:kms:…\"\n"
    } else {
        ""
    };
    format!(
        "# Member {} of a Coffer replica set, reached at {address}. Every option, with its default and its reason, is in\n\
         # config/cofferd.toml.\n\n{chosen}{missing}",
        config.cluster.member_id
    )
}

fn create_dir(path: &Path) -> Result<(), InitConfigError> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|source| InitConfigError::Write { path: path.to_owned(), source })
}

fn write_new(path: &Path, text: &str) -> Result<(), InitConfigError> {
    let written = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
    written.map_err(|source| match source.kind() {
        io::ErrorKind::AlreadyExists => InitConfigError::Exists(path.to_owned()),
        _ => InitConfigError::Write { path: path.to_owned(), source },
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::ffi::OsStr;
    use std::fs;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    const ARN: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";

    fn args(out: &Path) -> InitConfigArgs {
        InitConfigArgs {
            members: (1..=3).map(|id| (id, format!("127.0.0.1:2710{id}"))).collect(),
            out: out.to_owned(),
            data_dir: None,
            cmk: Some(ARN.to_owned()),
            kms_dir: Some(PathBuf::from("/tmp/kms")),
            regions: vec!["eu-central-1".to_owned(), "eu-west-1".to_owned()],
            role: None,
            external_id: None,
            no_encryption: false,
            set: Vec::new(),
        }
    }

    #[test]
    fn the_files_are_valid_and_belong_together() {
        let dir = tempfile::tempdir().unwrap();
        let files = init_config(&args(dir.path())).unwrap();
        assert_eq!(files.len(), 3);
        let configs: Vec<_> = files
            .iter()
            .map(|file| Config::load(Some(file), [], &[]).unwrap_or_else(|e| panic!("{e}")))
            .collect();
        for (at, config) in configs.iter().enumerate() {
            assert_eq!(config.cluster.member_id, at as u64 + 1);
            assert_eq!(config.cluster.id, configs[0].cluster.id);
            assert_eq!(config.listen_address(), format!("127.0.0.1:2710{}", at + 1));
            assert_eq!(config.encryption.provider, Provider::Local);
            assert!(!config.listen.insecure_listen);
            assert_eq!(config.cluster.marker_dir, dir.path().join("markers"));
        }
        let dirs: Vec<_> = configs.iter().map(|config| &config.storage.data_dir).collect();
        assert!(dirs[0] != dirs[1] && dirs[1] != dirs[2]);
    }

    #[test]
    fn paths_mean_the_same_wherever_a_member_is_started() {
        let dir = tempfile::tempdir().unwrap();
        // A relative path: tests share one working directory, which must not change.
        let here = std::env::current_dir().unwrap();
        let up: PathBuf = here.components().skip(1).map(|_| "..").collect();
        let mut relative = args(&up.join(dir.path().strip_prefix("/").unwrap()).join("set"));
        relative.kms_dir = Some(PathBuf::from("some/kms"));
        let files = init_config(&relative).unwrap();
        let config = Config::load(Some(&files[0]), [], &[]).unwrap();
        assert!(config.storage.data_dir.is_absolute(), "{:?}", config.storage.data_dir);
        fs::create_dir(&config.storage.data_dir).unwrap();
        assert!(dir.path().join("set/member-1").is_dir());
        assert_eq!(config.encryption.local_dir, here.join("some/kms"));
        let unreadable = args(&dir.path().join(OsStr::from_bytes(b"\xff")));
        assert_matches!(init_config(&unreadable), Err(InitConfigError::NotText(_)));
    }

    #[test]
    fn files_are_their_owners_alone() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("new/set");
        let files = init_config(&args(&out)).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert!(files.iter().all(|file| mode(file) == 0o600));
        assert_eq!(mode(&out), 0o700);
    }

    #[test]
    fn a_public_address_needs_logins_or_an_explicit_option() {
        let dir = tempfile::tempdir().unwrap();
        let public = |out: &str| InitConfigArgs {
            members: vec![(1, "192.0.2.1:27101".to_owned())],
            ..args(&dir.path().join(out))
        };
        let error = init_config(&public("refused")).unwrap_err().to_string();
        assert!(error.contains("use `cofferd init`") && !dir.path().join("refused").exists(), "{error}");
        let is_insecure =
            |files: Vec<PathBuf>| Config::load(Some(&files[0]), [], &[]).unwrap().listen.insecure_listen;
        assert!(!is_insecure(init(&public("protected")).unwrap()));
        let set = vec![("listen.insecure_listen".to_owned(), "true".to_owned())];
        assert!(is_insecure(init_config(&InitConfigArgs { set, ..public("allowed") }).unwrap()));
    }

    #[test]
    fn nothing_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let files = init_config(&args(dir.path())).unwrap();
        let before = fs::read_to_string(&files[0]).unwrap();
        assert_matches!(init_config(&args(dir.path())), Err(InitConfigError::Exists(_)));
        assert_eq!(fs::read_to_string(&files[0]).unwrap(), before);
    }

    #[test]
    fn wrong_arguments_make_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut wrong = args(&dir.path().join("out"));
        wrong.cmk = Some("alias/mine".to_owned());
        let error = init_config(&wrong).unwrap_err().to_string();
        assert!(error.contains("alias"), "{error}");
        assert!(!dir.path().join("out").exists());
    }

    #[test]
    fn a_role_and_other_options_reach_all_files_and_are_checked() {
        const ROLE: &str = "arn:aws:iam::111122223333:role/coffer";
        let dir = tempfile::tempdir().unwrap();
        let with = |role: &str, key: &str| InitConfigArgs {
            kms_dir: None,
            role: Some(role.to_owned()),
            external_id: Some("set-7".to_owned()),
            set: vec![(key.to_owned(), "true".to_owned())],
            ..args(&dir.path().join("out"))
        };
        for wrong in [with("coffer", "encryption.require_private_network"), with(ROLE, "encryption.private")]
        {
            assert!(matches!(init(&wrong), Err(InitConfigError::Config(_))) && !wrong.out.exists());
        }
        for file in init_config(&with(ROLE, "encryption.require_private_network")).unwrap() {
            let encryption = Config::load(Some(&file), [], &[]).unwrap().encryption;
            assert_eq!((encryption.role_arn.as_str(), encryption.external_id.as_str()), (ROLE, "set-7"));
            assert!(encryption.require_private_network);
        }
    }

    #[test]
    fn a_key_can_be_filled_in_later() {
        let dir = tempfile::tempdir().unwrap();
        let mut later = args(dir.path());
        (later.cmk, later.kms_dir, later.regions) = (None, None, Vec::new());
        let files = init_config(&later).unwrap();
        let text = fs::read_to_string(&files[0]).unwrap();
        assert!(text.contains("has to be filled in"), "{text}");
        let error = Config::load(Some(&files[0]), [], &[]).unwrap_err().to_string();
        assert!(error.contains("encryption.cmk_arn"), "{error}");
        let set = [("encryption.cmk_arn".to_owned(), ARN.to_owned())];
        assert!(Config::load(Some(&files[0]), [], &set).is_ok());
    }
}
