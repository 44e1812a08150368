//! Follows rows of advice in the manual: each test causes a symptom, does what the page says, and sees the recovery.
//! The operator has only the roles that the page names. The tests of whole pages, such as `recovering_page`, and the tests of
//! `coffer-node` follow the other rows.

mod damage;
mod differences;
mod directories;
mod on_call;
mod on_call_alerts;
mod recovering;
mod restoring;

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use coffer_cluster_tests::damage::database_tables;
use coffer_cluster_tests::{Cluster, ClusterBuilder, Member, wait_for};

const SOON: Duration = Duration::from_secs(60);

/// The exit statuses of `cofferd`, from `docs/exit-status.md`.
const USAGE: i32 = 2;
const BACKUP_FAILED: i32 = 65;
const STORAGE_FAILED: i32 = 74;
const FOREIGN: i32 = 76;
const REVOKED: i32 = 77;
const ROLLED_BACK: i32 = 78;

/// The roles that `docs/on-call.md` asks for.
const ON_CALL: &[&str] = &["dbAdminAnyDatabase"];

/// The id of the admin database.
const ADMIN: u64 = 0;

/// Runs `coffer`, which must succeed, and returns its output.
async fn run(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    Ok(cluster.coffer(arguments).await?.succeeded()?.stdout)
}

/// Starts a replica set with TLS and logins whose operator is not `root`, so that a test shows which roles its advice needs.
/// The operator gets `roles`, and may read and write the test's documents.
pub async fn start_with_roles(builder: ClusterBuilder, roles: &[&str]) -> anyhow::Result<Cluster> {
    let mut cluster = builder.prepare_secured().await?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    for role in ["readWriteAnyDatabase"].iter().chain(roles) {
        run(&cluster, &["user", "grant", "CN=operator", role]).await?;
    }
    cluster.wait_converged(SOON).await?;
    Ok(cluster)
}

/// Takes `role` from the operator, who has needed that role only to prepare the test.
async fn revoke(cluster: &Cluster, role: &str) -> anyhow::Result<()> {
    run(cluster, &["user", "revoke", "CN=operator", role]).await.map(drop)
}

/// Waits until `coffer alerts` prints `kind`, the kind or a part of the text of an alert, or no longer does.
pub async fn until_alert(cluster: &Cluster, kind: &str, is_open: bool) -> anyhow::Result<()> {
    wait_for(kind, SOON, async || {
        let alerts = cluster.coffer(&["alerts"]).await.map_err(|error| error.to_string())?.stdout;
        if alerts.contains(kind) == is_open { Ok(()) } else { Err(alerts) }
    })
    .await
}

/// Replaces the stopped member `old` by the steps in `docs/help/CK0051.md`, and waits until the member `new` serves as a voter.
async fn replace(cluster: &mut Cluster, old: u64, new: u64) -> anyhow::Result<()> {
    cluster.forget(old);
    cluster.wait_serving(SOON).await?;
    let address = cluster.new_member(new)?.address().to_owned();
    cluster.certify(new).await?;
    cluster.member_mut(new).start()?;
    wait_for("the new member", SOON, async || {
        cluster.member(new).status().await.map_err(|error| error.to_string())
    })
    .await?;
    run(cluster, &["member", "replace", &old.to_string(), &new.to_string(), &address, "--yes"]).await?;
    cluster.wait_converged(SOON).await?;
    let members = cluster.member(new).status().await?.members;
    let voters = members.iter().filter(|member| member.voter).map(|member| member.id);
    ensure!(voters.eq(cluster.ids()), "{members:?}");
    Ok(())
}

/// Checks that the collection `namespace` has this many `documents`.
async fn check_count(cluster: &Cluster, namespace: &str, documents: u64) -> anyhow::Result<()> {
    let found = run(cluster, &["count", namespace]).await?;
    ensure!(found.trim() == documents.to_string(), "{namespace} has {found} documents, not {documents}");
    Ok(())
}

/// Ships the log to the store of backups, and returns the last log index that the store has.
async fn ship_log(cluster: &Cluster) -> anyhow::Result<u64> {
    Ok(cluster.client()?.backups().ship_log().await?.shipped_index)
}

/// Deletes the tables of the admin database of a member that has stopped in good order.
fn delete_admin_tables(member: &Member) -> anyhow::Result<()> {
    let tables = database_tables(member, ADMIN)?;
    ensure!(!tables.is_empty(), "the stop has flushed no table of the admin database");
    Ok(tables.iter().try_for_each(fs::remove_file)?)
}

/// Waits until the status of `member` names a problem with this `text`.
async fn until_status_says(member: &Member, text: &str) -> anyhow::Result<()> {
    wait_for(text, SOON, async || {
        let reason = member.status().await.map_err(|error| format!("{error:#}"))?.state_reason;
        if reason.contains(text) { Ok(()) } else { Err(reason) }
    })
    .await
}

/// Waits until `coffer hash` finds the same data of `database` on all members.
async fn until_hashes_agree(cluster: &Cluster, database: &str) -> anyhow::Result<()> {
    wait_for("the same data on all members", SOON, async || {
        let hash = cluster.cli().json(&["hash", database]).await.map_err(|error| format!("{error:#}"))?;
        if hash["verdict"] == "agree" { Ok(()) } else { Err(hash.to_string()) }
    })
    .await
}
