//! The copies that a restore puts beside a tenant's databases.

use bson::doc;
use coffer_client::Client;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::DropCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{PausePoint, propose_system};

use super::{change_acme, large_documents, order, outcome, record, restore, run, start, try_restore};
use crate::tests::tenants::names::leaving::{create_user, roles};
use crate::tests::tenants::{count, insert, ship_log};
use crate::tests::{ReplicaSet, TIMEOUT, until};

fn owner(set: &ReplicaSet, database: &str) -> Option<String> {
    let records = set.member(1).serving().engine.system().tenants().unwrap();
    records.owner(database).map(|tenant| tenant.name.clone())
}

async fn is_refused_for_quota(client: &Client, database: &str) -> bool {
    let refused = client.database(database).collection("c").insert_one(doc! {}).await.err();
    refused
        .inspect(|error| assert_eq!(error.code(), Some(ErrorCode::TenantQuotaExceeded as i32), "{error}"))
        .is_some()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_copy_takes_or_keeps_the_name_of_a_later_customer() {
    let (set, client) = start().await;
    client.tenants().set_rule("t_{tenant}").await.unwrap();
    insert(&client, "t_acme", vec![doc! {}]).await;
    let moment = ship_log(&client).await;
    let failure = try_restore(&client, moment, "2").await.failure;
    assert!(failure.contains("for a tenant acme2"), "{failure}");
    assert_eq!(owner(&set, "t_acme2"), None);

    // Without a rule the names are free, but only for as long as the copies exist.
    client.tenants().set_rule("").await.unwrap();
    for suffix in ["2", "3"] {
        restore(&client, moment, suffix).await;
        create_user(&client, &format!("t_acme{suffix}"), &[&format!("read@t_acme{suffix}")]).await;
    }
    client.database("t_acme3").drop().await.unwrap();
    until("the name of the dropped copy is free", || async { owner(&set, "t_acme3").is_none() }).await;
    client.tenants().set_rule("t_{tenant}").await.unwrap();
    client.database("t_acme2").drop().await.unwrap();
    insert(&client, "t_acme2", vec![doc! {}]).await;
    assert_eq!(owner(&set, "t_acme2").as_deref(), Some("acme2"));
    assert_eq!(record(&set, "acme").databases, ["t_acme"]);
    for copy in ["t_acme2", "t_acme3"] {
        assert_eq!(roles(&client, copy).await, None, "the user of {copy} has outlived the copy");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_stop_no_write_of_the_tenant_and_are_no_free_storage() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", large_documents(8)).await;
    let moment = ship_log(&client).await;
    client.database("acme_shop").drop().await.unwrap();
    for suffix in ["~restored", "_old"] {
        restore(&client, moment, suffix).await;
        // The size of documents that are still in memory is only a rough estimate.
        run(&client, &format!("acme_shop{suffix}"), doc! { "compact": "c" }).await;
    }
    change_acme(&client, |change| change.quota_bytes = Some(1 << 20)).await;

    for copy in ["acme_shop~restored", "acme_shop_old"] {
        assert!(is_refused_for_quota(&client, copy).await);
    }
    assert!(!is_refused_for_quota(&client, "acme_shop").await);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_are_neither_exported_nor_restored_nor_replaced() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let before_copy = ship_log(&client).await;
    restore(&client, before_copy, "~restored").await;
    let with_copy = ship_log(&client).await;

    let mut export = client.tenants().export("acme").await.unwrap();
    let mut archive = Vec::new();
    while let Some(piece) = export.next().await.unwrap() {
        archive.extend(piece.bytes);
    }
    let archive = String::from_utf8_lossy(&archive);
    assert!(archive.contains("acme_shop") && !archive.contains("~restored"));

    restore(&client, before_copy, "").await;
    assert_eq!(count(&client, "acme_shop~restored").await.unwrap(), 1);
    client.database("acme_shop~restored").drop().await.unwrap();
    assert_eq!(restore(&client, with_copy, "").await.databases, 1);
    assert_eq!(count(&client, "acme_shop~restored").await.unwrap(), 0);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_restore_leaves_neither_a_copy_nor_its_name() {
    let (set, client) = start().await;
    client.tenants().set_rule("t_{tenant}").await.unwrap();
    insert(&client, "t_acme", vec![doc! {}]).await;
    let moment = ship_log(&client).await;
    set.pause_points.pause_at(&[PausePoint::RestoreSaved], 0);
    let id = order(&client, moment, "~restored").await;
    set.until_paused(async || false).await;
    // Without its staged collection, the switch fails.
    let serving = set.member(1).serving();
    let (database, name) = serving.engine.catalogs().temporary_collections().remove(0);
    let staged = DropCollection { database_id: database.0, name };
    propose_system(&serving, Action::DropCollection(staged), TIMEOUT).await.unwrap();
    set.pause_points.resume();

    assert_ne!(outcome(&client, id).await.failure, "");
    assert_eq!(serving.engine.databases().id("t_acme~restored"), None);
    until("the name of the copy is free", || async { record(&set, "acme").databases == ["t_acme"] }).await;
    drop(serving);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suffix_that_is_too_long_is_refused_with_the_length_that_fits() {
    let (set, client) = start().await;
    insert(&client, &format!("acme_{}", "x".repeat(55)), vec![doc! {}]).await;
    let moment = ship_log(&client).await;
    let failure = try_restore(&client, moment, "~restored").await.failure;
    assert!(failure.contains("a suffix of up to 3 bytes"), "{failure}");
    restore(&client, moment, "~re").await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_databases_that_a_restore_has_created_become_copies() {
    let (set, client) = start().await;
    for database in ["acme_mail", "acme_shop"] {
        insert(&client, database, vec![doc! {}]).await;
    }
    let moment = ship_log(&client).await;
    run(&client, "acme_shop_old", doc! { "create": "c" }).await;
    run(&client, "acme_shop_old", doc! { "drop": "c" }).await;
    let failure = try_restore(&client, moment, "_old").await.failure;
    assert!(failure.contains("acme_shop_old exists"), "{failure}");

    // The restore stops in the first database, and the copy of the second is dropped meanwhile.
    set.pause_points.pause_at(&[PausePoint::RestorePieceStaged], 0);
    let id = order(&client, moment, "~restored").await;
    set.until_paused(async || false).await;
    client.database("acme_shop~restored").drop().await.unwrap();
    set.pause_points.resume();
    let failure = outcome(&client, id).await.failure;
    assert!(failure.contains("dropped during the restore"), "{failure}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_has_no_ttl_and_a_restore_in_place_keeps_its_ttl() {
    let (set, client) = start().await;
    let index = doc! { "key": { "at": 1 }, "name": "at", "expireAfterSeconds": 60 };
    run(&client, "acme_shop", doc! { "createIndexes": "c", "indexes": [index] }).await;
    let moment = ship_log(&client).await;
    for (suffix, has_ttl) in [("", true), ("~old", false)] {
        restore(&client, moment, suffix).await;
        let indexes = run(&client, &format!("acme_shop{suffix}"), doc! { "listIndexes": "c" }).await;
        assert_eq!(indexes.to_string().contains("expireAfterSeconds"), has_ttl, "{indexes}");
    }
    set.stop().await;
}
