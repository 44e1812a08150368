//! A follower forwards the calls that need the leader. `access::forwarding` has the tests with logins.

use std::time::{Duration, Instant};

use bson::{Document, doc};
use coffer_access::{CALLS, ServedBy, served_by};
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::transactions_client::TransactionsClient;
use coffer_proto::v1::{
    BeginRequest, CommitRequest, CountRequest, FindRequest, InsertRequest, ReadConcern, RunCommandRequest,
    TransferLeaderRequest, WatchRequest,
};
use coffer_proto::wire::{
    CLUSTER_ID_METADATA, FORWARD_METADATA, FORWARDED_TO_METADATA, LEADER_HEALTH_NAME, TRANSACTION_METADATA,
    reason as reasons,
};
use coffer_replica::Limits;
use tonic::metadata::MetadataMap;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Response, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_prost::ProstCodec;

use super::commands::{batch, samples};
use super::watch::watch;
use super::{
    ReplicaSet, TestMember, batches, bson, document, find, insert, limits, not_forwarded, reason, token,
    until, with_header,
};

/// Three members, which all know that the leader takes forwarded calls.
async fn start(limits: Limits) -> ReplicaSet {
    settled(ReplicaSet::start_with(3, limits, 1 << 30).await).await
}

/// Returns `set` when all members have applied the leader's log.
async fn settled(set: ReplicaSet) -> ReplicaSet {
    set.applied_everywhere(set.leader().await.last_index()).await;
    set
}

async fn followers(set: &ReplicaSet) -> [&TestMember; 2] {
    let leader = set.leader().await.id;
    let mut followers = set.members.iter().filter(|member| member.id != leader);
    [(); 2].map(|()| followers.next().unwrap())
}

fn forwarded_to(metadata: &MetadataMap) -> Option<&str> {
    metadata.get(FORWARDED_TO_METADATA).map(|address| address.to_str().unwrap())
}

fn metadata_of<T>(answer: &Result<Response<T>, Status>) -> &MetadataMap {
    answer.as_ref().map_or_else(Status::metadata, Response::metadata)
}

fn is_not_leader<T>(answer: &Result<T, Status>) -> bool {
    answer
        .as_ref()
        .is_err_and(|status| status.code() == Code::Unavailable && reason(status).0 == reasons::NOT_LEADER)
}

fn command(command: Document) -> RunCommandRequest {
    RunCommandRequest { database: "shop".to_owned(), command: bson(command), ..RunCommandRequest::default() }
}

async fn count_rows(member: &TestMember) -> u64 {
    let request = CountRequest {
        database: "shop".to_owned(),
        collection: "rows".to_owned(),
        ..CountRequest::default()
    };
    member.documents().count(request).await.unwrap().into_inner().count
}

/// A request as gRPC's libraries send it when they retry.
fn retried<T>(message: impl tonic::IntoRequest<T>) -> Request<T> {
    with_header("grpc-previous-rpc-attempts", "1", message)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_reads_cursors_and_transactions_work_through_any_member() {
    let set = start(limits()).await;
    let leader = set.leader().await;
    let [first, second] = followers(&set).await;
    let large = (0..40).map(|id| doc! { "_id": id, "text": "x".repeat(100_000) });
    let inserted = first.documents().insert(insert("rows", large)).await.unwrap();
    assert_eq!(forwarded_to(inserted.metadata()), Some(leader.address.as_str()));
    let found = batches(second.documents().find(find("rows")).await.unwrap().into_inner()).await.unwrap();
    assert_eq!(found.iter().map(|batch| batch.documents.len()).sum::<usize>(), 40);

    // A cursor stays on the member that has opened it.
    for (concern, opened_on) in
        [(ReadConcern::Linearizable, Some(leader.address.as_str())), (ReadConcern::Local, None)]
    {
        set.applied_everywhere(leader.last_index()).await;
        let request = RunCommandRequest {
            read_concern: concern.into(),
            ..command(doc! { "find": "rows", "batchSize": 1 })
        };
        let opened = first.documents().run_command(request).await.unwrap();
        assert_eq!(forwarded_to(opened.metadata()), opened_on);
        let (_, cursor) = batch(&document(&opened.get_ref().reply));
        let get_more = command(doc! { "getMore": cursor, "collection": "rows", "batchSize": 1 });
        let more = first.documents().run_command(get_more).await.unwrap();
        assert_eq!(forwarded_to(more.metadata()), opened_on);
        let killed =
            first.documents().run_command(command(doc! { "killCursors": "rows", "cursors": [cursor] })).await;
        assert_eq!(document(&killed.unwrap().get_ref().reply).get_array("cursorsKilled").unwrap().len(), 1);
    }

    let begin = BeginRequest { session: token(1, 1), ..BeginRequest::default() };
    let transaction =
        TransactionsClient::new(first.channel()).begin(begin).await.unwrap().into_inner().transaction;
    let statement = with_header(TRANSACTION_METADATA, &transaction, insert("rows", [doc! { "_id": "new" }]));
    second.documents().insert(statement).await.unwrap();
    let local = FindRequest {
        filter: bson(doc! { "_id": "new" }),
        read_concern: ReadConcern::Local.into(),
        ..find("rows")
    };
    let own_write =
        first.documents().find(with_header(TRANSACTION_METADATA, &transaction, local)).await.unwrap();
    assert_eq!(batches(own_write.into_inner()).await.unwrap()[0].documents.len(), 1);
    assert_eq!(count_rows(second).await, 40);
    TransactionsClient::new(second.channel()).commit(CommitRequest { transaction }).await.unwrap();
    assert_eq!(count_rows(first).await, 41);

    let duplicate =
        first.documents().run_command(command(doc! { "create": "rows", "capped": true, "size": 9 })).await;
    assert_eq!(duplicate.as_ref().unwrap_err().code(), Code::AlreadyExists);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_forwards_exactly_the_calls_and_commands_that_it_would_refuse() {
    let set = start(limits()).await;
    let [follower, _] = followers(&set).await;
    follower.documents().insert(insert("rows", [doc! {}])).await.unwrap();
    for sample in samples() {
        let refused = follower.documents().run_command(not_forwarded(command(sample.clone()))).await;
        let answer = follower.documents().run_command(command(sample.clone())).await;
        assert!(!is_not_leader(&answer), "{sample}");
        let is_forwarded = forwarded_to(metadata_of(&answer)).is_some();
        let is_of_unknown_cursor = sample.contains_key("killCursors");
        assert!(!is_forwarded || refused.is_err() || is_of_unknown_cursor, "a follower can answer {sample}");
    }

    let calls = CALLS.iter().flat_map(|(_, calls)| calls.iter().copied());
    let is_public = |call: &&str| {
        !["Raft/", "Members/", "BackupPeers/", "Health/", "ServerReflection/"]
            .iter()
            .any(|service| call.starts_with(service))
    };
    for call in calls.filter(is_public).filter(|call| served_by(call) != ServedBy::Command) {
        let mut grpc = tonic::client::Grpc::new(follower.channel());
        grpc.ready().await.unwrap();
        let path = format!("/coffer.v1.{call}").parse().unwrap();
        if served_by(call) == ServedBy::AnyMember {
            let answer = grpc.server_streaming(Request::new(()), path, ProstCodec::<(), ()>::default()).await;
            assert!(!is_not_leader(&answer) && forwarded_to(metadata_of(&answer)).is_none(), "{call}");
        } else {
            let request = not_forwarded(());
            let answer = grpc.server_streaming(request, path, ProstCodec::<(), ()>::default()).await;
            assert!(answer.is_err(), "a follower can answer {call}");
        }
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_driver_that_names_its_replica_set_is_sent_to_the_leader() {
    let set = start(limits()).await;
    let [follower, _] = followers(&set).await;
    let mut documents = follower.documents();
    let named = |cluster: &str| with_header(CLUSTER_ID_METADATA, cluster, insert("rows", [doc! {}]));
    assert!(is_not_leader(&documents.insert(named(set.cluster.as_str())).await));
    documents.insert(with_header(FORWARD_METADATA, "always", named(set.cluster.as_str()))).await.unwrap();
    let foreign =
        documents.insert(with_header(FORWARD_METADATA, "always", named("another"))).await.unwrap_err();
    assert_eq!(reason(&foreign).0, reasons::OTHER_CLUSTER);
    for member in &set.members {
        let misdirected = with_header(CLUSTER_ID_METADATA, "another", TransferLeaderRequest { to: 0 });
        assert_eq!(
            reason(&member.admin().transfer_leader(misdirected).await.unwrap_err()).0,
            reasons::OTHER_CLUSTER
        );
        let unclear =
            member.documents().insert(with_header(FORWARD_METADATA, "yes", insert("rows", [doc! {}]))).await;
        assert_eq!(unclear.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(count_rows(follower).await, 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_waits_for_the_next_leader_and_a_stream_ends_with_its_leader() {
    let set = settled(ReplicaSet::start_with_quick_elections(limits()).await).await;
    let leader = set.leader().await;
    let [first, second] = followers(&set).await;
    let request = WatchRequest { database: "shop".to_owned(), ..WatchRequest::default() };
    let mut events = watch(first, request).await.unwrap();
    leader.kill();
    let ended = loop {
        if let Err(status) = events.message().await {
            break status;
        }
    };
    // A member in this process can still end its streams itself when it is killed.
    assert!(
        [reasons::READ_NOT_CONFIRMED, reasons::NOT_SERVING].contains(&reason(&ended).0.as_str()),
        "{ended:?}"
    );

    // One of the two members is elected while its call waits. On a busy machine, an election can outlast the wait.
    let write = async |member: &TestMember, session| loop {
        let request = InsertRequest { retry_token: token(session, 1), ..insert("rows", [doc! {}]) };
        let started = Instant::now();
        match member.documents().insert(request).await {
            Ok(_) => break,
            Err(status) if reason(&status).0 == reasons::OUTCOME_UNKNOWN => {}
            Err(status) => assert!(started.elapsed() > Duration::from_secs(4), "{status:?}"),
        }
    };
    tokio::join!(write(first, 1), write(second, 2));
    assert_eq!(count_rows(first).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_leader_a_call_is_refused_within_its_deadline() {
    let set = settled(ReplicaSet::start_with_quick_elections(limits()).await).await;
    let leader = set.leader().await;
    let [follower, other] = followers(&set).await;
    other.kill();
    leader.kill();
    let mut request = Request::new(insert("rows", [doc! {}]));
    request.set_timeout(Duration::from_secs(3));
    let refused = follower.documents().insert(request).await;
    assert!(is_not_leader(&refused), "{refused:?}");
    assert!(metadata_of(&refused).contains_key("grpc-retry-pushback-ms"), "the write has no token");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlines_and_cancellations_reach_the_leader() {
    let set = start(limits()).await;
    let leader = set.leader().await;
    let [follower, _] = followers(&set).await;
    let request = WatchRequest { database: "shop".to_owned(), ..WatchRequest::default() };
    let events = watch(follower, request).await.unwrap();
    assert_eq!(leader.commands.open_cursors.count(), 1);
    drop(events);
    until("the leader closes the stream", || async { leader.commands.open_cursors.count() == 0 }).await;

    // A plain write waits for the transaction that has written its document.
    leader.documents().insert(insert("rows", [doc! { "_id": 0 }])).await.unwrap();
    let begin = BeginRequest { session: token(1, 1), ..BeginRequest::default() };
    let transaction =
        TransactionsClient::new(leader.channel()).begin(begin).await.unwrap().into_inner().transaction;
    let row = || insert("rows", [doc! { "_id": 1 }]);
    leader.documents().insert(with_header(TRANSACTION_METADATA, &transaction, row())).await.unwrap();
    let mut waiting = Request::new(row());
    waiting.set_timeout(Duration::from_secs(3));
    let expired = follower.documents().insert(waiting).await.unwrap_err();
    assert_eq!(expired.code(), Code::DeadlineExceeded, "{expired:?}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_that_nobody_reads_hold_up_no_other_call() {
    let set = start(Limits { max_open_cursors: 1000, max_client_cursors: 1000, ..limits() }).await;
    let [follower, _] = followers(&set).await;
    let rows = (0..30).map(|id| doc! { "_id": id, "text": "x".repeat(100_000) });
    follower.documents().insert(insert("rows", rows)).await.unwrap();
    // More streams than one connection to the leader can have, whose clients take nothing.
    let mut unread = Vec::new();
    for _ in 0..14 {
        let endpoint = Endpoint::from_shared(format!("http://{}", follower.address)).unwrap();
        let channel = endpoint.initial_stream_window_size(1).connect().await.unwrap();
        let mut documents = DocumentsClient::new(channel);
        for _ in 0..10 {
            unread.push(documents.find(FindRequest { batch_size: 1, ..find("rows") }).await.unwrap());
        }
    }
    assert_eq!(count_rows(follower).await, 30);
    let found = batches(follower.documents().find(find("rows")).await.unwrap().into_inner()).await.unwrap();
    assert_eq!(found.iter().map(|batch| batch.documents.len()).sum::<usize>(), 30);
    drop(unread);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_automatic_retry_never_writes_twice() {
    let set = start(limits()).await;
    let [follower, _] = followers(&set).await;
    for (member, session) in [(set.leader().await, 1), (follower, 2)] {
        let before = count_rows(member).await;
        let mut documents = member.documents();
        let insert_command = || command(doc! { "insert": "rows", "documents": [{}] });
        for refused in [
            documents.insert(retried(insert("rows", [doc! {}]))).await.unwrap_err(),
            documents.run_command(retried(insert_command())).await.unwrap_err(),
            documents
                .run_command(retried(command(doc! { "getMore": 1_i64, "collection": "rows" })))
                .await
                .unwrap_err(),
        ] {
            assert_eq!(
                (refused.code(), reason(&refused).0.as_str()),
                (Code::Unavailable, reasons::OUTCOME_UNKNOWN)
            );
            assert_eq!(refused.metadata().get("grpc-retry-pushback-ms").unwrap(), "-1");
        }
        let invalid = |retry_token| InsertRequest { retry_token, ..insert("", [doc! {}]) };
        for (retry_token, is_forbidden) in [(None, true), (token(9, 1), false)] {
            let refused = documents.insert(invalid(retry_token)).await.unwrap_err();
            assert_eq!(refused.metadata().contains_key("grpc-retry-pushback-ms"), is_forbidden);
        }
        documents.run_command(retried(command(doc! { "count": "rows" }))).await.unwrap();
        for _ in 0..2 {
            documents
                .run_command(retried(RunCommandRequest {
                    retry_token: token(session, 1),
                    ..insert_command()
                }))
                .await
                .unwrap();
        }

        let mut transactions = TransactionsClient::new(member.channel());
        for (number, is_command) in [(2, false), (3, true)] {
            let begin = BeginRequest { session: token(session, number), ..BeginRequest::default() };
            let transaction = transactions.begin(begin.clone()).await.unwrap().into_inner().transaction;
            assert_eq!(
                transactions.begin(retried(begin)).await.unwrap().into_inner().transaction,
                transaction
            );
            let write = || with_header(TRANSACTION_METADATA, &transaction, insert("rows", [doc! {}]));
            documents.insert(write()).await.unwrap();
            documents
                .find(retried(with_header(TRANSACTION_METADATA, &transaction, find("rows"))))
                .await
                .unwrap();
            let aborted = match is_command {
                false => documents.insert(retried(write())).await.unwrap_err(),
                true => {
                    let write = with_header(TRANSACTION_METADATA, &transaction, insert_command());
                    documents.run_command(retried(write)).await.unwrap_err()
                }
            };
            assert_eq!(aborted.code(), Code::Aborted);
            assert_eq!(
                transactions.commit(CommitRequest { transaction }).await.unwrap_err().code(),
                Code::Aborted
            );
        }
        assert_eq!(count_rows(member).await, before + 1);
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_copy_of_begin_does_not_let_half_of_a_transaction_commit() {
    let set = start(limits()).await;
    let [next, follower] = followers(&set).await;
    let mut transactions = TransactionsClient::new(follower.channel());
    let begin = BeginRequest { session: token(1, 1), ..BeginRequest::default() };
    let transaction = transactions.begin(begin.clone()).await.unwrap().into_inner().transaction;
    let write = || with_header(TRANSACTION_METADATA, &transaction, insert("rows", [doc! {}]));
    follower.documents().insert(write()).await.unwrap();

    follower.admin().transfer_leader(TransferLeaderRequest { to: next.id }).await.unwrap();
    transactions.begin(begin).await.unwrap();
    assert_eq!(follower.documents().insert(write()).await.unwrap_err().code(), Code::Aborted);
    let by_command = with_header(
        TRANSACTION_METADATA,
        &transaction,
        command(doc! { "insert": "rows", "documents": [{}] }),
    );
    assert_eq!(follower.documents().run_command(by_command).await.unwrap_err().code(), Code::Aborted);
    assert_eq!(transactions.commit(CommitRequest { transaction }).await.unwrap_err().code(), Code::Aborted);
    assert_eq!(count_rows(follower).await, 0);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_holds_only_as_many_unread_answers_as_its_room_allows() {
    let limits = Limits { request_memory: 320 << 20, default_deadline: Duration::from_secs(3), ..limits() };
    let set = start(limits).await;
    let [follower, _] = followers(&set).await;
    set.client()
        .database("shop")
        .collection("rows")
        .insert_one(doc! { "text": "x".repeat(12 << 20) })
        .await
        .unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", follower.address)).unwrap();
    let channel =
        endpoint.initial_stream_window_size(1 << 16).initial_connection_window_size(1 << 24).connect().await;
    let mut documents = DocumentsClient::new(channel.unwrap());
    let mut unread = Vec::new();
    for _ in 0..limits.message_bytes() / (12 << 20) {
        unread.push(documents.find(find("rows")).await.unwrap());
    }
    let refused =
        batches(follower.documents().find(find("rows")).await.unwrap().into_inner()).await.unwrap_err();
    assert_eq!(reason(&refused).0, reasons::OVERLOADED);
    assert_eq!(count_rows(follower).await, 1);
    drop(unread);
    batches(follower.documents().find(find("rows")).await.unwrap().into_inner()).await.unwrap();
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_leader_serves_the_health_name_of_the_leader() {
    let set = start(limits()).await;
    for _ in 0..2 {
        let leader = set.leader().await.id;
        for member in &set.members {
            let expected =
                if member.id == leader { ServingStatus::Serving } else { ServingStatus::NotServing };
            until("the member's health follows its role", || async {
                let request = HealthCheckRequest { service: LEADER_HEALTH_NAME.to_owned() };
                HealthClient::new(member.channel()).check(request).await.unwrap().into_inner().status()
                    == expected
            })
            .await;
        }
        let [follower, _] = followers(&set).await;
        follower.admin().transfer_leader(TransferLeaderRequest { to: follower.id }).await.unwrap();
    }
    set.stop().await;
}
