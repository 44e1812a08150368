//! What a removal promises about a restore, and which restores may revert a removal.

use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::RestoreTenantRequest;
use coffer_proto::message;
use coffer_replica::Deadline;

use super::{at, order, outcome, record, set_paused, start};
use crate::tests::tenants::operator::{new_customer_key, set_key};
use crate::tests::tenants::{count, eventually, insert, set_rule, ship_log, until_details};
use crate::tests::{ReplicaSet, TIMEOUT, limits};

async fn is_restorable(client: &Client) -> bool {
    until_details(client, "acme", |details| details.removed_ms != 0).await.restorable_until_ms != 0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_waits_for_paused_backups_and_then_loses_no_write() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    set_paused(&client, true).await;
    let refusal = client.tenants().remove("acme", true).await.unwrap_err().to_string();
    assert!(refusal.contains("coffer backup resume"), "{refusal}");
    insert(&client, "acme_shop", vec![doc! {}]).await;

    set_paused(&client, false).await;
    eventually(async || client.tenants().remove("acme", true).await).await;
    assert!(is_restorable(&client).await);
    // The backups have the last state without any later shipment.
    set_paused(&client, true).await;
    let request = message!(RestoreTenantRequest { name: "acme".to_owned() });
    let id = client.tenants().restore(request).await.unwrap().id;
    assert_eq!(outcome(&client, id).await.failure, "");
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_store_refuses_a_removal_while_the_tenant_still_serves() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let store = set.folder().join("store");
    std::fs::rename(&store, set.folder().join("moved")).unwrap();
    std::fs::write(&store, "").unwrap();
    let refusal = client.tenants().remove("acme", true).await.unwrap_err().to_string();
    assert!(refusal.contains("Nothing has changed"), "{refusal}");
    insert(&client, "acme_shop", vec![doc! {}]).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_without_backups_promises_no_restore() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    set_rule(&client).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    client.tenants().remove("acme", true).await.unwrap();
    assert!(!is_restorable(&client).await);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_tenant_is_removed_although_backups_are_paused() {
    let mut set = crate::tests::tenants::set_with_quick_probes();
    set.elect(1).await;
    crate::tests::tenants::operator::set_store(&set, "store").await;
    let client = set.client();
    set_rule(&client).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let key = new_customer_key(&set);
    set_key(&client, "acme", &key).await;
    set_paused(&client, true).await;
    set.kms_admin().disable(&key).unwrap();
    eventually(async || client.tenants().remove("acme", true).await).await;
    assert!(!is_restorable(&client).await);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queued_restore_reverts_no_later_removal() {
    for suffix in ["", "~restored"] {
        let (set, client) = start().await;
        for database in ["acme_shop", "globex_shop"] {
            insert(&client, database, vec![doc! {}]).await;
        }
        let moment = ship_log(&client).await;
        // The restore of globex holds up the queue while it can't write. A pause point would stop the removal too.
        let serving = set.member(1).serving();
        let globex = serving.engine.databases().id("globex_shop").unwrap();
        let deadline = Deadline::after(TIMEOUT);
        let paused = serving.pause_writes(vec![globex], serving.term(), &deadline).await.unwrap();
        let running = message!(RestoreTenantRequest { name: "globex".to_owned(), target: Some(at(moment)) });
        client.tenants().restore(running).await.unwrap();
        let id = order(&client, moment, suffix).await;
        client.tenants().remove("acme", true).await.unwrap();
        let removed = record(&set, "acme");
        drop(paused);
        drop(serving);

        let failure = outcome(&client, id).await.failure;
        assert!(failure.contains("removed after this restore was ordered"), "{failure}");
        assert!(record(&set, "acme") == removed, "the restore has changed the removed tenant");
        set.stop().await;
    }
}
