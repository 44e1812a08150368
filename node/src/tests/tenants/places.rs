//! Receipts and cleanups account for every member and every store that has held a tenant's key.

use std::collections::BTreeSet;

use anyhow::ensure;
use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::{ChangeTenantRequest, cleanup_end_ms};
use coffer_keyring::TenantId;
use coffer_proto::message;

use super::backup_contents::BackupContents;
use super::decryptor::{Contents, Finding, Place, Traces, all_places, marker};
use super::operator::{
    Receipt, add_member, attest, forget_store, lost_places, new_customer_key, pending_places, place_of,
    remove_dead_member, restore_whole_set, running_members, set_key, set_store, with_inherited_stores,
};
use super::{ReplicaSet, count, eventually, insert, set_rule, ship_log, start_with_backups, until_details};
use crate::tests::until;

const WEEK_SECONDS: u64 = 7 * 24 * 60 * 60;

/// Creates a tenant with one document, which every running member has.
pub(super) async fn sign_up(set: &ReplicaSet, client: &Client, tenant: &str) -> Traces {
    insert(client, &format!("{tenant}_shop"), vec![doc! { "text": marker(tenant) }]).await;
    set.applied_everywhere(ship_log(client).await).await;
    Traces::of(set, tenant)
}

/// A replica set with backups in `store`, and with the tenant `acme`.
pub(super) async fn start_with_tenant() -> (ReplicaSet, Client, Traces) {
    let (set, client) = start_with_backups().await;
    set_rule(&client).await;
    let traces = sign_up(&set, &client, "acme").await;
    (set, client, traces)
}

pub(super) async fn erase(client: &Client, tenant: &str, wait_seconds: u64) {
    eventually(async || client.tenants().erase(tenant, Some(wait_seconds)).await).await;
}

/// Adds `databases` to the patterns of `acme`, and waits until their conversion has begun.
pub(super) async fn convert(set: &ReplicaSet, client: &Client, databases: &[&str]) {
    let database_patterns = ["acme_*"].iter().chain(databases).map(ToString::to_string).collect();
    let change = message!(ChangeTenantRequest { name: "acme".to_owned(), database_patterns });
    eventually(async || client.tenants().change(change.clone()).await).await;
    until("the start of the conversion", || async {
        let records = set.leader().await.serving().engine.system().tenants().unwrap();
        records.named("acme").unwrap().0.converted_databases.len() == databases.len()
    })
    .await;
}

pub(super) async fn findings(set: &ReplicaSet, place: &Place, traces: &Traces) -> BTreeSet<Finding> {
    Contents::read(set, place).await.findings(traces).await
}

/// Checks that the receipt of `acme` waits for the `abandoned` places, and is complete once an operator has attested them. Those places
/// still yield the tenant's document then, and no other place yields anything.
async fn check_pending_until_attested(
    set: &ReplicaSet,
    traces: &Traces,
    abandoned: &BTreeSet<Place>,
) -> Receipt {
    let client = set.client();
    let waiting = with_inherited_stores(set, abandoned);
    let receipt = Receipt::when_settled(&client, "acme", &waiting).await;
    assert_eq!(receipt.pending, waiting, "{:#}", receipt.statement);
    assert_eq!(eventually(async || pending_places(&client, "acme").await).await, waiting);
    for place in all_places(set).iter().filter(|place| waiting.contains(place)) {
        // A store's tables are compressed, so there the decryptor may find only the key.
        assert_ne!(findings(set, place, traces).await, BTreeSet::new(), "{place:?}");
    }

    attest(&client, abandoned).await;
    let receipt = Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    assert!(receipt.is_complete && receipt.destroyed.is_disjoint(abandoned), "{:#}", receipt.statement);
    assert_eq!(&receipt.attested, abandoned);
    assert_eq!(receipt.statement["attested"][0]["by"], "Ada Lovelace");
    for place in all_places(set) {
        let found = findings(set, &place, traces).await;
        let is_as_stated =
            if abandoned.contains(&place) { found.contains(&Finding::Document) } else { found.is_empty() };
        assert!(is_as_stated, "{place:?} yields {found:?}: {:#}", receipt.statement);
    }
    receipt
}

/// Restores the whole replica set, gives the new one the `store`, and erases the tenant.
async fn erase_after_a_restore(store: Option<&str>) {
    let (mut set, client, traces) = start_with_tenant().await;
    let former_members = lost_places(&set);
    let former_backups = Place::Store(set.cluster.clone(), "store".to_owned());
    let client = restore_whole_set(&mut set, "store", ship_log(&client).await).await;
    if let Some(store) = store {
        set_store(&set, store).await;
    }
    erase(&client, "acme", 0).await;
    let receipt = check_pending_until_attested(&set, &traces, &former_members).await;
    assert!(receipt.destroyed.contains(&former_backups), "{:#}", receipt.statement);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_set_erases_in_its_predecessors_backups_in_the_same_store() {
    erase_after_a_restore(Some("store")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_set_erases_in_its_predecessors_backups_in_another_store() {
    erase_after_a_restore(Some("store2")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_set_without_backups_erases_in_its_predecessors_backups() {
    erase_after_a_restore(None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_set_knows_the_members_from_after_the_restored_moment() {
    let (mut set, client, traces) = start_with_tenant().await;
    let moment = ship_log(&client).await;
    add_member(&mut set).await;
    set.applied_everywhere(ship_log(&client).await).await;
    let former_members = lost_places(&set);

    let client = restore_whole_set(&mut set, "store", moment).await;
    erase(&client, "acme", 0).await;
    check_pending_until_attested(&set, &traces, &former_members).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_that_is_restored_from_a_former_store_erases_in_the_later_store_too() {
    let (mut set, client, traces) = start_with_tenant().await;
    let moment = ship_log(&client).await;
    set_store(&set, "store2").await;
    let later_backups = Place::Store(set.cluster.clone(), "store2".to_owned());
    let former_members = lost_places(&set);

    let client = restore_whole_set(&mut set, "store", moment).await;
    erase(&client, "acme", 0).await;
    let receipt = check_pending_until_attested(&set, &traces, &former_members).await;
    assert!(receipt.destroyed.contains(&later_backups), "{:#}", receipt.statement);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_from_after_the_restored_moment_can_be_erased_and_its_namesakes_receipt_names_it() {
    let (mut set, client) = start_with_backups().await;
    set_rule(&client).await;
    let moment = ship_log(&client).await;
    let traces = sign_up(&set, &client, "acme").await;
    let first_id = TenantId(traces.tenant_id()).to_string();
    let former_backups = Place::Store(set.cluster.clone(), "store".to_owned());
    let former_members = lost_places(&set);

    let client = restore_whole_set(&mut set, "store", moment).await;
    attest(&client, &former_members).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    erase(&client, "acme", 0).await;
    let receipt = Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    assert!(receipt.statement["not_covered"].to_string().contains(&first_id), "{:#}", receipt.statement);
    assert!(findings(&set, &former_backups, &traces).await.contains(&Finding::Document));

    let first = format!("acme~{first_id}");
    erase(&client, &first, 0).await;
    Receipt::when_settled(&client, &first, &BTreeSet::new()).await;
    assert_eq!(findings(&set, &former_backups, &traces).await, BTreeSet::new());
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_covers_the_databases_that_were_converted_after_the_restored_moment() {
    let (mut set, client, traces) = start_with_tenant().await;
    let document = || vec![doc! { "text": marker("acme") }];
    insert(&client, "older", document()).await;
    let moment = ship_log(&client).await;
    insert(&client, "newer", document()).await;
    // With a member down, the conversion stays unfinished, so the store gets no note of it.
    let stopped = set.leader().await.id % 3 + 1;
    set.applied_everywhere(ship_log(&client).await).await;
    let former_members = lost_places(&set);
    convert(&set, &client, &["older", "newer"]).await;
    set.kill(stopped);
    ship_log(&client).await;

    let client = restore_whole_set(&mut set, "store", moment).await;
    erase(&client, "acme", 0).await;
    check_pending_until_attested(&set, &traces, &former_members).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_the_key_in_a_restored_set_covers_its_predecessor() {
    let (mut set, client, traces) = start_with_tenant().await;
    let former_members = lost_places(&set);
    let client = restore_whole_set(&mut set, "store", ship_log(&client).await).await;
    set_store(&set, "store").await;
    let key = new_customer_key(&set);
    set_key(&client, "acme", &key).await;

    let waiting = with_inherited_stores(&set, &former_members);
    eventually(async || {
        let pending = pending_places(&client, "acme").await?;
        ensure!(pending == waiting, "the cleanup waits for {pending:?}");
        Ok(())
    })
    .await;
    let cleanup = until_details(&client, "acme", |_| true).await.cleanup.unwrap();
    assert_eq!((cleanup.members_ms, cleanup.backups_ms), (0, 0));
    attest(&client, &former_members).await;
    until_details(&client, "acme", |details| cleanup_end_ms(details).is_some()).await;

    // The new key covers the past: all backups yield the document with that key, and nothing without it.
    let (stores, members): (Vec<_>, Vec<_>) =
        all_places(&set).into_iter().partition(|place| matches!(place, Place::Store(..)));
    assert_eq!(stores.len(), 2);
    for store in &stores {
        assert!(findings(&set, store, &traces).await.contains(&Finding::Document), "{store:?}");
    }
    set.kms_admin().disable(&key).unwrap();
    for place in stores.iter().chain(&members) {
        let mut found = findings(&set, place, &traces).await;
        found.remove(&Finding::DatabaseKey);
        assert_eq!(!found.is_empty(), former_members.contains(place), "{place:?} yields {found:?}");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_is_pending_if_it_has_held_the_key() {
    let (mut set, client) = start_with_backups().await;
    set_rule(&client).await;
    add_member(&mut set).await;
    add_member(&mut set).await;
    let before_sign_up = remove_dead_member(&mut set, 1).await;
    let traces = sign_up(&set, &client, "acme").await;
    let before_order = remove_dead_member(&mut set, 2).await;
    erase(&client, "acme", WEEK_SECONDS).await;
    let while_waiting = remove_dead_member(&mut set, 3).await;
    erase(&client, "acme", 0).await;

    let receipt =
        check_pending_until_attested(&set, &traces, &BTreeSet::from([before_order, while_waiting])).await;
    assert!(!receipt.destroyed.contains(&before_sign_up));
    let listed = eventually(async || client.tenants().places(Some("acme")).await).await;
    assert!(listed.iter().all(|entry| place_of(entry) != before_sign_up), "{listed:?}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_store_is_pending_and_a_place_in_use_cannot_be_attested() {
    let (set, client, traces) = start_with_tenant().await;
    set_store(&set, "store2").await;
    let [store, unreachable] = ["store", "unmounted"].map(|name| set.folder().join(name));
    std::fs::rename(&store, &unreachable).unwrap();
    erase(&client, "acme", 0).await;
    let forgotten = BTreeSet::from([Place::Store(set.cluster.clone(), "store".to_owned())]);
    Receipt::when_settled(&client, "acme", &forgotten).await;
    forget_store(&set, "store").await;

    for entry in eventually(async || client.tenants().places(None).await).await {
        if !forgotten.contains(&place_of(&entry)) {
            assert!(client.tenants().attest(&entry.id, "Ada Lovelace", "Wiped.").await.is_err(), "{entry:?}");
        }
    }
    assert_eq!(Receipt::when_settled(&client, "acme", &forgotten).await.pending, forgotten);
    attest(&client, &forgotten).await;
    let receipt = Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    assert_eq!(receipt.attested, forgotten);

    std::fs::rename(&unreachable, &store).unwrap();
    for place in all_places(&set) {
        let found = findings(&set, &place, &traces).await;
        assert_eq!(found.is_empty(), receipt.clears(&place), "{place:?} yields {found:?}");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_to_before_an_order_keeps_the_erasure_that_still_waits() {
    let (mut set, client, traces) = start_with_tenant().await;
    sign_up(&set, &client, "globex").await;
    let moment = ship_log(&client).await;
    for tenant in ["acme", "globex"] {
        erase(&client, tenant, WEEK_SECONDS).await;
    }
    eventually(async || client.tenants().cancel_erasure("globex").await).await;
    let ordered = until_details(&client, "acme", |_| true).await.erasure.unwrap();
    ship_log(&client).await;
    let former_members = lost_places(&set);

    let client = restore_whole_set(&mut set, "store", moment).await;
    assert_eq!(until_details(&client, "acme", |_| true).await.erasure, Some(ordered));
    assert_eq!(until_details(&client, "globex", |_| true).await.erasure, None);
    assert_eq!(eventually(async || count(&client, "globex_shop").await).await, 1);
    let refusal = count(&client, "acme_shop").await.unwrap_err();
    assert!(refusal.to_string().contains("eras"), "{refusal}");

    erase(&client, "acme", 0).await;
    check_pending_until_attested(&set, &traces, &former_members).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ledger_survives_a_recovery_from_one_survivor() {
    let (mut set, _, traces) = start_with_tenant().await;
    add_member(&mut set).await;
    let removed = remove_dead_member(&mut set, 1).await;
    let mut abandoned = running_members(&set);
    abandoned.remove(&Place::Member(set.cluster.clone(), 2));
    abandoned.extend([removed, Place::Unknown(set.cluster.clone())]);

    set.applied_everywhere(ship_log(&set.client()).await).await;
    set.recover_from(2, &[]).await;
    erase(&set.client(), "acme", 0).await;
    check_pending_until_attested(&set, &traces, &abandoned).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pending_receipt_stays_pending_after_restores_to_before_and_after_the_erasure() {
    for is_before_erasure in [true, false] {
        let (mut set, client, traces) = start_with_tenant().await;
        set_store(&set, "store2").await;
        let early = ship_log(&client).await;
        let [store, unreachable] = ["store", "unmounted"].map(|name| set.folder().join(name));
        std::fs::rename(&store, &unreachable).unwrap();
        forget_store(&set, "store").await;
        let forgotten = Place::Store(set.cluster.clone(), "store".to_owned());
        let abandoned = BTreeSet::from([forgotten, remove_dead_member(&mut set, 3).await]);
        erase(&client, "acme", 0).await;
        assert_eq!(Receipt::when_settled(&client, "acme", &abandoned).await.pending, abandoned);
        let late = ship_log(&client).await;

        let waiting = abandoned.iter().cloned().chain([Place::Unknown(set.cluster.clone())]).collect();
        let client =
            restore_whole_set(&mut set, "store2", if is_before_erasure { early } else { late }).await;
        let receipt = Receipt::when_settled(&client, "acme", &waiting).await;
        assert_eq!(receipt.pending, waiting, "{:#}", receipt.statement);
        std::fs::rename(&unreachable, &store).unwrap();
        for place in &abandoned {
            assert!(findings(&set, place, &traces).await.contains(&Finding::Document), "{place:?}");
        }
        set.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_that_is_restored_from_a_moved_store_erases_there() {
    let (mut set, client, traces) = start_with_tenant().await;
    let moment = ship_log(&client).await;
    let [original, moved] =
        ["store", "store2"].map(|name| Place::Store(set.cluster.clone(), name.to_owned()));
    let mut abandoned = lost_places(&set);
    abandoned.insert(original);
    set.members.clear();
    std::fs::rename(set.folder().join("store"), set.folder().join("store2")).unwrap();

    let client = restore_whole_set(&mut set, "store2", moment).await;
    attest(&client, &abandoned).await;
    erase(&client, "acme", 0).await;
    let receipt = Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    assert!(receipt.destroyed.contains(&moved), "{:#}", receipt.statement);
    assert_eq!(findings(&set, &moved, &traces).await, BTreeSet::new());
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_note_in_a_predecessors_backups_has_no_id_of_a_later_database() {
    let (mut set, client, _) = start_with_tenant().await;
    let predecessor = set.cluster.clone();
    let abandoned = lost_places(&set);
    let client = restore_whole_set(&mut set, "store", ship_log(&client).await).await;
    insert(&client, "later", vec![doc! {}]).await;
    convert(&set, &client, &["later"]).await;
    attest(&client, &abandoned).await;
    erase(&client, "acme", 0).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;

    let store = set.folder().join("store");
    let contents =
        BackupContents::read_of(&set.config.encryption.local_dir, set.cmk(), &store, &predecessor).await;
    let noted = contents.unwrap().erased_tenants;
    assert!(!noted.is_empty() && noted.iter().all(|tenant| tenant.converted_databases.is_empty()));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_keeps_the_attestation_of_a_store_that_is_used_again() {
    let (set, client, _) = start_with_tenant().await;
    set_store(&set, "store2").await;
    forget_store(&set, "store").await;
    attest(&client, &BTreeSet::from([Place::Store(set.cluster.clone(), "store".to_owned())])).await;
    std::fs::remove_dir_all(set.folder().join("store")).unwrap();
    erase(&client, "acme", 0).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;

    set_store(&set, "store").await;
    let receipt = Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    assert_eq!(receipt.statement["attested"][0]["by"], "Ada Lovelace");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenants_places_include_the_members_that_a_predecessors_store_waits_for() {
    let (mut set, client) = start_with_backups().await;
    set_rule(&client).await;
    let before_sign_up = remove_dead_member(&mut set, 3).await;
    sign_up(&set, &client, "acme").await;
    let client = restore_whole_set(&mut set, "store", ship_log(&client).await).await;
    erase(&client, "acme", 0).await;
    eventually(async || {
        let pending = pending_places(&client, "acme").await?;
        ensure!(pending.contains(&before_sign_up), "the cleanup waits for {pending:?}");
        Ok(())
    })
    .await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_former_store_whose_chains_vanish_stays_in_the_ledger() {
    let (set, client, _) = start_with_tenant().await;
    set_store(&set, "store2").await;
    let chains = set.folder().join("store").join(set.cluster.as_str());
    std::fs::rename(chains, set.folder().join("unmounted")).unwrap();
    // Each change of the settings starts a survey of the stores.
    set_store(&set, "store2").await;
    eventually(async || {
        let places = client.tenants().places(None).await?;
        ensure!(places.iter().any(|place| place.left_ms != 0), "{places:?}");
        Ok(())
    })
    .await;

    erase(&client, "acme", 0).await;
    let vanished = BTreeSet::from([Place::Store(set.cluster.clone(), "store".to_owned())]);
    assert_eq!(Receipt::when_settled(&client, "acme", &vanished).await.pending, vanished);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_spares_other_databases_in_the_history_that_a_recovery_has_left() {
    let (mut set, client, traces) = start_with_tenant().await;
    let mut abandoned = lost_places(&set);
    abandoned.remove(&Place::Member(set.cluster.clone(), 3));
    set.kill(3);
    // Both histories create so many databases that some get the same ids.
    for number in 0..12 {
        insert(&client, &format!("keep{number}"), vec![doc! { "text": format!("kept-{number}-text") }]).await;
    }
    ship_log(&client).await;
    set.recover_from(3, &["--without-backups"]).await;
    let client = set.client();
    for number in 0..8 {
        insert(&client, &format!("acme_{number}"), vec![doc! {}]).await;
    }
    set_store(&set, "store2").await;
    attest(&client, &abandoned).await;
    erase(&client, "acme", 0).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;

    let store = Place::Store(set.cluster.clone(), "store".to_owned());
    assert_eq!(findings(&set, &store, &traces).await, BTreeSet::new());
    let Contents::Store(backups) = Contents::read(&set, &store).await else { unreachable!() };
    for number in 0..12 {
        assert!(backups.show(&format!("kept-{number}-text")).unwrap(), "keep{number} was shredded");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_share_at_the_url_of_an_earlier_store_does_not_stand_for_that_store() {
    for is_forgotten_first in [true, false] {
        let (set, client, traces) = start_with_tenant().await;
        if is_forgotten_first {
            set_store(&set, "store2").await;
            forget_store(&set, "store").await;
        }
        let [store, unmounted, second] = ["store", "unmounted", "second"].map(|name| set.folder().join(name));
        std::fs::rename(&store, &unmounted).unwrap();
        set_store(&set, "store").await;
        erase(&client, "acme", 0).await;
        let earlier = Place::Store(set.cluster.clone(), "store".to_owned());
        eventually(async || {
            let receipt = Receipt::fetch(&client, "acme").await?;
            let places = client.tenants().places(Some("acme")).await?;
            let pending = Vec::from_iter(places.iter().filter(|place| place.is_pending));
            ensure!(
                matches!(pending[..], [place] if place.left_ms != 0 && place_of(place) == earlier),
                "{places:?}"
            );
            assert!(!receipt.is_complete, "{:#}", receipt.statement);
            Ok(())
        })
        .await;

        // Once the earlier share is back, the erasure reaches it.
        set_store(&set, "store3").await;
        std::fs::rename(&store, &second).unwrap();
        std::fs::rename(&unmounted, &store).unwrap();
        assert!(Receipt::when_settled(&client, "acme", &BTreeSet::new()).await.is_complete);
        assert_eq!(findings(&set, &earlier, &traces).await, BTreeSet::new());
        set.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_whose_members_were_restored_from_three_copies_of_a_store_erases_in_all() {
    let (mut set, client, traces) = start_with_tenant().await;
    let moment = ship_log(&client).await;
    let predecessor = set.cluster.clone();
    let abandoned = lost_places(&set);
    set.members.clear();
    let names = ["store", "store2", "store3"];
    let stores = names.map(|name| set.folder().join(name));
    for copy in &stores[1..] {
        assert!(
            std::process::Command::new("cp").arg("-a").args([&stores[0], copy]).status().unwrap().success()
        );
    }
    set.restore_members(stores.each_ref().map(|store| store.as_path()), moment).await;
    let client = set.client();
    attest(&client, &abandoned).await;
    erase(&client, "acme", 0).await;
    let receipt = Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    for store in names.map(|name| Place::Store(predecessor.clone(), name.to_owned())) {
        assert!(receipt.destroyed.contains(&store), "{:#}", receipt.statement);
        assert_eq!(findings(&set, &store, &traces).await, BTreeSet::new());
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_covers_a_database_that_was_dropped_before_its_tenant_existed() {
    let (set, client) = start_with_backups().await;
    for name in ["acme", "globex"] {
        let database = format!("{name}_early");
        insert(&client, &database, vec![doc! { "text": marker(name) }]).await;
        client.database(database).drop().await.unwrap();
    }
    set_rule(&client).await;
    let traces = sign_up(&set, &client, "acme").await;
    erase(&client, "acme", 0).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;

    let store = Place::Store(set.cluster.clone(), "store".to_owned());
    assert_eq!(findings(&set, &store, &traces).await, BTreeSet::new());
    let Contents::Store(backups) = Contents::read(&set, &store).await else { unreachable!() };
    assert!(backups.show(&marker("globex")).unwrap());
    set.stop().await;
}
