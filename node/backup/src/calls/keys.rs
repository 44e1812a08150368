//! The calls about the keys of backups. They list the customer keys that backups need, move chains to another customer key,
//! and destroy the keys of a dropped database.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_archive::{ArchiveError, Catalog, Chain, ListedChain, Manifest, time_text};
use coffer_keyring::DatabaseId;
use coffer_keyring::kms::{KeyName, KmsErrorClass};
use coffer_keys::rotation::plan::{backup_cmks, is_same_key};
use coffer_keys::tenants::rewrap_all;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord};
use coffer_proto::v1::{
    BackupCheck, BackupKey, CheckOutcome, ListBackupKeysResponse, ObjectLock, RewrapBackupsRequest,
    RewrapBackupsResponse, ShredBackupsResponse,
};
use coffer_replica::{Deadline, ServiceError, Serving};
use coffer_storage::TenantRecords;
use tokio::time::timeout_at;

use super::settings::invalid;
use super::{leading, take_turn};
use crate::backups::Backups;
use crate::checks::found;
use crate::error::{Result, blocking, refuse};
use crate::leader::needed_keys::needed;
use crate::leader::{tenant_wraps, wanted_cmk};
use crate::record::{self, edit, open_chains, require_store};

/// Lists and checks the customer keys that backups need. The list comes from the record of backups, so a store that can't be
/// listed hides no key.
///
/// # Errors
/// This member does not lead.
pub async fn list_keys(backups: &Arc<Backups>, deadline: &Deadline) -> Result<ListBackupKeysResponse> {
    let serving = leading(backups)?;
    let turn = take_turn(backups, deadline).await?;
    let backups = backups.clone();
    let record = record::latest(&serving).await?;
    let current = wanted_cmk(&backups, &serving)?.map(|cmk| cmk.to_string());
    let tenants = serving.engine.system().tenants()?;
    blocking(move || {
        let catalog = backups.catalog(&record)?;
        let _turn = turn;
        let infos = catalog.infos();
        let keys = backup_cmks(&record).into_iter().map(|(cmk_arn, kept_until_ms)| {
            let check = check_key(&backups, &record, &catalog, &cmk_arn);
            let own = infos.iter().filter(|info| is_same_key(&info.cmk_arn, &cmk_arn));
            BackupKey {
                current: current.as_ref().is_some_and(|current| is_same_key(current, &cmk_arn)),
                backups: own.map(|info| info.id).collect(),
                kept_until_ms,
                problem: check.as_ref().map(|check| check.reason.clone()).unwrap_or_default(),
                check,
                cmk_arn,
            }
        });
        backups.leading.survey.notify_one();
        backups.leading.try_keys.notify_one();
        let mut problems: Vec<_> = catalog.problems.iter().map(ToString::to_string).collect();
        for chain in tenant_wraps::chains(&record).filter(|_| tenants.all().len() > 0) {
            let outdated = outdated_wraps(&backups, &record, chain, &tenants);
            let is_outage = outdated.as_ref().is_err_and(crate::BackupError::is_outage);
            problems.extend(outdated.unwrap_or_else(|error| Some(error.to_string())));
            if is_outage {
                break;
            }
        }
        Ok(ListBackupKeysResponse { keys: keys.collect(), problems })
    })
    .await
}

/// Returns a warning if `chain` still needs a tenant's former customer key, or an older version of that key. Blocks.
fn outdated_wraps(
    backups: &Backups,
    record: &BackupRecord,
    chain: &ChainRecord,
    tenants: &TenantRecords,
) -> Result<Option<String>> {
    let listing = backups.place(record, chain)?.tenant_wraps()?;
    let outdated: Vec<_> =
        tenants.all().filter(|(tenant, _)| tenant_wraps::is_outdated(chain, &listing, tenant)).collect();
    Ok(outdated.first().map(|(first, _)| {
        format!(
            "chain {} still needs former keys or key versions of tenants ({}, such as {})",
            chain.id,
            outdated.len(),
            first.name
        )
    }))
}

/// Has KMS unwrap the key of every chain with backups under `cmk`; `None` if there is nothing to unwrap. Blocks.
fn check_key(backups: &Backups, record: &BackupRecord, catalog: &Catalog, cmk: &str) -> Option<BackupCheck> {
    let cmks = backups.cmks_without_standby(record);
    let mut check = None;
    let needed = needed(record).into_iter().filter(|(arn, _)| is_same_key(arn, cmk));
    for chain in needed.flat_map(|(_, chains)| chains) {
        let listed = catalog.chains.iter().find(|listed| listed.head.id == chain.id);
        match listed.map(|listed| listed.open(&cmks)) {
            Some(Ok(_)) => {
                check = check.or_else(|| Some(found(CheckOutcome::Good, "", backups.member.now_ms())))
            }
            Some(Err(error)) => {
                let is_outage = matches!(&error, ArchiveError::Kms { source, .. }
                    if matches!(source.class, KmsErrorClass::Unreachable | KmsErrorClass::NoVerdict));
                return Some(found(
                    if is_outage { CheckOutcome::Unknown } else { CheckOutcome::Bad },
                    error,
                    backups.member.now_ms(),
                ));
            }
            None => {
                check = Some(found(
                    CheckOutcome::Unknown,
                    format!("chain {} can't be listed", chain.id),
                    backups.member.now_ms(),
                ))
            }
        }
    }
    check
}

/// Moves closed chains to another customer key, and tenants to the newest version of their own key. After a failure,
/// repeating the call continues the work.
///
/// # Errors
/// This member does not lead, or KMS or a store fails.
pub async fn rewrap(
    backups: &Arc<Backups>,
    request: RewrapBackupsRequest,
    deadline: &Deadline,
) -> Result<RewrapBackupsResponse> {
    let serving = leading(backups)?;
    let parse = |arn: &str| KeyName::parse(arn.trim()).map_err(|error| invalid(error.to_string()));
    let from = parse(&request.from_cmk_arn)?.to_string();
    let to = match request.to_cmk_arn.as_str() {
        "" => backups
            .keys
            .access
            .cmk()
            .ok_or_else(|| invalid("the replica set has no customer key: use --to ARN"))?,
        arn => parse(arn)?,
    };
    // Services other than AWS can retire a key's old versions, so a rewrap under the same key is useful there: it moves to the
    // newest version.
    if to.as_arn().is_some() && is_same_key(&from, &to.to_string()) {
        return Err(invalid("both ARNs are of the same key"));
    }
    let of_tenants = timeout_at(deadline.at(), rewrap_tenants(backups, &serving, &from)).await;
    let warnings = of_tenants.map_err(|_| ServiceError::Deadline("the tenants' keys were rewrapped"))??;
    let _turn = take_turn(backups, deadline).await?;
    let shared = backups.clone();
    let record = record::latest(&serving).await?;
    let chains_under_key: Vec<_> =
        record.chains.iter().filter(|chain| is_same_key(&chain.cmk_arn, &from)).cloned().collect();
    let catalog = blocking(move || shared.catalog(&record)).await?;
    let mut answer = RewrapBackupsResponse { chains: 0, warnings };
    for chain in chains_under_key {
        match catalog.chains.iter().find(|listed| listed.head.id == chain.id) {
            Some(listed) if chain.open.is_none() => {
                answer.warnings.extend(rewrap_chain(backups, &serving, listed.clone(), to.clone()).await?);
                answer.chains += 1;
            }
            Some(_) => answer.warnings.push(format!(
                "chain {} still needs the key, because it is being written: repeat this after `coffer kms set-cmk` or `coffer backup now --full`, when that backup is done",
                chain.id
            )),
            None => answer.warnings.push(format!("chain {} still needs the key, because it can't be listed", chain.id)),
        }
    }
    backups.leading.survey.notify_one();
    backups.leading.try_keys.notify_one();
    Ok(answer)
}

/// Rewraps the keys of the tenants whose customer key is `key`, and copies the new wraps into all chains. The leader would do both
/// in the background later. Returns warnings about what has failed.
async fn rewrap_tenants(backups: &Arc<Backups>, serving: &Serving, key: &str) -> Result<Vec<String>> {
    let mut warnings = rewrap_all(&backups.keys, serving, key).await?;
    for error in tenant_wraps::copy_all(backups, serving).await {
        warnings.push(format!("a chain may still need former keys or key versions of tenants: {error}"));
    }
    Ok(warnings)
}

/// Wraps the key of a closed chain with the customer key `to`. Returns a warning if the former wrap could not be deleted.
///
/// The backup record names the new key before the store has the new wrap, and keeps naming the old key until
/// then. So the chain can still be decrypted after a failure at any step.
async fn rewrap_chain(
    backups: &Arc<Backups>,
    serving: &Serving,
    listed: ListedChain,
    to: KeyName,
) -> Result<Option<String>> {
    let id = listed.head.id;
    let arn = to.to_string();
    let change = async |change: &(dyn Fn(&mut ChainRecord) + Sync)| {
        let changed = edit(serving, |record| {
            record.chains.iter_mut().filter(|chain| chain.id == id).for_each(change);
            Ok(())
        });
        changed.await.map(|(record, ())| record)
    };
    // An interrupted rewrap may have stored its new head without updating the record.
    let stored = listed.head.cmk().map(ToString::to_string).unwrap_or_default();
    let version = listed.head.version;
    let record = change(&|chain| {
        if chain.version < version && is_same_key(&chain.rewrap_cmk_arn, &stored) {
            (chain.cmk_arn, chain.version) = (stored.clone(), version);
        }
        chain.rewrap_cmk_arn.clone_from(&arn);
    })
    .await?;
    let shared = backups.clone();
    let place = listed.place.clone();
    let rewrapped = blocking(move || {
        let cmks = shared.cmks(&record);
        let version = listed.open(&cmks)?.rewrap(&cmks, &to)?.version;
        let deleted = listed
            .versions
            .iter()
            .try_for_each(|old| listed.place.store.delete(&listed.place.head_name(*old)));
        Ok((version, deleted.err()))
    });
    let (version, undeleted) = match rewrapped.await {
        Ok(rewrapped) => rewrapped,
        Err(error) => {
            if blocking(move || Ok(place.store.size(&place.head_name(version + 1))?))
                .await
                .is_ok_and(|size| size.is_none())
            {
                change(&|chain| chain.rewrap_cmk_arn.clear()).await?;
            }
            return Err(error);
        }
    };
    change(&|chain| {
        (chain.cmk_arn, chain.version, chain.rewrap_cmk_arn) = (arn.clone(), version, String::new())
    })
    .await?;
    backups.audit(format!("rewrapped the key of chain {id} from {stored} to {arn}"));
    Ok(undeleted
        .map(|error| format!("chain {id} no longer needs the old key, but still opens with it: {error}")))
}

/// Destroys the keys of all dropped databases of this name.
///
/// # Errors
/// This member does not lead; a chain can't be read or is locked, in which case nothing is destroyed; or the store fails.
pub async fn shred(
    backups: &Arc<Backups>,
    name: String,
    deadline: &Deadline,
) -> Result<ShredBackupsResponse> {
    let serving = leading(backups)?;
    let record = record::latest(&serving).await?;
    require_store(&record)?;
    let live: BTreeSet<DatabaseId> = serving.engine.databases().ids().into_iter().collect();
    let exists = serving.engine.databases().id(&name).is_some();
    // Log entries that are shipped later, or a running backup, would store more of the database under new keys.
    if open_chains(&record).next().is_some() {
        backups.ship_now(deadline).await?;
    }
    let turn = take_turn(backups, deadline).await?;
    let record = record::latest(&serving).await?;
    if let Some(job) = record.job.as_ref().filter(|job| !job.test) {
        return Err(refuse(format!("backup {} is running: retry when it is done", job.id)));
    }
    let backups = backups.clone();
    let engine = serving.engine.clone();
    blocking(move || {
        let catalog = backups.catalog(&record)?;
        let _turn = turn;
        let chains = open_all(&backups, &record, &catalog)?;
        let mut ids = database_ids_named(&chains, &name)?;
        ids.retain(|id| {
            !live.contains(&DatabaseId(*id)) && engine.databases().name(DatabaseId(*id)).is_none()
        });
        if ids.is_empty() {
            return Err(refuse(if exists {
                "the database exists: drop it first"
            } else {
                "no backup has a database of this name"
            }));
        }
        check_unlocked(&record, &chains, &ids, backups.member.now_ms())?;
        let mut keys = 0;
        for id in &ids {
            for (chain, _) in &chains {
                keys += chain.shred(*id)?;
            }
            backups.audit(format!("destroyed the keys of database {id} in all backups"));
        }
        Ok(ShredBackupsResponse { databases: ids.len() as u64, keys })
    })
    .await
}

/// Unwraps the keys of all chains in `record`, in the record's order. Fails unless every chain can be
/// decrypted, because a skipped chain would keep the shredded database readable.
fn open_all<'a>(
    backups: &Backups,
    record: &BackupRecord,
    catalog: &'a Catalog,
) -> Result<Vec<(Chain, &'a ListedChain)>> {
    if let Some(problem) = catalog.problems.first().or(catalog.archived.first()) {
        return Err(problem.clone().into());
    }
    let cmks = backups.cmks(record);
    let open = |chain: &ChainRecord| {
        let listed = catalog.chains.iter().find(|listed| listed.head.id == chain.id);
        let listed = listed.ok_or_else(|| {
            refuse::<crate::BackupError>(format!("the store doesn't list chain {}: retry later", chain.id))
        })?;
        Ok((listed.open(&cmks)?, listed))
    };
    record.chains.iter().map(open).collect()
}

/// Returns the ids of all databases that had `name` in any backup or shipped segment.
fn database_ids_named(chains: &[(Chain, &ListedChain)], name: &str) -> Result<BTreeSet<u64>> {
    let mut ids = BTreeSet::new();
    for (chain, listed) in chains {
        ids.extend(
            chain.dropped()?.into_iter().filter(|dropped| dropped.name == name).map(|dropped| dropped.id),
        );
        for backup in &listed.backups {
            let databases = Manifest::read(chain, backup.id)?.databases;
            ids.extend(
                databases.into_iter().filter(|database| database.name == name).map(|database| database.id),
            );
        }
    }
    // The admin database has the empty name.
    ids.remove(&coffer_storage::ADMIN.0);
    Ok(ids)
}

/// Refuses if an object lock still protects a key of one of the databases `ids`. `chains` are in the order of `record.chains`.
fn check_unlocked(
    record: &BackupRecord,
    chains: &[(Chain, &ListedChain)],
    ids: &BTreeSet<u64>,
    now_ms: i64,
) -> Result<()> {
    let has_lock = |store: u32| {
        record.stores.iter().any(|one| {
            one.id == store && one.location.as_ref().is_some_and(|one| one.lock() != ObjectLock::None)
        })
    };
    let mut until_ms = 0;
    for ((chain, _), _) in chains
        .iter()
        .zip(&record.chains)
        .filter(|(_, known)| has_lock(known.store) || known.lock() != ObjectLock::None)
    {
        for id in ids {
            if chain.has_keys(*id)? {
                until_ms = until_ms.max(chain.head().first_until_ms);
            }
        }
    }
    if until_ms > now_ms {
        return Err(refuse(format!("its keys are locked in the store until {}", time_text(until_ms))));
    }
    Ok(())
}
