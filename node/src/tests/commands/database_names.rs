//! Databases whose names differ in the case of their letters alone.

use std::time::Duration;

use bson::{Document, doc};
use coffer_proto::internal::v1::CreateDatabase;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::v1::{
    CreateCollectionRequest, InsertRequest, ListDatabasesRequest, RunCommandRequest, UpdateRequest,
};
use coffer_replica::propose_system;
use futures::future::join_all;

use super::{Commands, ReplicaSet, TestMember, bson, code, limits, refusal};

/// Runs a command on a database of any name.
async fn run(commands: &Commands, database: &str, command: Document) -> Option<i32> {
    let request = RunCommandRequest {
        database: database.to_owned(),
        command: bson(command),
        ..RunCommandRequest::default()
    };
    refusal(commands.send(request).await).map(|(code, _)| code)
}

async fn names(member: &TestMember) -> Vec<String> {
    let listed =
        member.documents().list_databases(ListDatabasesRequest::default()).await.unwrap().into_inner();
    listed.databases.into_iter().map(|database| database.name).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_database_in_another_case_is_refused_however_it_would_be_made() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    assert_eq!(run(&commands, "shop", doc! { "insert": "rows", "documents": [{ "_id": 1 }] }).await, None);
    let upsert = doc! { "q": { "_id": 1 }, "u": { "$set": { "a": 1 } }, "upsert": true };
    for command in [
        doc! { "insert": "rows", "documents": [{}] },
        doc! { "create": "rows" },
        doc! { "createIndexes": "rows", "indexes": [{ "key": { "a": 1 }, "name": "a_1" }] },
        doc! { "update": "rows", "updates": [upsert.clone()] },
        doc! { "update": "rows", "updates": [upsert.clone(), upsert] },
        doc! { "findAndModify": "rows", "query": { "_id": 1 }, "update": { "a": 1 }, "upsert": true },
        doc! { "bulkWrite": 1, "ops": [{ "insert": 0, "document": {} }], "nsInfo": [{ "ns": "SHOP.rows" }] },
    ] {
        assert_eq!(run(&commands, "SHOP", command.clone()).await, Some(13297), "{command}");
    }
    for stage in [
        doc! { "$out": { "db": "Shop", "coll": "copy" } },
        doc! { "$merge": { "into": { "db": "sHOP", "coll": "copy" } } },
    ] {
        let command = doc! { "aggregate": "rows", "pipeline": [stage], "cursor": {} };
        assert_eq!(run(&commands, "shop", command.clone()).await, Some(13297), "{command}");
    }
    let database = "SHOP".to_owned();
    let collection = "rows".to_owned();
    let mut documents = leader.documents();
    let insert = InsertRequest {
        database: database.clone(),
        collection: collection.clone(),
        documents: vec![bson(doc! {})],
        ..InsertRequest::default()
    };
    assert_eq!(code(&documents.insert(insert).await.unwrap_err()), 13297);
    let create = CreateCollectionRequest {
        database: database.clone(),
        collection: collection.clone(),
        ..CreateCollectionRequest::default()
    };
    assert_eq!(code(&documents.create_collection(create).await.unwrap_err()), 13297);
    let update = UpdateRequest {
        database,
        collection,
        update: bson(doc! { "$set": { "a": 1 } }),
        upsert: true,
        ..UpdateRequest::default()
    };
    assert_eq!(code(&documents.update(update).await.unwrap_err()), 13297);
    // What makes nothing finds nothing, and another name is another name.
    assert_eq!(run(&commands, "SHOP", doc! { "find": "rows" }).await, None);
    assert_eq!(run(&commands, "shops", doc! { "create": "rows" }).await, None);
    assert_eq!(names(leader).await, ["shop", "shops"]);
    // The name is free again with its database.
    assert_eq!(run(&commands, "shop", doc! { "dropDatabase": 1 }).await, None);
    assert_eq!(run(&commands, "SHOP", doc! { "create": "rows" }).await, None);
    assert_eq!(names(leader).await, ["SHOP", "shops"]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_many_at_once_one_is_made() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    let spellings = ["shop", "shoP", "shOp", "shOP", "sHop", "sHoP", "sHOp", "sHOP", "Shop", "SHOP"];
    let made = join_all(spellings.iter().map(|name| run(&commands, name, doc! { "create": "rows" }))).await;
    assert_eq!(made.iter().filter(|code| code.is_none()).count(), 1, "{made:?}");
    assert!(made.iter().flatten().all(|code| *code == 13297), "{made:?}");
    assert_eq!(names(leader).await.len(), 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pair_that_an_older_version_has_made_goes_on_working() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    for name in ["shop", "SHOP"] {
        let create = Action::CreateDatabase(CreateDatabase { name: name.to_owned() });
        let made = propose_system(&leader.serving(), create, Duration::from_secs(20)).await.unwrap();
        assert!(made.error.is_none());
    }
    for name in ["shop", "SHOP"] {
        for command in [
            doc! { "insert": "rows", "documents": [{ "_id": 1 }] },
            doc! { "create": "more" },
            doc! { "find": "rows" },
        ] {
            assert_eq!(run(&commands, name, command).await, None, "{name}");
        }
    }
    assert_eq!(run(&commands, "Shop", doc! { "create": "more" }).await, Some(13297));
    assert_eq!(names(leader).await, ["SHOP", "shop"]);
    set.stop().await;
}
