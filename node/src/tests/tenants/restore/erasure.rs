//! Work on a tenant's backups while the tenant is erased or removed.

use bson::doc;
use coffer_client::Client;
use coffer_keys::tenants::{report, store};
use coffer_proto::internal::v1::ReportTenantsRequest;
use coffer_replica::PausePoint::{RestorePieceStaged, TenantRecordStored};
use coffer_replica::system_records::Expect;

use super::{database_outcome, order_database, outcome, pause_restore, record, run, start, until_backed_up};
use crate::tests::tenants::{count, eventually, insert, ship_log};
use crate::tests::{ReplicaSet, until};

/// The number of scratch directories on the first member's disk.
fn scratch_directories(set: &ReplicaSet) -> usize {
    let entries = std::fs::read_dir(set.data_dir(1).join("temporary")).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("restore-")).count()
}

/// Gives acme more collections than a restore reads ahead, so that a paused restore keeps its scratch directory. Returns the log index.
async fn fill_acme(client: &Client) -> u64 {
    for name in ["a", "b", "c", "d"] {
        run(client, "acme_shop", doc! { "insert": name, "documents": [{}] }).await;
    }
    ship_log(client).await
}

/// Orders acme's erasure while the leader is paused in a restore. Checks that the scratch directory goes, and then resumes the leader.
async fn erase_during_pause(set: &ReplicaSet, client: &Client) {
    let has_scratch_data = || set.member(1).keys.scratch.has_data_of(&record(set, "acme"));
    assert!(has_scratch_data() && scratch_directories(set) == 1);
    let until_deleted = async {
        until("the end of the scratch directory", || async { !has_scratch_data() }).await;
        assert_eq!(scratch_directories(set), 0);
        set.pause_points.resume();
    };
    // A paused leader stores the order, but answers only when it is resumed.
    let tenants = client.tenants();
    tokio::join!(tenants.erase("acme", None), until_deleted).0.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordered_erasure_ends_restores_and_deletes_their_scratch_directories() {
    let (set, client) = start().await;
    let moment = fill_acme(&client).await;
    let id = pause_restore(&set, moment, RestorePieceStaged, 0).await;
    erase_during_pause(&set, &client).await;
    let failure = outcome(&client, id).await.failure;
    assert!(failure.contains("is going to be erased"), "{failure}");

    client.tenants().cancel_erasure("acme").await.unwrap();
    set.pause_points.pause_at(&[RestorePieceStaged], 0);
    let running = order_database(&client, moment, "acme_shop", "acme_old").await;
    set.until_paused(async || false).await;
    erase_during_pause(&set, &client).await;
    assert_ne!(database_outcome(&client, running).await.failure, "");

    let later = order_database(&client, moment, "acme_shop", "plain").await;
    let failure = database_outcome(&client, later).await.failure;
    assert!(failure.contains("whose erasure was ordered"), "{failure}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_of_the_backups_goes_on_without_a_tenant_whose_erasure_is_ordered() {
    let (set, client) = start().await;
    for database in ["acme_shop", "globex_shop"] {
        insert(&client, database, vec![doc! {}]).await;
    }
    let has_scratch_data = |name| set.member(1).keys.scratch.has_data_of(&record(&set, name));
    // The test can't end until the log is shipped below.
    let job = client.backups().start_test().await.unwrap().id;
    until("a test of both tenants", || async { has_scratch_data("acme") && has_scratch_data("globex") })
        .await;
    client.tenants().erase("acme", None).await.unwrap();
    until("a test without acme", || async { !has_scratch_data("acme") && has_scratch_data("globex") }).await;

    let status = eventually(async || {
        let status = client.backups().ship_log().await.unwrap();
        if status.tested_job == job { Ok(status) } else { Err(status.job) }
    });
    assert_eq!(status.await.test_failure, "");
    until_backed_up(&client).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_reports_no_shredding_while_a_scratch_directory_has_the_erased_tenant() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    let member = set.member(1);
    let serving = member.serving();
    let database = serving.engine.databases().id("acme_shop").unwrap();
    let owner = serving.engine.databases().tenant_of(database);
    // Stands for work that is slow to notice its cancellation.
    let stuck = member.keys.scratch.register(|| {});
    let admit = || stuck.admit(Some(database), owner, || serving.engine.system().tenants()).unwrap();
    assert!(admit());

    client.tenants().erase("acme", Some(0)).await.unwrap();
    assert!(!admit());
    until("the member has shredded its files", || async {
        serving.engine.keys().shredded_records_index() > 0
    })
    .await;
    let reported = || report(&member.keys, &serving, ReportTenantsRequest::default()).shredded_index;
    assert_eq!(reported(), 0);
    drop(stuck);
    assert!(reported() > 0);
    drop(serving);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_of_a_database_advises_to_bring_its_tenant_back_only_while_that_is_possible() {
    let (set, client) = start().await;
    let moment = fill_acme(&client).await;
    let failure = async || {
        let id = order_database(&client, moment, "acme_shop", "acme_old").await;
        database_outcome(&client, id).await.failure
    };
    client.tenants().remove("acme", true).await.unwrap();
    let advice = failure().await;
    assert!(advice.contains("`coffer tenant restore acme`"), "{advice}");

    client.tenants().release("acme").await.unwrap();
    insert(&client, "acme_new", vec![doc! {}]).await;
    let advice = failure().await;
    assert!(advice.contains("names were released") && !advice.contains("tenant restore"), "{advice}");
    assert!(!advice.contains("acme~"), "{advice}");
    assert_eq!(count(&client, "acme_old").await.unwrap(), 0);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_tenant_takes_a_released_name_whose_record_changes_meanwhile() {
    let (set, client) = start().await;
    fill_acme(&client).await;
    client.tenants().remove("acme", true).await.unwrap();
    client.tenants().release("acme").await.unwrap();
    // The leader stops between storing the record under its former name and deleting the original.
    set.pause_points.pause_at(&[TenantRecordStored], 0);
    let change = async {
        set.until_paused(async || false).await;
        let serving = set.member(1).serving();
        let (released, _) = store::read(&serving).unwrap().named("acme").cloned().unwrap();
        serving.put_tenant(&released, Expect::Anything, store::RAFT_LIMIT).await.unwrap();
        set.pause_points.resume();
    };
    tokio::join!(insert(&client, "acme_new", vec![doc! {}]), change);
    assert_eq!(count(&client, "acme_new").await.unwrap(), 1);
    set.stop().await;
}
