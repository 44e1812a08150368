//! A write takes effect once, however often it is sent.

use bson::{Document, doc};
use coffer_commands::write;
use coffer_commands::write::Write;
use coffer_proto::internal::v1::CreateCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::{
    CountRequest, DropDatabaseRequest, InsertRequest, InsertResponse, ListDatabasesRequest,
    RunCommandRequest, TransferLeaderRequest, UpdateRequest, UpdateResponse,
};
use coffer_proto::wire::reason as reasons;
use coffer_replica::{Deadline, RetryToken, ServiceError};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{ReplicaSet, bson, document, find, insert, limits, reason, token, until};

type Documents = DocumentsClient<Channel>;

fn increment(sequence: u64) -> UpdateRequest {
    UpdateRequest {
        database: "shop".to_owned(),
        collection: "counters".to_owned(),
        filter: bson(doc! { "_id": "c" }),
        update: bson(doc! { "$inc": { "n": 1 } }),
        upsert: true,
        retry_token: token(1, sequence),
        ..UpdateRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_update_is_applied_once_also_by_the_next_leader() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let old = leader.id;
    let mut documents = leader.documents();
    documents.update(increment(1)).await.unwrap();
    let first: UpdateResponse = documents.update(increment(2)).await.unwrap().into_inner();
    let again = documents.update(increment(2)).await.unwrap().into_inner();
    assert_eq!(first, again);

    leader.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();
    let leader = set.leader().await;
    assert_ne!(leader.id, old);
    let mut documents = leader.documents();
    let again = documents.update(increment(2)).await.unwrap().into_inner();
    assert_eq!(first, again);
    let found =
        crate::tests::batches(documents.find(find("counters")).await.unwrap().into_inner()).await.unwrap();
    assert_eq!(crate::tests::document(&found[0].documents[0]), doc! { "_id": "c", "n": 2 });

    let stale = documents.update(increment(1)).await.unwrap_err();
    assert_eq!(
        (stale.code(), reason(&stale).0.as_str()),
        (Code::FailedPrecondition, reasons::STALE_RETRY_TOKEN)
    );
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_is_recognised_though_the_clocks_were_set_meanwhile() {
    const DAY: i64 = 24 * 3600 * 1000;
    let set = ReplicaSet::start().await;
    let mut documents = set.leader().await.documents();
    // The write is done, and its answer lost.
    let first = documents.update(increment(1)).await.unwrap().into_inner();
    let other = |session| UpdateRequest {
        filter: bson(doc! { "_id": i32::from(session) }),
        retry_token: token(session, 1),
        ..increment(1)
    };
    set.set_clocks(DAY);
    documents.update(other(2)).await.unwrap();
    assert_eq!(documents.update(increment(1)).await.unwrap().into_inner(), first);

    // The next leader's clock is wrong by even more, and later it is put right.
    for (session, by) in [(3, DAY), (4, -2 * DAY)] {
        set.set_clocks(by);
        set.leader().await.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();
        documents = set.leader().await.documents();
        documents.update(other(session)).await.unwrap();
        assert_eq!(documents.update(increment(1)).await.unwrap().into_inner(), first);
    }
    let found =
        crate::tests::batches(documents.find(find("counters")).await.unwrap().into_inner()).await.unwrap();
    let counter =
        found[0].documents.iter().map(crate::tests::document).find(|found| found.get_str("_id").is_ok());
    assert_eq!(counter.unwrap(), doc! { "_id": "c", "n": 1 });
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_batch_of_many_entries_names_what_the_first_try_inserted() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let mut documents = leader.documents();
    let text = "x".repeat(1000);
    let mut request = insert("rows", (0..6000).map(|n| doc! { "n": n, "text": text.as_str() }));
    request.retry_token = token(2, 1);
    let first: InsertResponse = documents.insert(request.clone()).await.unwrap().into_inner();
    let again = documents.insert(request).await.unwrap().into_inner();
    assert_eq!(first.inserted, 6000);
    assert_eq!(first, again);
    let count = CountRequest {
        database: "shop".to_owned(),
        collection: "rows".to_owned(),
        ..CountRequest::default()
    };
    assert_eq!(documents.count(count).await.unwrap().into_inner().count, 6000);
    set.stop().await;
}

/// The other session's write creates the database again.
async fn drop_and_make_anew(documents: &mut Documents) {
    let drop = DropDatabaseRequest { database: "shop".to_owned(), retry_token: None };
    assert!(documents.drop_database(drop).await.unwrap().into_inner().dropped);
    documents.insert(insert("counters", [doc! { "_id": "c", "n": 100 }])).await.unwrap();
}

async fn counters(documents: &mut Documents) -> Vec<Document> {
    let found =
        crate::tests::batches(documents.find(find("counters")).await.unwrap().into_inner()).await.unwrap();
    found.iter().flat_map(|batch| &batch.documents).map(crate::tests::document).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_is_refused_whose_first_try_went_with_its_database() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let mut documents = leader.documents();
    // Its answers are lost.
    documents.update(increment(1)).await.unwrap();
    let batch = || {
        let one = doc! { "q": { "_id": "c" }, "u": { "$inc": { "n": 1 } } };
        let command = doc! { "update": "counters", "updates": [one.clone(), one] };
        let database = "shop".to_owned();
        let retry_token = token(2, 1);
        RunCommandRequest { database, command: bson(command), retry_token, ..RunCommandRequest::default() }
    };
    documents.run_command(batch()).await.unwrap();
    drop_and_make_anew(&mut documents).await;

    leader.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();
    let mut documents = set.leader().await.documents();
    let is_dropped = |status: Status| {
        let (reason, metadata) = reason(&status);
        assert_eq!((status.code(), reason.as_str()), (Code::FailedPrecondition, reasons::DATABASE_DROPPED));
        assert_eq!(metadata["code_name"], "IncompleteTransactionHistory");
    };
    is_dropped(documents.update(increment(1)).await.unwrap_err());
    is_dropped(documents.run_command(batch()).await.unwrap_err());
    assert_eq!(counters(&mut documents).await, [doc! { "_id": "c", "n": 100 }]);
    // The session continues with its next write.
    documents.update(increment(2)).await.unwrap();
    assert_eq!(counters(&mut documents).await, [doc! { "_id": "c", "n": 101 }]);

    // Nor does a retry create a database, or report that there was nothing to do.
    let drop = DropDatabaseRequest { database: "shop".to_owned(), retry_token: token(3, 1) };
    assert!(documents.drop_database(drop.clone()).await.unwrap().into_inner().dropped);
    assert!(documents.drop_database(drop).await.unwrap().into_inner().dropped, "a drop is answered again");
    is_dropped(documents.update(increment(2)).await.unwrap_err());
    is_dropped(documents.update(UpdateRequest { upsert: false, ..increment(2) }).await.unwrap_err());
    let databases = documents.list_databases(ListDatabasesRequest::default()).await.unwrap().into_inner();
    assert_eq!(databases.databases, []);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_can_be_retried_does_not_go_on_in_another_database() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let mut documents = leader.documents();
    documents.insert(insert("counters", [doc! { "_id": "c", "n": 0 }])).await.unwrap();
    let context = leader.commands.clone();
    for (token, continues) in [(None, true), (Some(RetryToken::new([4; 16], 1)), false)] {
        let mut documents = documents.clone();
        let write = |mut write: Write| async move {
            let create = |name: &'static str| {
                move |database_id| {
                    let name = name.to_owned();
                    Action::CreateCollection(CreateCollection {
                        database_id,
                        name,
                        options: None,
                        ..Default::default()
                    })
                }
            };
            write.in_database_or_new("shop", create("first")).await?;
            drop_and_make_anew(&mut documents).await;
            write.in_database_or_new("shop", create("second")).await
        };
        match write::begin(&context, Deadline::after(crate::tests::TIMEOUT), token, 0, write).await {
            Ok(_) => assert!(continues),
            Err(ServiceError::DatabaseDropped) => assert!(!continues),
            Err(other) => panic!("{other}"),
        }
    }
    set.stop().await;
}

/// Programs read the date of an `_id`, and sort by it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_of_an_id_is_that_of_the_first_try() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let second = || bson::DateTime::now().timestamp_millis() / 1000;
    let upsert = UpdateRequest { filter: bson(doc! { "name": "u" }), ..increment(1) };
    let statement = |n: i32| doc! { "q": { "n": n }, "u": { "$set": { "n": n } }, "upsert": true };
    let commands = [
        doc! { "update": "counters", "updates": [statement(10), statement(11)] },
        doc! { "update": "counters", "updates": [statement(12)] },
        doc! {
            "findAndModify": "counters", "query": { "n": 13 }, "update": { "$set": { "n": 13 } }, "upsert": true,
        },
    ];
    // What each try answers: the same as the first.
    let run = async |mut documents: Documents| {
        let mut answers =
            vec![document(&documents.update(upsert.clone()).await.unwrap().into_inner().upserted_id)];
        for (session, command) in (2..).zip(&commands) {
            let request = RunCommandRequest {
                database: "shop".to_owned(),
                command: bson(command.clone()),
                retry_token: token(session, 1),
                ..RunCommandRequest::default()
            };
            answers.push(document(&documents.run_command(request).await.unwrap().into_inner().reply));
        }
        answers
    };
    let before = second();
    let first = run(leader.documents()).await;
    let after = second();
    until("the next second", || async { second() > after }).await;
    assert_eq!(run(leader.documents()).await, first);
    leader.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();
    assert_eq!(run(set.leader().await.documents()).await, first);

    let mut documents = set.leader().await.documents();
    let found =
        crate::tests::batches(documents.find(find("counters")).await.unwrap().into_inner()).await.unwrap();
    let ids: Vec<_> =
        found[0].documents.iter().map(|row| document(row).get_object_id("_id").unwrap()).collect();
    assert_eq!(ids.len(), 5);
    for id in ids {
        let time = id.timestamp().timestamp_millis() / 1000;
        assert!((before..=after).contains(&time), "{time} is not in {before}..={after}");
        let reported = first.iter().any(|answer| format!("{answer:?}").contains(&id.to_hex()));
        assert!(reported, "{id} is not in {first:?}");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn so_is_that_of_inserted_documents() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let second = || bson::DateTime::now().timestamp_millis() / 1000;
    let added = InsertRequest {
        retry_token: token(2, 1),
        ..insert("rows", [doc! { "a": 1 }, doc! { "_id": 5 }, doc! {}])
    };
    let before = second();
    let first = leader.documents().insert(added.clone()).await.unwrap().into_inner();
    let after = second();
    let reported = |place: usize| document(&first.ids[place]).get("_id").cloned().unwrap();
    for id in [reported(0), reported(2)] {
        let time = id.as_object_id().unwrap().timestamp().timestamp_millis() / 1000;
        assert!((before..=after).contains(&time), "{time} is not in {before}..={after}");
    }
    until("the next second", || async { second() > after }).await;
    assert_eq!(leader.documents().insert(added.clone()).await.unwrap().into_inner(), first);
    leader.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();
    let mut documents = set.leader().await.documents();
    assert_eq!(documents.insert(added).await.unwrap().into_inner(), first);
    let found =
        crate::tests::batches(documents.find(find("rows")).await.unwrap().into_inner()).await.unwrap();
    let stored: Vec<_> =
        found[0].documents.iter().map(|row| document(row).get("_id").cloned().unwrap()).collect();
    assert_eq!(stored, [reported(0), reported(1), reported(2)]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inserts_that_share_an_entry_keep_their_own_results() {
    let set = ReplicaSet::start().await;
    let documents = set.leader().await.documents();
    let mut have_shared = false;
    for round in 1..=200 {
        // Two sessions compete for each `_id`.
        let send = async |session: u8| {
            let documents_of_call = vec![bson(doc! { "_id": format!("{round} {}", session / 2) })];
            let request = InsertRequest {
                database: "shop".to_owned(),
                collection: "orders".to_owned(),
                documents: documents_of_call,
                retry_token: token(session, round),
                ..InsertRequest::default()
            };
            documents.clone().insert(request).await.unwrap().into_inner()
        };
        let first = futures::future::join_all((2..34).map(&send)).await;
        assert!(first.chunks(2).all(|pair| pair[0].inserted + pair[1].inserted == 1));
        for (session, answer) in (2..).zip(&first) {
            assert_eq!(send(session).await, *answer);
        }
        have_shared = first.windows(2).any(|pair| pair[0].applied_index == pair[1].applied_index);
        if have_shared {
            break;
        }
    }
    assert!(have_shared);
    set.stop().await;
}
