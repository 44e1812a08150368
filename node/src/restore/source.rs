//! The store and the replica set that the arguments name, and the keys that may decrypt its backups.

use std::fmt::Display;
use std::io::{self, Write};
use std::sync::Arc;

use coffer_archive::{Catalog, Cmks, store};
use coffer_keyring::kms::{KeyName, Kms};
use coffer_keyring::{ClusterId, MemberId};
use coffer_keys::cmk::{EncryptionSection, KeyAccess};
use coffer_proto::v1::BackupStore;
use tokio::runtime::Handle;

use super::RestoreError;
use crate::args::{SourceArgs, StoreAccessArgs};
use crate::boot::BootError;

/// Names this program's session in AWS's audit trail; members have higher ids.
const NO_MEMBER: MemberId = MemberId(0);

pub(super) struct Source {
    pub(super) store: store::Store,
    pub(super) location: BackupStore,
    pub(super) cluster: ClusterId,
    pub(super) catalog: Catalog,
}

impl Source {
    pub(super) fn read(
        url: &str,
        args: &SourceArgs,
        encryption: &EncryptionSection,
    ) -> Result<Self, RestoreError> {
        let location = locate(url, &args.access, encryption)?;
        let store =
            store::open(&location, encryption.aws(NO_MEMBER), encryption.services(), &Handle::current())?;
        // If the store fails, the next call says so.
        store.permission_warning().into_iter().flatten().for_each(warn);
        let clusters = Catalog::clusters(&store)?;
        let wanted = args.cluster.as_deref().map(str::trim);
        let mut found = Vec::new();
        for cluster in clusters
            .into_iter()
            .filter(|id| wanted.is_none_or(|wanted| id.as_str().eq_ignore_ascii_case(wanted)))
        {
            let catalog = Catalog::read(&store, &cluster)?;
            if !catalog.chains.is_empty() || !catalog.problems.is_empty() || !catalog.archived.is_empty() {
                found.push(Self { store: store.clone(), location: location.clone(), cluster, catalog });
            }
        }
        if found.len() > 1 {
            let newest = |one: &Self| {
                one.catalog.backups().next_back().map(|(_, backup)| coffer_archive::time_text(backup.time_ms))
            };
            let named: Vec<_> = found
                .iter()
                .map(|one| {
                    format!(
                        "\n  {} (newest backup: {})",
                        one.cluster,
                        newest(one).as_deref().unwrap_or("none")
                    )
                })
                .collect();
            return Err(RestoreError::Usage(format!(
                "the store has several replica sets: choose one with --cluster{}",
                named.concat()
            )));
        }
        let of = wanted.map(|id| format!(" of replica set {id}")).unwrap_or_default();
        found.pop().ok_or_else(|| RestoreError::Usage(format!("the store has no backups{of}")))
    }
}

/// The store that the arguments name, in the form that `coffer backup set` gives it.
pub(super) fn locate(
    url: &str,
    args: &StoreAccessArgs,
    encryption: &EncryptionSection,
) -> Result<BackupStore, RestoreError> {
    let is_s3 = url.trim().get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("s3://"));
    let home = || encryption.aws_home().map(String::from).filter(|_| is_s3);
    let location = BackupStore {
        // This program runs where its user is, so a relative path has a meaning.
        url: match url.contains("://") {
            true => url.to_owned(),
            false => std::fs::canonicalize(url)
                .map_err(|error| RestoreError::Usage(format!("can't open the store {url}: {error}")))?
                .to_string_lossy()
                .into_owned(),
        },
        endpoint: args.s3_endpoint.clone().unwrap_or_default(),
        region: args.region.clone().or_else(home).unwrap_or_default(),
        profile: args.profile.clone().unwrap_or_default(),
        role_arn: args.role.clone().unwrap_or_default(),
        lock: 0,
    };
    Ok(BackupStore { url: store::Location::parse(&location.url)?.to_string(), ..location })
}

/// Prints a warning on standard error. A failure to print is ignored.
pub(super) fn warn(text: impl Display) {
    let _ = writeln!(io::stderr(), "warning: {text}");
}

pub(super) fn access(encryption: &EncryptionSection) -> Result<Arc<KeyAccess>, RestoreError> {
    Ok(KeyAccess::new(encryption, NO_MEMBER).map_err(BootError::from)?)
}

pub(super) fn kms(encryption: &EncryptionSection) -> Result<Arc<dyn Kms>, RestoreError> {
    Ok(access(encryption)?.kms())
}

/// The configured key in its Regions.
pub(super) fn replicas(encryption: &EncryptionSection) -> Vec<KeyName> {
    let regions = encryption.region_list();
    encryption
        .cmk()
        .iter()
        .flat_map(|cmk| regions.iter().filter_map(|region| cmk.in_region(region).ok()))
        .collect()
}

/// The keys of `--cmk`.
pub(super) fn named_cmks(args: &StoreAccessArgs) -> Result<Vec<KeyName>, RestoreError> {
    let named = args.cmk.iter().map(|arn| {
        KeyName::parse(arn.trim()).map_err(|error| RestoreError::Usage(format!("--cmk: {error}")))
    });
    named.collect()
}

/// The keys in the arguments, then the configured one.
pub(super) fn cmks(args: &StoreAccessArgs, encryption: &EncryptionSection) -> Result<Cmks, RestoreError> {
    let accepted = [named_cmks(args)?, replicas(encryption)].concat();
    Ok(Cmks {
        kms: kms(encryption)?,
        runtime: Handle::current(),
        role_arn: encryption.role_arn.clone(),
        standbys: accepted.iter().cloned().chain(encryption.standby()).collect(),
        accepted,
        accepts_plain: args.accept_unencrypted || !encryption.enabled,
    })
}
