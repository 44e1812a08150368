//! The empty databases that a restore in place would leave behind.

use bson::doc;
use coffer_client::Client;
use coffer_proto::internal::v1::DropDatabase;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{PausePoint, propose_system};

use super::{outcome, pause_restore, restore, run, set_paused, start};
use crate::tests::TIMEOUT;
use crate::tests::tenants::{count, insert, ship_log};

async fn databases_of_acme(client: &Client) -> Vec<String> {
    client.tenants().list("acme").await.unwrap().remove(0).databases
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn newer_databases_are_gone_until_an_undo_unless_a_client_writes_to_them_after_the_switch() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let moment = ship_log(&client).await;
    for database in ["acme_chat", "acme_mail"] {
        insert(&client, database, vec![doc! {}; 2]).await;
    }
    let id = pause_restore(&set, moment, PausePoint::RestoreSwitched, 0).await;
    insert(&client, "acme_chat", vec![doc! {}]).await;
    set.pause_points.resume();
    let undo_index = outcome(&client, id).await.replaced_index;
    assert_eq!(databases_of_acme(&client).await, ["acme_chat", "acme_shop"]);

    // A write that comes just before the drop keeps the database too.
    let serving = set.member(1).serving();
    let database_id = serving.engine.databases().id("acme_chat").unwrap().0;
    let late = DropDatabase {
        name: "acme_chat".to_owned(),
        database_id,
        only_if_empty: true,
        ..DropDatabase::default()
    };
    let refused =
        propose_system(&serving, Action::DropDatabase(late), TIMEOUT).await.and_then(coffer_replica::check);
    assert!(refused.is_err());
    drop(serving);
    assert_eq!(count(&client, "acme_chat").await.unwrap(), 1);

    restore(&client, undo_index, "").await;
    assert_eq!(count(&client, "acme_mail").await.unwrap(), 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_restore_leaves_the_databases_that_the_tenant_had() {
    let (set, client) = start().await;
    for database in ["acme_mail", "acme_shop"] {
        insert(&client, database, vec![doc! {}]).await;
    }
    let moment = ship_log(&client).await;
    client.database("acme_mail").drop().await.unwrap();
    run(&client, "acme_shop", doc! { "drop": "c" }).await;
    let id = pause_restore(&set, moment, PausePoint::RestoreSaved, 0).await;
    set_paused(&client, true).await;
    set.pause_points.resume();
    assert_ne!(outcome(&client, id).await.failure, "");
    assert_eq!(databases_of_acme(&client).await, ["acme_shop"]);
    set.stop().await;
}
