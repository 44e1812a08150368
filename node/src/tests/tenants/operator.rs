//! What an operator does with members, stores, keys and receipts. Each action survives a change of the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, ensure};
use coffer_archive::Catalog;
use coffer_client::Client;
use coffer_client::tenants::{SetTenantKeyRequest, receipt};
use coffer_keyring::ClusterId;
use coffer_keyring::kms::{KeyName, Region};
use coffer_proto::v1::{BackupPolicy, BackupStore, KeyPlace, KeyPlaceKind, SetBackupsRequest};

use super::backup_contents::open_store;
use super::decryptor::{Place, all_places};
use super::{ReplicaSet, eventually};
use crate::config::MemberAddress;

/// Sends the backups to the directory `name` in the test's folder, and waits until that store has a complete backup.
pub(in crate::tests) async fn set_store(set: &ReplicaSet, name: &str) {
    let client = set.client();
    let directory = set.folder().join(name);
    std::fs::create_dir_all(&directory).unwrap();
    let store = BackupStore { url: directory.display().to_string(), ..BackupStore::default() };
    let policy = BackupPolicy { paused: Some(false), ..BackupPolicy::default() };
    let request =
        SetBackupsRequest { store: Some(store), policy: Some(policy), ..SetBackupsRequest::default() };
    eventually(async || client.backups().set(request.clone()).await).await;
    eventually(async || {
        let has_backup = Catalog::read(&open_store(&directory), &set.cluster)?.backups().next().is_some();
        let status = client.backups().show().await?;
        ensure!(has_backup && status.newest.is_some() && status.job.is_none(), "{status:?}");
        Ok(())
    })
    .await;
}

/// Runs `coffer backup forget` for the former store `name`.
pub(super) async fn forget_store(set: &ReplicaSet, name: &str) {
    let client = set.client();
    let forget_store = set.folder().join(name).display().to_string();
    let request = SetBackupsRequest { forget_store, ..SetBackupsRequest::default() };
    eventually(async || match client.backups().set(request.clone()).await {
        // An attempt whose answer was lost has succeeded.
        Err(error) if error.to_string().contains("is not a former store") => Ok(()),
        outcome => outcome.map(drop),
    })
    .await;
}

/// Restores the whole replica set from the store `name`, and accepts the restore. Returns a driver for the new replica set.
pub(super) async fn restore_whole_set(set: &mut ReplicaSet, name: &str, log_index: u64) -> Client {
    let store = set.folder().join(name);
    set.restore_whole_set(&store, log_index).await;
    let client = set.client();
    eventually(async || client.backups().accept_restore().await).await;
    client
}

/// The places of the running members.
pub(super) fn running_members(set: &ReplicaSet) -> BTreeSet<Place> {
    set.members.iter().map(|member| Place::Member(set.cluster.clone(), member.id)).collect()
}

/// The places that are left behind when the whole replica set is lost, and that only an attestation can settle.
pub(super) fn lost_places(set: &ReplicaSet) -> BTreeSet<Place> {
    running_members(set).into_iter().chain([Place::Unknown(set.cluster.clone())]).collect()
}

/// The `abandoned` places, and the backups of predecessors, which a replica set changes only once those predecessors' members are attested.
pub(super) fn with_inherited_stores(set: &ReplicaSet, abandoned: &BTreeSet<Place>) -> BTreeSet<Place> {
    let is_inherited = |place: &Place| matches!(place, Place::Store(cluster, _) if *cluster != set.cluster);
    all_places(set).into_iter().filter(is_inherited).chain(abandoned.iter().cloned()).collect()
}

/// Starts a member with the next free id, makes it a voter, and adds it to the configuration. Returns its id.
pub(super) async fn add_member(set: &mut ReplicaSet) -> u64 {
    let own = set.directories.keys().filter(|(cluster, _)| *cluster == set.cluster);
    let id = own.map(|(_, id)| id + 1).max().unwrap();
    let address = set.start_member(id).await.address.clone();
    let client = set.client();
    eventually(async || {
        // The member is refused as a duplicate if an earlier attempt has added it.
        let added = client.admin().add_member(id, &address).await.map(drop);
        let promoted = client.admin().promote_member(id).await;
        let leader = set.leader().await.serving();
        let is_voter = leader.with_view(|view| view.membership().voter_ids().any(|voter| voter == id));
        if is_voter { Ok(()) } else { Err((added, promoted)) }
    })
    .await;
    set.config.cluster.members.push(MemberAddress { id, address });
    id
}

/// Kills a member and removes it from the replica set. Its directory stays as it is.
pub(super) async fn remove_dead_member(set: &mut ReplicaSet, id: u64) -> Place {
    set.kill(id);
    let client = set.client();
    eventually(async || {
        let removed = client.admin().remove_member(id).await;
        let leader = set.leader().await.serving();
        if leader.with_view(|view| view.membership().get_node(&id).is_none()) { Ok(()) } else { Err(removed) }
    })
    .await;
    Place::Member(set.cluster.clone(), id)
}

/// Creates a key that a tenant can bring.
pub(super) fn new_customer_key(set: &ReplicaSet) -> KeyName {
    set.kms_admin().create(&Region::parse("ap-south-1").unwrap(), false).unwrap()
}

/// Moves a tenant to the customer key `key`.
pub(super) async fn set_key(client: &Client, tenant: &str, key: &KeyName) {
    let request = SetTenantKeyRequest {
        name: tenant.to_owned(),
        key: key.to_string(),
        ..SetTenantKeyRequest::default()
    };
    eventually(async || client.tenants().set_key(request.clone()).await).await;
}

/// The place that an entry of the ledger stands for.
pub(super) fn place_of(entry: &KeyPlace) -> Place {
    let cluster = || ClusterId::parse(&entry.replica_set).unwrap();
    match entry.kind() {
        KeyPlaceKind::Member => Place::Member(cluster(), entry.member_id),
        KeyPlaceKind::Store => {
            let name = Path::new(&entry.store_url).file_name().unwrap();
            Place::Store(cluster(), name.to_string_lossy().into_owned())
        }
        KeyPlaceKind::Unknown => Place::Unknown(cluster()),
        _ => panic!("the ledger has a place without a kind: {entry:?}"),
    }
}

/// Attests those of the `places` that the ledger lists without an attestation. Nothing is wiped, so the decryptor still finds their data.
pub(super) async fn attest(client: &Client, places: &BTreeSet<Place>) {
    eventually(async || {
        for entry in client.tenants().places(None).await? {
            if entry.attestation.is_none() && places.contains(&place_of(&entry)) {
                client.tenants().attest(&entry.id, "Ada Lovelace", "The disk was shredded.").await?;
            }
        }
        Ok::<_, coffer_client::Error>(())
    })
    .await;
}

/// The places that the latest cleanup of a tenant still waits for.
pub(super) async fn pending_places(client: &Client, tenant: &str) -> coffer_client::Result<BTreeSet<Place>> {
    let entries = client.tenants().places(Some(tenant)).await?;
    Ok(entries.iter().filter(|entry| entry.is_pending).map(place_of).collect())
}

/// What a correctly signed receipt says about places.
#[derive(Debug)]
pub(super) struct Receipt {
    pub(super) is_complete: bool,
    pub(super) destroyed: BTreeSet<Place>,
    pub(super) attested: BTreeSet<Place>,
    pub(super) pending: BTreeSet<Place>,
    /// All places of the ledger, also those that have never held this tenant's keys.
    listed: BTreeSet<Place>,
    /// Whether a step that is about no single place is pending, such as the drop of the databases.
    has_pending_step: bool,
    pub(super) statement: serde_json::Value,
}

impl Receipt {
    pub(super) async fn fetch(client: &Client, tenant: &str) -> anyhow::Result<Self> {
        let signed = client.tenants().receipt(tenant).await?;
        let public_key = client.tenants().policy().await?.receipt_public_key;
        let statement = receipt::verify(&receipt::to_json(&signed).to_string(), &public_key)?;
        let statement = statement.expect("the replica set's key has signed the receipt");
        let ledger = client.tenants().places(None).await?;
        let by_id = BTreeMap::from_iter(ledger.iter().map(|entry| (entry.id.as_str(), entry)));
        let entries = |list: &str| statement[list].as_array().into_iter().flatten();
        let places = |list: &str| -> anyhow::Result<BTreeSet<Place>> {
            let ids = entries(list).filter_map(|entry| entry["place"].as_str());
            ids.map(|id| Ok(place_of(by_id.get(id).with_context(|| format!("the ledger lacks {id}"))?)))
                .collect()
        };
        let is_complete = statement["complete"] == true;
        assert_eq!(is_complete, entries("pending").next().is_none(), "{statement:#}");
        let has_pending_step = entries("pending").any(|entry| entry["place"].is_null());
        Ok(Self {
            is_complete,
            destroyed: places("destroyed")?,
            attested: places("attested")?,
            pending: places("pending")?,
            listed: ledger.iter().map(place_of).collect(),
            has_pending_step,
            statement,
        })
    }

    /// Waits until the erasure has done all that it can: nothing is pending but some of the `abandoned` places.
    pub(super) async fn when_settled(client: &Client, tenant: &str, abandoned: &BTreeSet<Place>) -> Self {
        eventually(async || {
            let receipt = Self::fetch(client, tenant).await?;
            let is_settled = !receipt.has_pending_step && receipt.pending.is_subset(abandoned);
            ensure!(is_settled, "the erasure of {tenant} waits for {}", receipt.statement["pending"]);
            Ok(receipt)
        })
        .await
    }

    /// Whether the receipt says that `place` has nothing left of the tenant. A complete receipt says so of all places but the attested.
    pub(super) fn clears(&self, place: &Place) -> bool {
        let unknown = Place::Unknown(place.replica_set().clone());
        let is_attested = self.attested.contains(if self.listed.contains(place) { place } else { &unknown });
        self.destroyed.contains(place) || self.is_complete && !is_attested
    }
}
