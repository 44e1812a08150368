//! What clients see of a restore in place before and at its switch, and the undo of that switch.

use std::sync::atomic::{AtomicBool, Ordering};

use bson::doc;
use coffer_client::tenants::{RestoreTenantRequest, TenantDetails};
use coffer_client::{Client, FindOptions};
use coffer_proto::v1::{BackupPolicy, CreateTenantRequest, SetBackupsRequest, StartBackupRequest};
use coffer_proto::{MANAGED_KEY, message};
use coffer_replica::PausePoint::{RestorePieceStaged, RestoreSaved, RestoreSwitched};

use super::{at, change_acme, outcome, pause_restore, restore, run, start, try_restore, until_backed_up};
use crate::tests::tenants::{
    count, elect_with_backups, holds, insert, kill_and_restart, pause_leader, set_rule,
    set_with_quick_elections, ship_log, until_details,
};

const DATABASES: [&str; 2] = ["acme_orders", "acme_payments"];

/// Reads both databases in turns until `is_done`. Each has 3 documents before the restore, and 2 after the restore.
async fn watch_for_a_mix(client: &Client, is_done: &AtomicBool) {
    let mut last = 3;
    for database in DATABASES.into_iter().cycle().take_while(|_| !is_done.load(Ordering::Relaxed)) {
        // A change of the leader may fail a read.
        let Ok(seen) = count(client, database).await else { continue };
        assert!((2..=last).contains(&seen), "{database} has {seen} documents after a read has seen {last}");
        last = seen;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_reader_sees_a_mix_when_the_leader_is_killed_after_any_step_of_a_restore() {
    let (mut set, client) = elect_with_backups(set_with_quick_elections()).await;
    set_rule(&client).await;
    for database in DATABASES {
        insert(&client, database, vec![doc! {}; 2]).await;
    }
    let target = Some(at(ship_log(&client).await));
    let request = message!(RestoreTenantRequest { name: "acme".to_owned(), target });
    let mut earlier_id = 0;
    for passes in 0.. {
        for database in DATABASES {
            insert(&client, database, vec![doc! {}]).await;
        }
        let has_finished = move |details: &TenantDetails| {
            details
                .restore
                .as_ref()
                .is_some_and(|restore| restore.id > earlier_id && restore.finished_ms != 0)
        };
        let is_done = AtomicBool::new(false);
        let restore = async {
            let points = [RestorePieceStaged, RestoreSaved, RestoreSwitched];
            let order = async || client.tenants().restore(request.clone()).await;
            let is_over = async || holds(&client, "acme", has_finished).await;
            let paused = pause_leader(&set, (&points, passes), order, is_over).await;
            if let Some(leader) = paused {
                kill_and_restart(&mut set, leader).await;
            }
            let details = until_details(&client, "acme", has_finished).await;
            is_done.store(true, Ordering::Relaxed);
            (paused, details.restore.unwrap())
        };
        let ((paused, restore), ()) = tokio::join!(restore, watch_for_a_mix(&client, &is_done));
        assert_eq!((restore.failure.as_str(), restore.documents), ("", 4), "after {passes} steps");
        for database in DATABASES {
            assert_eq!(count(&client, database).await.unwrap(), 2, "after {passes} steps");
        }
        if paused.is_none() {
            assert!(passes >= 6, "a restore has more than {passes} steps");
            break;
        }
        earlier_id = restore.id;
    }
    set.stop().await;
}

async fn pause_backups(client: &Client) {
    let policy = Some(BackupPolicy { paused: Some(true), ..BackupPolicy::default() });
    client.backups().set(SetBackupsRequest { policy, ..SetBackupsRequest::default() }).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_changes_nothing_if_backups_are_paused_during_its_copy() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let id = pause_restore(&set, ship_log(&client).await, RestorePieceStaged, 0).await;
    pause_backups(&client).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    set.pause_points.resume();

    let failure = outcome(&client, id).await.failure;
    assert!(failure.contains("backups are paused"), "{failure}");
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 2);
    assert_eq!(set.member(1).serving().engine.catalogs().temporary_collections(), []);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backups_have_the_undo_index_with_all_earlier_writes_when_the_switch_is_applied() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let id = pause_restore(&set, ship_log(&client).await, RestoreSaved, 0).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    set.pause_points.pause_at(&[RestoreSwitched], 0);
    set.until_paused(async || false).await;
    let shipped_at_switch = client.backups().show().await.unwrap().shipped_index;
    set.pause_points.resume();

    let undo_index = outcome(&client, id).await.replaced_index;
    assert!((1..=shipped_at_switch).contains(&undo_index), "{undo_index} after {shipped_at_switch}");
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 1);
    restore(&client, undo_index, "").await;
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_client_lists_reads_or_changes_the_collections_of_a_running_restore() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}; 400]).await;
    let moment = ship_log(&client).await;
    let watch = doc! { "aggregate": 1, "pipeline": [{ "$changeStream": {} }], "cursor": {} };
    let stream =
        run(&client, "acme_shop", watch).await.get_document("cursor").unwrap().get_i64("id").unwrap();
    let id = pause_restore(&set, moment, RestorePieceStaged, 1).await;
    let (_, staged) = set.member(1).serving().engine.catalogs().temporary_collections().remove(0);

    let shop = client.database("acme_shop");
    assert_eq!(shop.list_collections().await.unwrap().len(), 1);
    for listing in [doc! { "listCollections": 1 }, doc! { "dbHash": 1 }] {
        let reply = run(&client, "acme_shop", listing).await.to_string();
        assert!(!reply.contains(&staged), "{reply}");
    }
    assert_eq!(
        run(&client, "acme_shop", doc! { "dbStats": 1 }).await.get("objects").unwrap().to_string(),
        "400"
    );
    for command in [
        doc! { "find": &staged },
        doc! { "count": &staged },
        doc! { "aggregate": "c", "pipeline": [{ "$unionWith": &staged }], "cursor": {} },
        doc! { "aggregate": "c", "pipeline": [{ "$merge": &staged }], "cursor": {} },
        doc! { "create": "view", "viewOn": &staged },
        doc! { "insert": &staged, "documents": [{}] },
        doc! { "update": &staged, "updates": [{ "q": {}, "u": { "$set": { "a": 1 } } }] },
        doc! { "delete": &staged, "deletes": [{ "q": {}, "limit": 0 }] },
        doc! { "createIndexes": &staged, "indexes": [{ "key": { "a": 1 }, "name": "a" }] },
        doc! { "drop": &staged },
    ] {
        let reply = shop.run_command(&command).await;
        assert!(reply.is_err(), "{command}: {reply:?}");
    }
    assert!(shop.collection(&staged).find(&doc! {}, FindOptions::default()).await.is_err());
    assert!(shop.collection(&staged).insert_one(doc! {}).await.is_err());
    set.pause_points.resume();

    assert_eq!(outcome(&client, id).await.documents, 400);
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 400);
    let more = run(&client, "acme_shop", doc! { "getMore": stream, "collection": "$cmd.aggregate" }).await;
    let events = more.get_document("cursor").unwrap().get_array("nextBatch").unwrap();
    let kinds = events.iter().map(|event| event.as_document().unwrap().get_str("operationType").unwrap());
    assert_eq!(Vec::from_iter(kinds), ["drop", "rename"]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_switch_ends_the_cursors_of_its_tenant_and_no_others() {
    let (set, client) = start().await;
    let open = async |database: &str| {
        let reply = run(&client, database, doc! { "find": "c", "batchSize": 1 }).await;
        reply.get_document("cursor").unwrap().get_i64("id").unwrap()
    };
    let read_on = async |database: &str, cursor: i64| {
        client.database(database).run_command(&doc! { "getMore": cursor, "collection": "c" }).await
    };
    for database in ["acme_shop", "globex_shop"] {
        insert(&client, database, vec![doc! {}; 5]).await;
    }
    let moment = ship_log(&client).await;
    let own = open("acme_shop").await;
    let other = open("globex_shop").await;
    restore(&client, moment, "").await;

    let error = read_on("acme_shop", own).await.unwrap_err().to_string();
    assert!(error.contains("restored"), "{error}");
    read_on("globex_shop", other).await.unwrap();
    read_on("acme_shop", open("acme_shop").await).await.unwrap();
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_whose_pattern_was_removed_is_never_left_out() {
    let (set, client) = start().await;
    let patterns = |names: &[&str]| Vec::from_iter(names.iter().map(ToString::to_string));
    let tenant = CreateTenantRequest {
        name: "acme".to_owned(),
        key: MANAGED_KEY.to_owned(),
        databases: patterns(&["shop", "mail", "chat"]),
        ..CreateTenantRequest::default()
    };
    client.tenants().create(tenant).await.unwrap();
    // One database is in a backup, and the other only in the log after it.
    insert(&client, "mail", vec![doc! {}]).await;
    client.backups().start(StartBackupRequest::default()).await.unwrap();
    until_backed_up(&client).await;
    for database in ["shop", "chat"] {
        insert(&client, database, vec![doc! {}]).await;
    }
    let moment = ship_log(&client).await;
    for database in ["mail", "chat"] {
        client.database(database).drop().await.unwrap();
    }
    change_acme(&client, |change| change.database_patterns = patterns(&["shop"])).await;

    let failure = try_restore(&client, moment, "").await.failure;
    assert!(failure.contains("no longer cover"), "{failure}");
    assert_eq!(restore(&client, moment, "~old").await.documents, 3);
    change_acme(&client, |change| change.database_patterns = patterns(&["shop*", "mail*", "chat*"])).await;
    assert_eq!(restore(&client, moment, "").await.documents, 3);
    assert_eq!(count(&client, "mail").await.unwrap(), 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_collection_is_restored_for_a_tenant_that_is_suspended_at_its_quota_or_removed() {
    let (set, client) = start().await;
    let search = doc! { "name": "text", "definition": { "mappings": { "dynamic": true } } };
    for command in [
        doc! { "insert": "c", "documents": [{ "n": 1 }] },
        doc! { "createSearchIndexes": "c", "indexes": [search] },
        doc! { "create": "view", "viewOn": "c", "pipeline": [] },
        doc! { "create": "capped", "capped": true, "size": 4096 },
        doc! { "insert": "capped", "documents": [{}] },
        doc! { "create": "series", "timeseries": { "timeField": "at", "metaField": "sensor" } },
        doc! { "insert": "series", "documents": [{ "at": bson::DateTime::now(), "sensor": 1 }] },
    ] {
        run(&client, "acme_shop", command).await;
    }
    let check = async || {
        for collection in ["c", "view", "capped", "series"] {
            let reply = run(&client, "acme_shop", doc! { "count": collection }).await;
            assert_eq!(reply.get_i32("n").unwrap(), 1, "{collection}");
        }
        let list = doc! { "aggregate": "c", "pipeline": [{ "$listSearchIndexes": {} }], "cursor": {} };
        assert!(run(&client, "acme_shop", list).await.to_string().contains("\"text\""));
    };
    let moment = ship_log(&client).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    change_acme(&client, |change| {
        change.is_suspended = Some(true);
        change.quota_bytes = Some(1);
    })
    .await;
    restore(&client, moment, "").await;
    change_acme(&client, |change| change.is_suspended = Some(false)).await;
    check().await;

    client.tenants().remove("acme", true).await.unwrap();
    assert_eq!(restore(&client, moment, "").await.replaced_index, 0, "a return replaces no data");
    check().await;
    set.stop().await;
}
