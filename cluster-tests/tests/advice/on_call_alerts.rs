//! The rows of the table in `docs/on-call.md` whose symptom is an alert. `damage` follows the row of `database_damaged`.

use anyhow::ensure;
use bson::doc;
use coffer_client::status::MemberState;
use coffer_cluster_tests::{ClusterBuilder, wait_for};

use super::{ON_CALL, SOON, check_count, replace, run, start_with_roles, until_alert};

const DAY: i64 = 86_400;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_failing_disk_hands_over_and_is_replaced() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-slow-disk").chaos_build().quick_elections();
    let mut cluster = start_with_roles(builder, ON_CALL).await?;
    let sick = cluster.leader().await?;
    cluster.member(sick).chaos("disk slow-sync 60000ms").await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    until_alert(&cluster, "disk_slow", true).await?;
    ensure!(cluster.leader().await? != sick);

    cluster.member_mut(sick).kill();
    replace(&mut cluster, sick, 4).await?;
    until_alert(&cluster, "disk_slow", false).await?;
    check_count(&cluster, "shop.c", 1).await?;
    cluster.finish_expecting(&["disk_slow"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_that_is_down_is_started() -> anyhow::Result<()> {
    let mut cluster = start_with_roles(ClusterBuilder::new("advice-standby").members(1), ON_CALL).await?;
    let address = cluster.new_member(2)?.address().to_owned();
    cluster.certify(2).await?;
    cluster.member_mut(2).start()?;
    cluster.member(2).wait_state(MemberState::Serving, SOON).await?;
    run(&cluster, &["member", "add", "2", &address]).await?;
    run(&cluster, &["member", "tags", "1", "region=home"]).await?;
    run(&cluster, &["member", "tags", "2", "region=far"]).await?;
    cluster.wait_converged(SOON).await?;
    cluster.member_mut(2).kill();
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    until_alert(&cluster, "standby_behind", true).await?;

    cluster.member_mut(2).start()?;
    until_alert(&cluster, "standby_behind", false).await?;
    let admin = cluster.client()?.admin();
    wait_for("a standby that has all writes", SOON, async || match admin.describe_members().await {
        Ok(members) if members[1].behind_seconds == Some(0) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await?;
    cluster.finish_expecting(&["standby_behind"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_alerts_end_once_the_clocks_are_set_right() -> anyhow::Result<()> {
    let cluster = start_with_roles(ClusterBuilder::new("advice-clocks").clocks(), ON_CALL).await?;
    cluster.client()?.database("shop").collection("c").insert_one(doc! {}).await?;
    let follower = cluster.leader().await? % 3 + 1;
    cluster.set_clock(follower, 30 * DAY)?;
    until_alert(&cluster, "clock_disagrees", true).await?;
    cluster.set_clock(follower, 0)?;
    until_alert(&cluster, "clock_disagrees", false).await?;

    cluster.ids().into_iter().try_for_each(|id| cluster.set_clock(id, 30 * DAY))?;
    until_alert(&cluster, "time_unconfirmed", true).await?;
    let refused = cluster.coffer(&["member", "confirm-time", "--yes"]).await?.ended_with(1)?;
    ensure!(refused.stderr.contains("differ from the clock of your machine"), "{refused:?}");
    cluster.ids().into_iter().try_for_each(|id| cluster.set_clock(id, 0))?;
    until_alert(&cluster, "time_unconfirmed", false).await?;
    cluster.finish_expecting(&["clock_disagrees", "time_unconfirmed"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_of_a_single_member_is_confirmed_only_if_the_operators_clock_agrees() -> anyhow::Result<()> {
    let confirm = ["member", "confirm-time", "--yes"];
    let mut cluster = ClusterBuilder::new("confirm-time").members(1).clocks().start().await?;
    // Without a stored time, the member believes a clock that is a year behind from its start on.
    cluster.member_mut(1).kill();
    drop(std::fs::remove_file(cluster.member(1).data_dir().join("clock.json")));
    cluster.set_clock(1, -365 * DAY)?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    let refused = cluster.coffer(&confirm).await?.ended_with(1)?;
    ensure!(refused.stderr.contains("differ from the clock of your machine"), "{refused:?}");

    cluster.set_clock(1, 0)?;
    until_alert(&cluster, "time_unconfirmed", true).await?;
    ensure!(cluster.coffer(&confirm).await?.succeeded()?.stdout.contains("confirmed the time"));
    until_alert(&cluster, "time_unconfirmed", false).await?;
    cluster.finish()
}
