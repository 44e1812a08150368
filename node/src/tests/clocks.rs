//! Wrong clocks: of one member, of all members, and after a stop.

use bson::{DateTime, doc};
use coffer_client::Client;
use coffer_client::tenants::{RestoreTenantRequest, TenantDetails, is_erased};
use coffer_proto::message;
use coffer_proto::v1::restore_target::Target;
use coffer_proto::v1::{RestoreTarget, StartBackupRequest};
use coffer_replica::set_time::is_trusted;

use super::tenants::{
    count, elect_with_backups, eventually, insert, set_rule, set_with_quick_elections, ship_log,
    start_with_backups, until_details,
};
use super::{ReplicaSet, until};

const DAY_MS: i64 = 86_400_000;
const YEAR_MS: i64 = 365 * DAY_MS;
const WAIT_SECONDS: u64 = 7 * 86_400;

/// A replica set with everything that time destroys: a document with a TTL of 90 days, a tenant whose erasure waits for a week, and two
/// backups.
async fn start_with_perishables() -> (ReplicaSet, Client) {
    let mut set = set_with_quick_elections();
    set.enable_expiry();
    let (set, client) = elect_with_backups(set).await;
    set_rule(&client).await;
    let index = doc! { "key": { "at": 1 }, "name": "at", "expireAfterSeconds": 90 * 86_400 };
    client.database("shop").run_command(&doc! { "createIndexes": "c", "indexes": [index] }).await.unwrap();
    insert(&client, "shop", vec![doc! { "at": DateTime::now() }]).await;
    insert(&client, "acme_shop", vec![doc! {}]).await;
    eventually(async || client.tenants().erase("acme", Some(WAIT_SECONDS)).await).await;
    let full = StartBackupRequest { full: true, ..StartBackupRequest::default() };
    eventually(async || client.backups().start(full.clone()).await).await;
    until("the second backup", || async { backups(&client).await == 2 }).await;
    (set, client)
}

async fn backups(client: &Client) -> usize {
    eventually(async || client.backups().list(None).await).await.backups.len()
}

/// Checks that the things of [`start_with_perishables`] are all there.
async fn assert_nothing_destroyed(client: &Client) {
    assert_eq!(eventually(async || count(client, "shop").await).await, 1);
    assert_eq!(until_details(client, "acme", |_| true).await.erasure.unwrap().begun_ms, 0);
    assert!(backups(client).await >= 2);
}

/// Waits until the leader has deleted a document that has expired by every clock. The leader has then considered the others too.
async fn until_expiry_has_run(client: &Client) {
    insert(client, "shop", vec![doc! { "at": DateTime::from_millis(0) }]).await;
    until("the expiry of an old document", || async {
        count(client, "shop").await.is_ok_and(|count| count < 2)
    })
    .await;
}

async fn until_alert(set: &ReplicaSet, kind: &str) {
    until(kind, || async { set.members.iter().any(|member| member.has_alert(kind)) }).await;
}

async fn until_all_trust_the_time(set: &ReplicaSet) {
    let is_settled = |member: &super::TestMember| {
        is_trusted(member.member.time().belief().trust) && !member.has_alert("time_unconfirmed")
    };
    until("trust in the time", || async { set.members.iter().all(is_settled) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_is_a_year_ahead_hands_over_and_destroys_nothing() {
    let (set, client) = start_with_perishables().await;
    let wrong = set.leader().await.id;
    set.set_clock(wrong, YEAR_MS);
    assert!(set.member(wrong).member.now_ms() < DateTime::now().timestamp_millis() + DAY_MS);
    until("the alert", || async { set.member(wrong).has_alert("clock_disagrees") }).await;
    until("another leader", || async { set.leader().await.id != wrong }).await;

    // A leader that can't hand over yet works by the majority's time too.
    eventually(async || client.admin().transfer_leader(Some(wrong)).await).await;
    until_expiry_has_run(&client).await;
    ship_log(&client).await;
    assert_nothing_destroyed(&client).await;
    let status = eventually(async || client.backups().show().await).await;
    let tomorrow_ms = DateTime::now().timestamp_millis() + DAY_MS;
    assert!(status.shipped_ms < tomorrow_ms && status.next_backup_ms < tomorrow_ms, "{status:?}");

    set.set_clock(wrong, -YEAR_MS);
    until("the end of the alert", || async { !set.member(wrong).has_alert("clock_disagrees") }).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_jump_of_all_clocks_destroys_nothing_until_it_is_confirmed_and_shortens_no_waiting_time() {
    let (mut set, client) = start_with_perishables().await;
    set.set_clocks(YEAR_MS);
    until_alert(&set, "time_unconfirmed").await;
    // A member that restarts doesn't take the jump for a long stop, or for the truth.
    set.kill(1);
    let restarted = set.start_member(1).await.member.clone();
    until("the time of the peers", || async { restarted.time().belief().time_ms.is_some() }).await;
    assert!(restarted.now_ms() < DateTime::now().timestamp_millis() + DAY_MS);
    assert_eq!(restarted.time().trusted_now_ms(), None);

    let now_ms = DateTime::now().timestamp_millis();
    eventually(async || match client.admin().confirm_time(now_ms).await {
        Err(error) if error.to_string().contains("differ from the clock of your machine") => Ok(()),
        other => Err(other),
    })
    .await;
    assert_nothing_destroyed(&client).await;

    eventually(async || client.admin().confirm_time(now_ms + YEAR_MS).await).await;
    until_all_trust_the_time(&set).await;
    until("the expiry", || async { count(&client, "shop").await.is_ok_and(|count| count == 0) }).await;
    // The erasure was ordered while the clocks were a year behind what is now the truth.
    let erasure = until_details(&client, "acme", |_| true).await.erasure.unwrap();
    assert!(erasure.begun_ms == 0 && erasure.due_ms > now_ms + YEAR_MS + 6 * DAY_MS, "{erasure:?}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clocks_that_return_end_the_doubt_without_an_operator() {
    let (set, client) = start_with_perishables().await;
    set.set_clocks(-YEAR_MS);
    until_alert(&set, "time_unconfirmed").await;
    set.set_clocks(YEAR_MS);
    until_all_trust_the_time(&set).await;
    until_expiry_has_run(&client).await;
    assert_nothing_destroyed(&client).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_of_all_members_does_not_end_the_doubt_after_a_jump() {
    let (mut set, _) = start_with_perishables().await;
    // A stop of this length would need no confirmation.
    set.set_clocks(DAY_MS / 48);
    for id in 1..=3 {
        let file = set.data_dir(id).join("clock.json");
        until("the stored jump", || async {
            std::fs::read_to_string(&file).is_ok_and(|text| text.contains("wrong_reading_ms"))
        })
        .await;
    }
    (1..=3).for_each(|id| set.kill(id));
    for id in 1..=3 {
        set.launch(id).await;
    }
    until_alert(&set, "time_unconfirmed").await;
    assert!(set.members.iter().all(|member| member.member.time().trusted_now_ms().is_none()));
    set.set_clocks(-DAY_MS / 48);
    until_all_trust_the_time(&set).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_set_that_was_stopped_for_days_waits_before_it_erases() {
    let (mut set, client) = start_with_perishables().await;
    for id in 1..=3 {
        until("the stored time", || async { set.folder().join(format!("{id}/clock.json")).exists() }).await;
    }
    (1..=3).for_each(|id| set.kill(id));
    set.set_clocks(8 * DAY_MS);
    for id in 1..=3 {
        set.launch(id).await;
    }
    until_alert(&set, "time_unconfirmed").await;
    assert_nothing_destroyed(&client).await;

    // The stop counts as waiting time, and a confirmation ends the grace period early.
    let now_ms = DateTime::now().timestamp_millis() + 8 * DAY_MS;
    eventually(async || client.admin().confirm_time(now_ms).await).await;
    until_details(&client, "acme", is_erased).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_to_a_time_does_not_silently_stop_at_an_entry_from_the_future() {
    const HOUR_MS: i64 = 3_600_000;
    let (set, client) = start_with_backups().await;
    set_rule(&client).await;
    // A confirmed mistake leaves the same log as a leader of release 0.3.0 whose clock was ahead.
    for (step_ms, ahead_ms) in [(HOUR_MS, HOUR_MS), (-HOUR_MS, 0)] {
        set.set_clocks(step_ms);
        until_alert(&set, "time_unconfirmed").await;
        eventually(async || client.admin().confirm_time(DateTime::now().timestamp_millis() + ahead_ms).await)
            .await;
        until_all_trust_the_time(&set).await;
        insert(&client, "acme_shop", vec![doc! {}]).await;
    }
    let target = Some(RestoreTarget { target: Some(Target::TimeMs(DateTime::now().timestamp_millis())) });
    ship_log(&client).await;
    let request = message!(RestoreTenantRequest { name: "acme".to_owned(), target });
    eventually(async || client.tenants().restore(request.clone()).await).await;
    let has_finished =
        |details: &TenantDetails| details.restore.as_ref().is_some_and(|restore| restore.finished_ms != 0);
    let failure = until_details(&client, "acme", has_finished).await.restore.unwrap().failure;
    assert!(failure.contains("in the future"), "{failure}");
    assert_eq!(count(&client, "acme_shop").await.unwrap(), 2);
    set.stop().await;
}
