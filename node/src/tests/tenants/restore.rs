//! Restores of one tenant.

use std::sync::atomic::{AtomicBool, Ordering};

use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::{RestoreTenantRequest, TenantDetails};
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;
use coffer_replica::PausePoint::{RestorePieceStaged, RestoreSaved, RestoreSwitched};

use super::{
    count, holds, insert, kill_and_restart, pause_leader, set_rule, ship_log, start_with_backups,
    until_details,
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
    let (mut set, client) = start_with_backups().await;
    set_rule(&client).await;
    for database in DATABASES {
        insert(&client, database, vec![doc! {}; 2]).await;
    }
    let target = Some(RestoreTarget { target: Some(Target::LogIndex(ship_log(&client).await)) });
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
