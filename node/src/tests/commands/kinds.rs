//! What recorded cases can't show of views, time series, searches and moved collections.

use bson::{DateTime, Document, doc};

use super::{Commands, ReplicaSet, batch, code, limits, refusal};

async fn examined(commands: &Commands, find: Document) -> (i64, i64, String) {
    let reply = commands.ok(doc! { "explain": find, "verbosity": "executionStats" }).await;
    let statistics = reply.get_document("executionStats").unwrap();
    let stage = statistics.get_document("executionStages").unwrap().get_str("stage").unwrap();
    (
        statistics.get_i64("nReturned").unwrap(),
        statistics.get_i64("totalDocsExamined").unwrap(),
        stage.to_owned(),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn searches_are_explained_and_write_each_match_once_over_many_entries() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let rows: Vec<_> = (0..6000)
        .map(|n| doc! { "_id": n, "text": format!("red wine n{n}"), "at": [f64::from(n) / 100.0, 0] })
        .collect();
    commands.ok(doc! { "insert": "rows", "documents": rows }).await;
    commands.ok(doc! { "createIndexes": "rows", "indexes": [{ "key": { "text": "text" } }, { "key": { "at": "2dsphere" } }] }).await;
    let find = |filter| doc! { "find": "rows", "filter": filter };
    assert_eq!(
        examined(&commands, find(doc! { "$text": { "$search": "n7 n8" } })).await,
        (2, 2, "TEXT_MATCH".into())
    );
    let near = doc! { "at": { "$nearSphere": [1, 0], "$maxDistance": 0.0002 } };
    assert_eq!(examined(&commands, find(near)).await, (3, 3, "GEO_NEAR_2DSPHERE".into()));

    for (filter, change) in [
        (doc! { "$text": { "$search": "red wine" } }, doc! {}),
        (doc! { "$text": { "$search": "red zebra" } }, doc! { "text": "zebra" }),
        (doc! { "at": { "$nearSphere": [0, 0] } }, doc! { "at.1": 1 }),
    ] {
        let update = doc! { "q": filter, "u": { "$inc": { "writes": 1 }, "$set": change }, "multi": true };
        assert_eq!(
            commands.ok(doc! { "update": "rows", "updates": [update] }).await,
            doc! { "n": 6000, "nModified": 6000 }
        );
    }
    // Beyond the short search.
    let far = doc! { "at": { "$nearSphere": [70, 1] }, "_id": { "$mod": [6000, 900] } };
    let taken = commands
        .ok(doc! { "findAndModify": "rows", "query": far, "remove": true, "fields": { "writes": 1 } })
        .await;
    assert_eq!(taken.get_document("value").unwrap(), &doc! { "_id": 900, "writes": 3 });
    assert!(commands.ok(doc! { "validate": "rows" }).await.get_bool("valid").unwrap());
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_series_is_found_by_a_part_of_its_meta_field_and_expires() {
    let set = ReplicaSet::start_with_expiry().await;
    let leader = set.leader().await;
    let time = DateTime::from_millis;
    let commands = Commands::of(leader);
    commands.ok(doc! { "create": "rows", "timeseries": { "timeField": "at", "metaField": "of" } }).await;
    commands
        .ok(doc! { "create": "clustered", "clusteredIndex": { "key": { "_id": 1 }, "unique": true } })
        .await;
    let mut rows: Vec<_> =
        (0..1000).map(|n| doc! { "_id": time(n), "at": time(n), "of": { "room": n % 20 } }).collect();
    rows.push(doc! { "_id": DateTime::now(), "at": DateTime::now() });
    for name in ["rows", "clustered"] {
        commands.ok(doc! { "insert": name, "documents": &rows }).await;
    }
    for filter in [doc! { "of.room": 3, "at": { "$lt": time(500) } }, doc! { "at": { "$lt": time(25) } }] {
        assert_eq!(
            examined(&commands, doc! { "find": "rows", "filter": filter }).await,
            (25, 25, "FETCH".into())
        );
    }
    for name in ["rows", "clustered"] {
        commands.ok(doc! { "collMod": name, "expireAfterSeconds": 3600 }).await;
    }
    let engine = leader.serving().engine.clone();
    super::until("all but the newest to expire", async || {
        engine.catalogs().list_databases().unwrap()[0].documents == 2
    })
    .await;
    drop(engine);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rename_into_another_database_loses_no_acknowledged_write() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    commands.ok(doc! { "insert": "rows", "documents": vec![doc! {}; 25_000] }).await;
    let mover = commands.clone();
    let moving =
        tokio::spawn(
            async move { mover.ok(doc! { "renameCollection": "shop.rows", "to": "other.rows" }).await },
        );
    let mut acknowledged = 25_000;
    let mut refused = 0;
    while !moving.is_finished() {
        match refusal(commands.run(doc! { "insert": "rows", "documents": [{}] }).await) {
            None => acknowledged += 1,
            Some((117, _)) => refused += 1,
            Some(other) => panic!("{other:?}"),
        }
    }
    moving.await.unwrap();
    let databases = leader.serving().engine.catalogs().list_databases().unwrap();
    assert!(refused > 0 && databases[0].name == "other" && databases[0].documents >= 25_000);
    assert_eq!(databases.iter().map(|database| database.documents).sum::<u64>(), acknowledged);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_are_nested_twenty_deep_and_sessions_are_listed() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    commands.ok(doc! { "insert": "v0", "documents": [{}, {}] }).await;
    let view = |n: i32| doc! { "create": format!("v{n}"), "viewOn": format!("v{}", n - 1) };
    for n in 1..=20 {
        commands.ok(view(n)).await;
    }
    assert_eq!(code(&commands.run(view(21)).await.unwrap_err()), 165);
    commands
        .ok(doc! { "find": "v20", "batchSize": 1, "lsid": { "id": bson::Uuid::from_bytes([7; 16]) } })
        .await;
    let sessions =
        commands.ok(doc! { "aggregate": 1, "pipeline": [{ "$listLocalSessions": {} }], "cursor": {} }).await;
    assert_eq!(batch(&sessions).0.len(), 1);
    set.stop().await;
}
