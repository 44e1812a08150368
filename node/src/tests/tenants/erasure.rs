//! Erasures and their receipts.

use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::{is_erased, receipt};
use coffer_replica::PausePoint::{
    self, BackupKeysDestroyed, ShreddingOrdered, TenantDatabaseDropped, TenantRecordStored,
};

use super::{
    ReplicaSet, elect_with_backups, eventually, holds, insert, kill_and_restart, pause_leader, read_backups,
    set_rule, set_with_quick_elections, ship_log, start_with_backups, until_details,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_receipt_claims_too_much_when_the_leader_is_killed_after_any_change_of_the_record() {
    let kills = kill_at_each_pass(&[TenantRecordStored]).await;
    assert!(kills > 6, "an erasure changes the record more than {kills} times");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_receipt_claims_too_much_when_the_leader_is_killed_before_it_has_recorded_a_step() {
    let kills = kill_at_each_pass(&[TenantDatabaseDropped, ShreddingOrdered, BackupKeysDestroyed]).await;
    assert!(
        kills >= 4,
        "two drops, an order to shred and a pass over the backups are more than {kills} steps"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_waits_until_the_members_clocks_reach_its_time() {
    // The members follow a correction of this size without a confirmation.
    const WAIT_SECONDS: u64 = 240;
    let (set, client) = start_with_backups().await;
    set_rule(&client).await;
    for (name, wait_seconds) in [("patient", WAIT_SECONDS), ("urgent", 0)] {
        insert(&client, &format!("{name}_shop"), vec![doc! {}]).await;
        eventually(async || client.tenants().erase(name, Some(wait_seconds)).await).await;
    }
    // The leader has considered both erasures by the time that the later order is carried out.
    until_details(&client, "urgent", is_erased).await;
    let waiting = until_details(&client, "patient", |_| true).await;
    assert_eq!(waiting.erasure.unwrap().begun_ms, 0);

    set.set_clocks(WAIT_SECONDS.cast_signed() * 1000);
    until_details(&client, "patient", is_erased).await;
    set.stop().await;
}

/// Erases one tenant after the other, and kills the leader one pass of the `points` later each time. Returns the number of kills.
async fn kill_at_each_pass(points: &[PausePoint]) -> usize {
    let (mut set, client) = elect_with_backups(set_with_quick_elections()).await;
    set_rule(&client).await;
    for passes in 0.. {
        let name = format!("t{passes}");
        let marker = format!("q7Zk-{name}-Wd93");
        for database in ["orders", "payments"] {
            insert(&client, &format!("{name}_{database}"), vec![doc! { "text": &marker }]).await;
        }
        ship_log(&client).await;
        assert!(read_backups(&set).await.show(&marker).unwrap());

        let order = async || client.tenants().erase(&name, Some(0)).await;
        let is_over = async || holds(&client, &name, is_erased).await;
        let paused = pause_leader(&set, (points, passes), order, is_over).await;
        if let Some(leader) = paused {
            kill_and_restart(&mut set, leader).await;
        }
        check_receipts_until_complete(&set, &client, &name, &marker).await;
        if paused.is_none() {
            set.stop().await;
            return passes;
        }
    }
    unreachable!("the loop has no last pass")
}

/// Fetches the tenant's receipt until the receipt is complete. Each claim is checked in the first receipt that makes the claim.
async fn check_receipts_until_complete(set: &ReplicaSet, client: &Client, name: &str, marker: &str) {
    let public_key = eventually(async || client.tenants().policy().await).await.receipt_public_key;
    let mut unchecked = vec!["databases", "backups"];
    loop {
        let is_news = |statement: &serde_json::Value| {
            statement["complete"] == true
                || unchecked.iter().any(|claim| statement["destroyed"].to_string().contains(claim))
        };
        let statement = eventually(async || {
            let signed = client.tenants().receipt(name).await.map_err(|error| error.to_string())?;
            let statement = receipt::verify(&receipt::to_json(&signed).to_string(), &public_key);
            let statement = statement.unwrap().expect("the signature is right");
            if is_news(&statement) { Ok(statement) } else { Err(statement.to_string()) }
        })
        .await;
        let claims = statement["destroyed"].to_string();
        for claim in Vec::from_iter(unchecked.extract_if(.., |claim| claims.contains(*claim))) {
            let is_left = match claim {
                "databases" => {
                    let databases = eventually(async || client.list_databases().await).await;
                    databases.iter().any(|database| database.name.starts_with(&format!("{name}_")))
                }
                _ => read_backups(set).await.show(marker).unwrap(),
            };
            assert!(!is_left, "{statement}");
        }
        if statement["complete"] == true {
            assert!(unchecked.is_empty(), "a complete receipt lacks {unchecked:?}");
            return;
        }
    }
}
