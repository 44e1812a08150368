//! Derives from the replica set's records which key decrypts which data.

use std::collections::{BTreeMap, BTreeSet};

use coffer_keyring::WrapInfo;
use coffer_keyring::kms::{KeyName, Region};
use coffer_proto::internal::v1::{BackupRecord, MemberKeysRecord};
use coffer_proto::inventory::{KeyInventory, KeyUse};
use coffer_replica::Serving;
use coffer_storage::{StorageError, SystemKind};
use prost::Message;

use crate::Keys;
use crate::rotation::plan::{backup_cmks, is_same_key};
use crate::rotation::read_backups;

/// Builds the inventory from the records alone, without the answers of KMS or the content of earlier inventories.
/// Blocks.
pub(super) fn compile(keys: &Keys, serving: &Serving) -> Result<KeyInventory, StorageError> {
    let log_index = serving.engine.databases().published_index();
    let wrap = serving.keyring.wrap_info();
    let name = |key: Option<&KeyName>| key.map(ToString::to_string).unwrap_or_default();
    let own =
        (name(wrap.as_ref().map(|wrap| &wrap.cmk)), name(wrap.as_ref().and_then(WrapInfo::standby_key)));
    // A member that has not reported yet has just joined, and is assumed to use the same keys as this member.
    let mut members: BTreeMap<_, _> = keys.member.peers().into_keys().map(|id| (id, own.clone())).collect();
    for (_, stored) in serving.engine.system().records(SystemKind::MemberKeys)? {
        if let Ok(report) = MemberKeysRecord::decode(stored.value) {
            members.entry(report.member_id).and_modify(|keys| *keys = (report.cmk_arn, report.standby_key));
        }
    }
    members.insert(keys.member.identity().member_id.0, own);
    let encrypted = members.iter().filter(|(_, (cmk, _))| !cmk.is_empty());
    let standbys = encrypted.map(|(id, (_, standby))| (*id, standby.clone())).collect();
    let members = members.into_iter().map(|(id, (cmk, _))| (id, cmk)).collect();
    let backups = read_backups(&serving.engine)?.0;
    let mut list = of_records(keys.access.cmk().as_ref(), &members, &backups);
    add_standbys(&mut list, keys.access.standby().as_ref(), &standbys, &backups);
    Ok(KeyInventory { log_index, updated_ms: serving.now_ms(), ..list })
}

/// Lists the customer keys, each with the members and backups that it decrypts. `members` maps each member id to the
/// member's customer key, which is empty for an unencrypted member.
fn of_records(
    current: Option<&KeyName>,
    members: &BTreeMap<u64, String>,
    backups: &BackupRecord,
) -> KeyInventory {
    let mut list = KeyInventory::default();
    if let Some(current) = current {
        list.key_mut(&current.to_string()).current = true;
    }
    for arn in members.values() {
        let ids = members.iter().filter(|(_, other)| is_same_key(arn, other)).map(|(id, _)| *id);
        let uses = list.uses_mut(arn);
        if uses.is_empty() {
            uses.push(KeyUse::members(ids.collect()));
        }
    }
    for (age, store) in backups.stores.iter().rev().enumerate() {
        let url = store.location.as_ref().map_or("", |location| &location.url);
        let chains = backups.chains.iter().filter(|chain| chain.store == store.id).cloned().collect();
        let stored = BackupRecord { chains, ..BackupRecord::default() };
        for (arn, until_ms) in backup_cmks(&stored) {
            let opened = stored.chains.iter().filter(|chain| {
                is_same_key(&chain.cmk_arn, &arn)
                    || (!arn.is_empty() && is_same_key(&chain.rewrap_cmk_arn, &arn))
            });
            list.uses_mut(&arn).push(KeyUse::backups(url, age > 0, opened.count() as u64, until_ms));
        }
        for key in backups.rewrapped_keys.iter().filter(|key| key.store == store.id) {
            list.uses_mut(&key.cmk_arn)
                .push(KeyUse::backups(url, age > 0, key.chains, key.kept_until_ms).rewrapped());
        }
    }
    list
}

/// Adds the standby keys to `list`, each with the members and backups that it decrypts. `members` maps the id of each
/// encrypted member to the reported standby key, which may be empty.
fn add_standbys(
    list: &mut KeyInventory,
    current: Option<&KeyName>,
    members: &BTreeMap<u64, String>,
    backups: &BackupRecord,
) {
    let current = current.map(ToString::to_string);
    let chains = backups.standbys.iter().map(|standby| &standby.key);
    let named: BTreeSet<_> =
        members.values().chain(chains).chain(&current).filter(|key| !key.is_empty()).collect();
    for name in named {
        let key = list.key_mut(name);
        key.standby |= current.as_ref() == Some(name);
        // A member wraps its master key with the current standby key before reporting that, so the current key counts
        // for all.
        let ids: Vec<_> =
            members.iter().filter(|(_, own)| key.standby || *own == name).map(|(id, _)| *id).collect();
        key.opens.extend((!ids.is_empty()).then(|| KeyUse::members(ids)));
        let ids = backups.standbys.iter().find(|one| one.key == *name).map_or(&[][..], |one| &one.chains);
        for (age, store) in backups.stores.iter().rev().enumerate() {
            let url = store.location.as_ref().map_or("", |location| &location.url);
            let opened =
                || backups.chains.iter().filter(|chain| chain.store == store.id && ids.contains(&chain.id));
            let until_ms = opened().map(|chain| chain.kept_until_ms).max();
            key.opens.extend(
                until_ms.map(|until_ms| KeyUse::backups(url, age > 0, opened().count() as u64, until_ms)),
            );
        }
    }
}

/// Marks the replicas of `cmk` in `regions` as configured. Until KMS has listed the replicas, each Region is assumed to
/// have a replica.
pub(super) fn mark_configured(list: &mut KeyInventory, cmk: &KeyName, regions: &[Region]) {
    let Some(key) = list.keys.iter_mut().find(|key| key.has(&cmk.to_string())) else { return };
    for arn in regions.iter().filter_map(|region| cmk.in_region(region).ok()).map(|arn| arn.to_string()) {
        if key.replicas_listed_ms == 0 || key.replicas.iter().any(|replica| replica.arn == arn) {
            key.replica_mut(&arn).configured = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{ChainRecord, RewrappedKey, StoreRecord};
    use coffer_proto::v1::BackupStore;

    use super::*;

    fn arn(digit: char) -> String {
        format!("arn:aws:kms:eu-central-1:111122223333:key/mrk-{digit}123456789abcdef0123456789abcdef")
    }

    #[test]
    fn members_stores_and_unfinished_rewraps_are_listed_under_their_keys() {
        let store = |id, url: &str| StoreRecord {
            id,
            location: Some(BackupStore { url: url.to_owned(), ..BackupStore::default() }),
            ..StoreRecord::default()
        };
        let chain = |store, cmk_arn, kept_until_ms| ChainRecord {
            store,
            cmk_arn,
            kept_until_ms,
            ..ChainRecord::default()
        };
        let backups = BackupRecord {
            stores: vec![store(1, "/old"), store(2, "/new")],
            chains: vec![
                chain(1, String::new(), 5),
                ChainRecord { rewrap_cmk_arn: arn('2'), ..chain(1, arn('1'), 6) },
                chain(2, arn('2'), 8),
                chain(2, arn('2'), 7),
            ],
            rewrapped_keys: vec![RewrappedKey { cmk_arn: arn('0'), store: 2, chains: 1, kept_until_ms: 7 }],
            ..BackupRecord::default()
        };
        let members = [(1, arn('2')), (2, arn('1')), (3, arn('2').replace("eu-central", "eu-west"))].into();
        let list = of_records(Some(&KeyName::parse(&arn('2')).unwrap()), &members, &backups);
        let found: Vec<_> = list.keys.iter().map(|key| (key.cmk_arn.clone(), key.opens.clone())).collect();
        let old = KeyUse::backups("/old", true, 1, 6);
        let new = KeyUse::backups("/new", false, 2, 8);
        assert_eq!(
            found,
            [
                (arn('2'), vec![KeyUse::members(vec![1, 3]), new, old.clone()]),
                (arn('1'), vec![KeyUse::members(vec![2]), old]),
                (arn('0'), vec![KeyUse::backups("/new", false, 1, 7).rewrapped()]),
            ]
        );
        assert_eq!(list.unencrypted, [KeyUse::backups("/old", true, 1, 5)]);
    }
}
