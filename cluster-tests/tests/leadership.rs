//! The leader, how members report it, and how a leadership change affects a client.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bson::{Document, doc};
use coffer_client::{CountOptions, FindOptions};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::{
    CountRequest, InsertRequest, RaftRole, ReadConcern, RetryToken, UpdateRequest, UpdateResponse,
};
use coffer_proto::wire::{error_metadata, reason};
use coffer_testkit::seeded;
use tonic::{Code, Status};
use tonic_types::{ErrorDetail, StatusExt};

const SOON: Duration = Duration::from_secs(30);

/// The timeout for stopping the whole replica set; a member that waits for another one to take over takes longer.
const STOPPED: Duration = Duration::from_secs(3);

/// The time from the members' start to the first write: an election, plus their start on a busy machine.
const WRITES_AGAIN: Duration = Duration::from_secs(6);

fn bytes(document: &Document) -> anyhow::Result<Vec<u8>> {
    document.to_vec().context("encoding a document")
}

fn info(status: &Status) -> anyhow::Result<tonic_types::ErrorInfo> {
    let details = status.check_error_details_vec().context("the details of an error")?;
    let info = details.into_iter().find_map(|detail| match detail {
        ErrorDetail::ErrorInfo(info) => Some(info),
        _ => None,
    });
    info.with_context(|| format!("no ErrorInfo in {status:?}"))
}

async fn insert(
    cluster: &Cluster,
    id: u64,
    number: i64,
    token: Option<RetryToken>,
) -> anyhow::Result<Result<u64, Status>> {
    let request = InsertRequest {
        database: "db".into(),
        collection: "c".into(),
        documents: vec![bytes(&doc! { "_id": number })?.into()],
        unordered: false,
        retry_token: token,
    };
    let mut request = tonic::Request::new(request);
    request.metadata_mut().insert(coffer_proto::wire::FORWARD_METADATA, "never".parse()?);
    let answer = DocumentsClient::new(cluster.member(id).connect().await?).insert(request).await;
    Ok(answer.map(|response| response.into_inner().inserted))
}

async fn add_one(
    cluster: &Cluster,
    id: u64,
    token: &RetryToken,
) -> anyhow::Result<Result<UpdateResponse, Status>> {
    let request = UpdateRequest {
        database: "db".into(),
        collection: "counters".into(),
        filter: bytes(&doc! { "_id": "counter" })?.into(),
        update: bytes(&doc! { "$inc": { "n": 1_i64 } })?.into(),
        multi: false,
        upsert: true,
        retry_token: Some(token.clone()),
        ..UpdateRequest::default()
    };
    let answer = DocumentsClient::new(cluster.member(id).connect().await?).update(request).await;
    Ok(answer.map(tonic::Response::into_inner))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_name_the_leader_and_retried_writes_take_effect_once() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("retries").start().await?;
    let leader = cluster.leader().await?;
    for id in cluster.ids().into_iter().filter(|id| *id != leader) {
        let refused = insert(&cluster, id, 1, None).await?.expect_err("a follower took a write");
        assert_eq!(refused.code(), Code::Unavailable);
        let info = info(&refused)?;
        assert_eq!(info.reason, reason::NOT_LEADER);
        assert_eq!(
            info.metadata.get(error_metadata::LEADER).map(String::as_str),
            Some(cluster.member(leader).address())
        );
        assert_eq!(info.metadata.get(error_metadata::LEADER_ID), Some(&leader.to_string()));
    }

    let session_id = vec![7_u8; 16];
    let token = |sequence| RetryToken { session_id: session_id.clone().into(), sequence };
    assert_eq!(insert(&cluster, leader, 1, Some(token(1))).await??, 1);
    assert_eq!(
        insert(&cluster, leader, 1, Some(token(1))).await??,
        1,
        "a retry is answered as the first was"
    );
    let first = add_one(&cluster, leader, &token(2)).await??;
    assert!(!first.upserted_id.is_empty());
    assert_eq!(add_one(&cluster, leader, &token(2)).await??, first);
    let second = add_one(&cluster, leader, &token(3)).await??;
    assert_eq!((second.matched, second.modified), (1, 1));

    // A new leader knows it too, and so does a restarted one that replayed its log.
    let client = cluster.client()?;
    let next = client.admin().transfer_leader(None).await?;
    assert_ne!(next, leader);
    assert_eq!(cluster.wait_serving(SOON).await?, next);
    assert_eq!(add_one(&cluster, next, &token(3)).await??, second);
    cluster.kill_all()?;
    cluster.start_all()?;
    let last = cluster.wait_serving(SOON).await?;
    let again = wait_for("the retried write to be answered", SOON, async || {
        let answer = add_one(&cluster, last, &token(3)).await.map_err(|error| error.to_string())?;
        answer.map_err(|status| status.to_string())
    });
    assert_eq!(again.await?, second);

    let stale =
        add_one(&cluster, last, &token(2)).await?.expect_err("an older write of the session was taken");
    assert_eq!(
        (stale.code(), info(&stale)?.reason.as_str()),
        (Code::FailedPrecondition, reason::STALE_RETRY_TOKEN)
    );

    let counter =
        client.database("db").collection("counters").find_one(&doc! {}, FindOptions::default()).await?;
    assert_eq!(counter, Some(doc! { "_id": "counter", "n": 2_i64 }));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_hands_over_and_no_call_fails() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("handover").start().await?;
    let client = cluster.client()?;
    let options = LoadOptions::default();
    let load = Load::start(&client, &options, &mut rng);
    load.progress(200, SOON).await?;

    for _ in 0..3 {
        let leader = cluster.leader().await?;
        let term = cluster.member(leader).status().await?.term;
        cluster.member_mut(leader).terminate()?;
        let status = cluster.member_mut(leader).exited(SOON).await?;
        assert_eq!(status.code(), Some(0), "member {leader} ended with {status}");
        let next = cluster.wait_serving(SOON).await?;
        assert_ne!(next, leader);
        // Transferred without a contested election.
        assert_eq!(cluster.member(next).status().await?.term, term + 1);
        load.progress(100, SOON).await?;
        cluster.member_mut(leader).start()?;
        cluster.wait_serving(SOON).await?;
    }
    let ledger = load.stop().await?;
    assert_eq!(ledger.counts[1..], [0, 0], "calls failed: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}

/// There is no member to transfer to.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_stop_together_end_soon_and_write_soon_again() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("stop-together").quick_elections().start().await?;
    let collection = cluster.client()?.database("db").collection("c");
    for round in 0..2 {
        collection.insert_one(doc! { "_id": 2 * round }).await?;
        let begun = Instant::now();
        for (id, status) in cluster.stop_all().await? {
            ensure!(status.success(), "member {id} ended with {status}");
        }
        let stopped = begun.elapsed();
        ensure!(stopped < STOPPED, "they took {stopped:?} to stop\n{}", cluster.log_tails());
        let begun = Instant::now();
        cluster.start_all()?;
        collection.insert_one(doc! { "_id": 2 * round + 1 }).await?;
        let written = begun.elapsed();
        eprintln!("stopped after {stopped:?}, wrote again after {written:?}");
        ensure!(written < WRITES_AGAIN, "the first write took {written:?}\n{}", cluster.log_tails());
    }
    assert_eq!(collection.count(&doc! {}, CountOptions::default()).await?.count, 4);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_leader_answers_no_stale_read() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("frozen-leader").quick_elections().start().await?;
    let client = cluster.client()?;
    let collection = client.database("db").collection("c");
    collection.insert_one(doc! { "_id": 1 }).await?;

    let old = cluster.leader().await?;
    cluster.member_mut(old).freeze()?;
    let new = wait_for("another leader", SOON, async || {
        for member in cluster.members().iter().filter(|member| member.id() != old) {
            let status = member.status().await.map_err(|error| format!("{error:#}"))?;
            if status.role() == RaftRole::Leader {
                return Ok(member.id());
            }
        }
        Err("nobody leads".to_owned())
    })
    .await?;
    assert_ne!(new, old);
    collection.insert_one(doc! { "_id": 2 }).await?;

    // After it resumes, it briefly considers itself the leader. Its answers to default reads must not be stale.
    cluster.member_mut(old).thaw()?;
    let stale = cluster.member(old).client()?.database("db").collection("c");
    match stale.count(&doc! {}, CountOptions::default()).await {
        Ok(count) => assert_eq!(count.count, 2),
        Err(error) => eprintln!("the old leader refused, as it may: {error}"),
    }
    cluster.wait_serving(SOON).await?;
    assert_eq!(collection.count(&doc! {}, CountOptions::default()).await?.count, 2);
    invariants::hashes_agree(&mut cluster, "db", SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_process_has_died_is_replaced_before_the_election_timeout() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("early-election").settings(|settings| {
        settings.text("raft.election_timeout", "8s");
    });
    let mut cluster = builder.start().await?;
    let documents = cluster.client()?.database("db").collection("c");
    documents.insert_one(doc! { "_id": 1 }).await?;
    let leader = cluster.leader().await?;
    cluster.member_mut(leader).kill();
    let killed = Instant::now();
    documents.insert_one(doc! { "_id": 2 }).await?;
    let took = killed.elapsed();
    // Not within the lease, which is half of the timeout.
    ensure!((Duration::from_secs(3)..Duration::from_secs(7)).contains(&took), "it took {took:?}");
    cluster.member_mut(leader).start()?;
    cluster.wait_serving(SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_serves_reads_without_the_followers_and_ends_before_another_member_leads()
-> anyhow::Result<()> {
    let builder = ClusterBuilder::new("lease").settings(|settings| {
        settings.text("raft.election_timeout", "3s").raw("raft.lease_reads", true);
    });
    let mut cluster = builder.start().await?;
    let documents = cluster.client()?.database("db").collection("c");
    documents.insert_one(doc! { "_id": 1 }).await?;
    let request = CountRequest {
        database: "db".to_owned(),
        collection: "c".to_owned(),
        read_concern: ReadConcern::Linearizable.into(),
        ..CountRequest::default()
    };
    let mut read_alone = async || {
        let leader = cluster.leader().await?;
        let mut direct = DocumentsClient::new(cluster.member(leader).connect().await?);
        let followers = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != leader));
        followers.iter().try_for_each(|id| cluster.member_mut(*id).freeze())?;
        let counted = direct.count(request.clone()).await;
        followers.iter().try_for_each(|id| cluster.member_mut(*id).thaw())?;
        anyhow::Ok((leader, direct, counted?.into_inner().count))
    };
    let (leader, mut direct, count) = wait_for("a read within the lease", SOON, async || {
        read_alone().await.map_err(|error| error.to_string())
    })
    .await?;
    assert_eq!(count, 1);

    // When it wakes, nobody notifies it of the election: it has only its clock to go by.
    let others = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != leader));
    cluster.member_mut(leader).freeze()?;
    let successor = wait_for("another leader", SOON, async || {
        for id in &others {
            if cluster.member(*id).status().await.is_ok_and(|status| status.role() == RaftRole::Leader) {
                return Ok(*id);
            }
        }
        Err("neither leads".to_owned())
    })
    .await?;
    cluster.member(successor).client()?.database("db").collection("c").insert_one(doc! { "_id": 2 }).await?;
    others.iter().try_for_each(|id| cluster.member_mut(*id).freeze())?;
    cluster.member_mut(leader).thaw()?;
    let stale = direct.count(request).await;
    others.iter().try_for_each(|id| cluster.member_mut(*id).thaw())?;
    ensure!(stale.is_err(), "a deposed leader has answered {stale:?}");
    cluster.wait_serving(SOON).await?;
    cluster.finish()
}

/// Freezes the leader for `pause`, and returns whether that member still leads in the same term when writes succeed again.
async fn survives_pause(cluster: &mut Cluster, pause: Duration) -> anyhow::Result<bool> {
    let leader = cluster.wait_serving(SOON).await?;
    let term = cluster.member(leader).status().await?.term;
    cluster.member_mut(leader).freeze()?;
    tokio::time::sleep(pause).await;
    cluster.member_mut(leader).thaw()?;
    cluster.client()?.database("db").collection("c").insert_one(doc! {}).await?;
    let next = cluster.wait_serving(SOON).await?;
    Ok(cluster.member(next).status().await?.term == term)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_paused_for_longer_than_its_lease_stays() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("short-pause").settings(|settings| {
        settings.text("raft.election_timeout", "8s");
    });
    let mut cluster = builder.start().await?;
    // The lease lasts 4.6 s at most, and no member stands before 8.3 s.
    ensure!(survives_pause(&mut cluster, Duration::from_secs(5)).await?, "{}", cluster.log_tails());
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_reaches_only_a_minority_lets_that_minority_vote() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("partial-partition")
        .quick_elections()
        .members(4)
        .network(1)
        .chaos_build()
        .settings(|settings| {
            settings.text("stop.close_timeout", "5m");
        });
    let mut cluster = builder.start().await?;
    let leader = cluster.leader().await?;
    // The two members that lose the leader need the vote of the one that still hears it.
    let others = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != leader));
    let network = cluster.network().context("the cluster has a network")?;
    others[1..].iter().for_each(|id| network.cut(leader, *id));
    wait_for("another leader", SOON, async || {
        for id in &others {
            if cluster.member(*id).status().await.is_ok_and(|status| status.role() == RaftRole::Leader) {
                return Ok(());
            }
        }
        Err("no other member leads".to_owned())
    })
    .await?;

    // A member that is cut off at its removal learns of the removal when the network heals, and doesn't wait for its disk.
    network.isolate(leader);
    cluster.member(leader).chaos("disk hang").await?;
    let admin = cluster.member(others[0]).client()?.admin();
    wait_for("the removal", SOON, async || match admin.remove_member(leader).await {
        Err(error) if !error.to_string().contains("has no member") => Err(error.to_string()),
        _ => Ok(()),
    })
    .await?;
    network.heal();
    assert_eq!(cluster.member_mut(leader).exited(SOON).await?.code(), Some(76));
    cluster.forget(leader);
    cluster.finish()
}

/// Needs an idle machine.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "asserts a speed"]
async fn with_default_times_ten_pauses_of_a_second_change_no_leader() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("default-pauses").default_clocks().start().await?;
    let mut elections = 0;
    for round in 0..10 {
        // The pauses begin at different times between two heartbeats.
        tokio::time::sleep(Duration::from_millis(1000 + 10 * round)).await;
        elections += u32::from(!survives_pause(&mut cluster, Duration::from_secs(1)).await?);
    }
    ensure!(elections == 0, "{elections} of 10 pauses have caused an election");
    cluster.finish()
}

/// Needs an idle machine. `make bench BENCH=failover` measures the same beside etcd, with the release build.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "asserts a speed"]
async fn with_default_times_a_frozen_leader_is_replaced_within_one_and_a_half_seconds() -> anyhow::Result<()>
{
    let mut cluster = ClusterBuilder::new("default-failover").default_clocks().start().await?;
    let mut gaps = Vec::new();
    for round in 0..9 {
        // The streams of the former leader end when it wakes, which makes the followers less patient for a moment.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let leader = cluster.wait_serving(SOON).await?;
        insert(&cluster, leader, 2 * round, None).await??;
        let written = Instant::now();
        cluster.member_mut(leader).freeze()?;
        for id in cluster.ids().into_iter().filter(|id| *id != leader).cycle() {
            if insert(&cluster, id, 2 * round + 1, None).await?.is_ok() {
                break;
            }
            ensure!(written.elapsed() < SOON, "no member takes a write");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        gaps.push(written.elapsed().as_millis());
        cluster.member_mut(leader).thaw()?;
    }
    gaps.sort_unstable();
    eprintln!("milliseconds without a write: {gaps:?}");
    ensure!(gaps[gaps.len() / 2] < 1500, "{gaps:?}");
    cluster.finish()
}
