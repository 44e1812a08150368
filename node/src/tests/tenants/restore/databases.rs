//! `coffer restore` of a database or a collection publishes all collections at once, or none.

use bson::doc;
use coffer_proto::v1::StartRestoreRequest;
use coffer_replica::PausePoint::{RestorePieceStaged, RestoreSaved, RestoreSwitched};

use super::{at, database_outcome, order_database, run, start};
use crate::tests::tenants::{
    count, elect_with_backups, eventually, insert, kill_and_restart, set_with_quick_elections, ship_log,
};

const COLLECTIONS: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_whose_leader_is_killed_is_whole_or_can_be_repeated() {
    let (mut set, client) = elect_with_backups(set_with_quick_elections()).await;
    for number in 0..COLLECTIONS {
        run(&client, "shop", doc! { "insert": format!("c{number}"), "documents": [{}] }).await;
    }
    let moment = ship_log(&client).await;
    let collections =
        async |name: &str| eventually(async || client.database(name).list_collections().await).await.len();
    for (name, point, passes) in
        [("staged", RestorePieceStaged, 3), ("saved", RestoreSaved, 0), ("switched", RestoreSwitched, 0)]
    {
        set.pause_points.pause_at(&[point], passes);
        let id = order_database(&client, moment, "shop", name).await;
        let (leader, _) = set.until_paused(async || false).await.unwrap();
        kill_and_restart(&mut set, leader).await;

        let mut job = database_outcome(&client, id).await;
        if name != "switched" {
            assert!(job.failure.contains("start the restore again"), "{job:?}");
            assert_eq!(collections(name).await, 0);
            job = database_outcome(&client, order_database(&client, moment, "shop", name).await).await;
        }
        assert_eq!((job.failure.as_str(), job.documents), ("", COLLECTIONS as u64), "{name}");
        assert_eq!(collections(name).await, COLLECTIONS);
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_collection_leaves_its_neighbours_and_their_cursors_alone_and_never_overwrites() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}; 5]).await;
    let target = Some(at(ship_log(&client).await));
    let restore_as = async |to_collection: &str| {
        let request = StartRestoreRequest {
            database: "acme_shop".to_owned(),
            collection: "c".to_owned(),
            to_database: "acme_shop".to_owned(),
            to_collection: to_collection.to_owned(),
            target,
        };
        client.backups().start_restore(request).await.unwrap().id
    };
    let found = run(&client, "acme_shop", doc! { "find": "c", "batchSize": 1 }).await;
    let cursor = found.get_document("cursor").unwrap().get_i64("id").unwrap();
    assert_eq!(database_outcome(&client, restore_as("copy").await).await.failure, "");
    run(&client, "acme_shop", doc! { "getMore": cursor, "collection": "c" }).await;
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 5);

    set.pause_points.pause_at(&[RestorePieceStaged], 0);
    let id = restore_as("taken").await;
    set.until_paused(async || false).await;
    run(&client, "acme_shop", doc! { "create": "taken" }).await;
    set.pause_points.resume();
    assert!(database_outcome(&client, id).await.failure.contains("the target exists"));
    assert_eq!(run(&client, "acme_shop", doc! { "count": "taken" }).await.get_i32("n").unwrap(), 0);
    assert_eq!(set.member(1).serving().engine.catalogs().temporary_collections(), []);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_backups_are_restored_only_to_a_named_moment() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    super::set_paused(&client, true).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let advised_index =
        |failure: &str| failure.rsplit_once("add --at ").expect(failure).1.parse::<u64>().unwrap();

    let request = StartRestoreRequest {
        database: "acme_shop".to_owned(),
        to_database: "acme_copy".to_owned(),
        ..StartRestoreRequest::default()
    };
    let refused = database_outcome(&client, client.backups().start_restore(request).await.unwrap().id).await;
    let id = order_database(&client, advised_index(&refused.failure), "acme_shop", "acme_copy").await;
    assert_eq!(database_outcome(&client, id).await.documents, 1);

    let request = coffer_proto::message!(coffer_proto::v1::RestoreTenantRequest {
        name: "acme".to_owned(),
        suffix: "~old".to_owned()
    });
    let refused = super::outcome(&client, client.tenants().restore(request).await.unwrap().id).await;
    assert_eq!(super::restore(&client, advised_index(&refused.failure), "~old").await.documents, 1);
    set.stop().await;
}
