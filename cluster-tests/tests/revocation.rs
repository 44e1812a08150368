//! The customer revokes the key and every member stops; when access is restored, all data exists.

use std::time::Duration;

use bson::doc;
use coffer_client::{ClientOptions, CountOptions, ErrorKind, ReadConcern};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{ClusterBuilder, invariants, wait_for};
use coffer_keyring::kms::Region;
use coffer_proto::v1::MemberState;
use coffer_testkit::seeded;
use tonic_health::pb::health_check_response::ServingStatus;

const SOON: Duration = Duration::from_secs(30);

/// The exit status of a member whose key was revoked.
const REVOKED: i32 = 77;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disabled_cmk_stops_all_members_and_an_enabled_one_brings_them_back() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("revocation").start().await?;
    let client = cluster.client()?;
    let options = LoadOptions::default();
    let load = Load::start(&client, &options, &mut rng);
    load.progress(200, SOON).await?;

    cluster.kms().disable()?;
    for (id, status) in cluster.all_exited(SOON).await? {
        assert_eq!(status.code(), Some(REVOKED), "member {id} ended with {status}");
    }
    let ledger = load.stop().await?;

    let short_timeout = ClientOptions { deadline: Duration::from_millis(500), ..ClientOptions::default() };
    // Restarted by a supervisor, they are sealed: alive, but they serve nothing.
    cluster.start_all()?;
    for member in cluster.members() {
        let status = member.wait_state(MemberState::Sealed, SOON).await?;
        assert!(!status.state_reason.is_empty());
        assert_eq!(member.health().await?, ServingStatus::NotServing);
        assert!(member.keys().await.is_err(), "a sealed member reported its keys");
        let alone = member
            .client_with(short_timeout.clone())?
            .database(&options.database)
            .collection(&options.collection);
        let local = CountOptions { read_concern: ReadConcern::Local, ..CountOptions::default() };
        assert!(alone.count(&doc! {}, local).await.is_err(), "a sealed member answered a read");
    }
    // It ends when all have answered, however slow they are.
    let fail_fast = ClientOptions { give_up_after: Some(Duration::ZERO), ..ClientOptions::default() };
    let fail_fast_client = cluster.client_with(fail_fast)?;
    let refused =
        fail_fast_client.database("db").collection("c").insert_one(doc! { "_id": 1 }).await.unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Sealed, "{refused}");
    cluster.coffer(&["--timeout", "2s", "count", "load.documents"]).await?.ended_with(3)?;

    // They recover without a manual restart.
    cluster.kms().enable()?;
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish_expecting(&["denied", "Denied", "revoked", "DisabledException"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_of_kms_stops_nobody_and_seals_who_starts() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("outage").quick_elections().start().await?;
    let client = cluster.client()?;
    let collection = client.database("db").collection("c");
    collection.insert_one(doc! { "_id": 1 }).await?;

    let cmk = cluster.kms().cmk().clone();
    for region in [coffer_cluster_tests::dev_kms::HOME_REGION, coffer_cluster_tests::dev_kms::OTHER_REGION] {
        cluster.kms().admin().outage(&Region::parse(region)?)?;
    }
    for id in cluster.ids() {
        // Several probes have failed, and it serves.
        wait_for("the outage to be noticed", SOON, async || {
            let status = cluster.member(id).status().await.map_err(|error| format!("{error:#}"))?;
            let encryption = status.encryption.ok_or("nothing is said of encryption")?;
            if encryption.verdict == "unreachable" { Ok(()) } else { Err(format!("{encryption:?}")) }
        })
        .await?;
    }
    collection.insert_one(doc! { "_id": 2 }).await?;

    // A restarted member is sealed; the other two continue.
    let leader = cluster.leader().await?;
    cluster.member_mut(leader).kill();
    cluster.member_mut(leader).start()?;
    cluster.member(leader).wait_state(MemberState::Sealed, SOON).await?;
    collection.insert_one(doc! { "_id": 3 }).await?;

    cluster.kms().admin().restore(cmk.region())?;
    cluster.wait_serving(SOON).await?;
    assert_eq!(collection.count(&doc! {}, CountOptions::default()).await?.count, 3);
    invariants::hashes_agree(&mut cluster, "db", SOON).await?;
    // An outage requires an operator's attention.
    cluster.finish_expecting(&["kms_unreachable"])
}
