//! The advice on damaged databases in `docs/help/CK0104.md` and `docs/help/CK0097.md`.

use anyhow::{Context, ensure};
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::damage::{DamagedFile, EXPECTED_ERRORS, database_tables};
use coffer_cluster_tests::{Cluster, ClusterBuilder, Member, wait_for};
use coffer_keyring::MemberId;
use coffer_keyring::kms::local::LocalFault;

use super::{
    ADMIN, SOON, STORAGE_FAILED, check_count, delete_admin_tables, revoke, run, ship_log, start_with_roles,
    until_alert, until_hashes_agree, until_status_says,
};
use crate::key_services::back_up;
use crate::shell::{Shell, blocks};
use crate::tenants::{all_are, create};

const TENANT_PAGE: &str = include_str!("../../../docs/help/CK0097.md");

/// Members that find a flipped bit at once, without a read.
fn scrubbing(name: &str) -> ClusterBuilder {
    ClusterBuilder::new(name)
        .quick_elections()
        .settings(|settings| _ = settings.text("storage.scrub_interval", "200ms"))
}

/// Ends a test whose members have logged the errors that damage causes.
fn finish(cluster: Cluster) -> anyhow::Result<()> {
    cluster.finish_expecting(&[EXPECTED_ERRORS, &["CK0104", "damage", ".sst"]].concat())
}

async fn database_id(cluster: &Cluster, name: &str) -> anyhow::Result<u64> {
    let databases = cluster.client()?.list_databases().await?;
    Ok(databases.iter().find(|database| database.name == name).context("the database")?.id)
}

/// Flips a bit in the first block of the largest table that `member` has of `database`.
fn flip(member: &Member, database: u64) -> anyhow::Result<DamagedFile> {
    let tables = database_tables(member, database)?;
    let largest = tables.iter().max_by_key(|path| path.metadata().map_or(0, |metadata| metadata.len()));
    DamagedFile::flip(member.id(), largest.context("a table")?, 30)?.context("the table was compacted")
}

/// Waits until the `damaged` files are replaced, and no member has the alert `database_damaged`.
async fn until_repaired(cluster: &Cluster, damaged: &[DamagedFile]) -> anyhow::Result<()> {
    wait_for("the repairs", SOON, async || {
        if let Some(file) = damaged.iter().find(|file| file.exists()) {
            return Err(format!("{file:?} is still there"));
        }
        for member in cluster.members() {
            if member.open_alerts().await?.contains("database_damaged") {
                return Err(format!("member {} still has the alert", member.id()));
            }
        }
        Ok(())
    })
    .await
    .with_context(|| cluster.log_tails())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn starting_the_member_with_the_only_healthy_copies_repairs_the_others() -> anyhow::Result<()> {
    let mut cluster = start_with_roles(scrubbing("advice-healthy-copy"), &["projectOwner"]).await?;
    create(&cluster, "acme").await?;
    revoke(&cluster, "projectOwner").await?;
    let mut databases = Vec::new();
    for name in ["shop", "acme_shop"] {
        run(&cluster, &["insert", &format!("{name}.c"), "{}"]).await?;
        databases.push(database_id(&cluster, name).await?);
    }
    cluster.wait_converged(SOON).await?;
    cluster.stop_all().await?;

    let mut damaged = Vec::new();
    for id in [1, 2] {
        for database in &databases {
            damaged.push(flip(cluster.member(id), *database)?);
        }
        cluster.member_mut(id).start()?;
    }
    for id in [1, 2] {
        until_status_says(cluster.member(id), "no other member has supplied a healthy copy").await?;
    }
    let tenants = cluster.client()?.tenants();
    wait_for("the tenant to be damaged on two members", SOON, async || {
        let tenant = tenants.list("acme").await.map_err(|error| error.to_string())?.remove(0);
        let count = tenant.members.iter().filter(|member| member.state() == TenantState::Damaged).count();
        if count == 2 { Ok(()) } else { Err(format!("{:?}", tenant.members)) }
    })
    .await?;

    cluster.member_mut(3).start()?;
    until_repaired(&cluster, &damaged).await?;
    cluster.wait_converged(SOON).await?;
    check_count(&cluster, "shop.c", 1).await?;
    check_count(&cluster, "acme_shop.c", 1).await?;
    until_hashes_agree(&cluster, "shop").await?;
    finish(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_voters_repairs_its_admin_database_when_the_operator_restarts_it() -> anyhow::Result<()> {
    let mut cluster = start_with_roles(scrubbing("advice-two-voters").members(2), &[]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.wait_converged(SOON).await?;
    // The stop writes the admin database to a table.
    cluster.stop_all().await?;
    cluster.start_all()?;
    cluster.wait_converged(SOON).await?;

    let damaged = flip(cluster.member(1), ADMIN)?;
    until_status_says(cluster.member(1), "waits until a healthy majority").await?;

    let member = cluster.member_mut(1);
    member.terminate()?;
    member.exited(SOON).await?;
    member.start()?;
    until_repaired(&cluster, &[damaged]).await?;
    cluster.wait_converged(SOON).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    check_count(&cluster, "shop.c", 2).await?;
    until_hashes_agree(&cluster, "shop").await?;
    finish(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_repair_succeeds_at_a_restart_once_the_disk_has_room() -> anyhow::Result<()> {
    let mut cluster = start_with_roles(scrubbing("advice-failed-repair").members(2), &[]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.wait_converged(SOON).await?;
    cluster.stop_all().await?;
    cluster.start_all()?;
    cluster.wait_converged(SOON).await?;
    let path = database_tables(cluster.member(1), ADMIN)?.pop().context("a table")?;
    DamagedFile::flip(1, &path, 30)?;
    until_status_says(cluster.member(1), "waits until a healthy majority").await?;

    let member = cluster.member_mut(1);
    member.terminate()?;
    member.exited(SOON).await?;
    // The second flip undoes the first, so that the database opens, as a large one does whose damaged block no start reads.
    let table = DamagedFile::flip(1, &path, 30)?.context("the table was compacted")?;
    member.configure(|settings| _ = settings.text("storage.reserve", "100000GiB"))?;
    member.start()?;
    until_status_says(member, "its repair has failed").await?;
    until_status_says(member, "no room").await?;

    member.terminate()?;
    member.exited(SOON).await?;
    member.configure(|settings| _ = settings.text("storage.reserve", "64MiB"))?;
    member.start()?;
    until_repaired(&cluster, &[table]).await?;
    cluster.wait_converged(SOON).await?;
    check_count(&cluster, "shop.c", 1).await?;
    cluster.finish_expecting(&[EXPECTED_ERRORS, &["CK0104", "damage", ".sst", "CK0100"]].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_replaces_the_only_member_when_its_admin_database_is_damaged() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("advice-admin-alone").members(1).start().await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    let store = back_up(&cluster).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    ship_log(&cluster).await?;
    cluster.stop_all().await?;

    delete_admin_tables(cluster.member(1))?;
    cluster.member_mut(1).start_refused(STORAGE_FAILED, SOON).await?;
    // The page on recovering gives the same advice, because the damage stops a recovery too.
    cluster.member(1).cofferd(&["recover", "--make-new-set"]).await?.ended_with(STORAGE_FAILED)?;

    cluster.restore(&["--from", &store]).await?;
    check_count(&cluster, "shop.c", 2).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_help_page_restore_a_tenants_damaged_database() -> anyhow::Result<()> {
    let [restore] = blocks(TENANT_PAGE)?;
    let builder = scrubbing("advice-tenant-restore").members(1);
    let mut cluster = start_with_roles(builder, &["projectOwner", "dbAdminAnyDatabase"]).await?;
    create(&cluster, "acme").await?;
    run(&cluster, &["insert", "acme_shop.c", "{}"]).await?;
    back_up(&cluster).await?;
    run(&cluster, &["insert", "acme_shop.c", "{}"]).await?;
    ship_log(&cluster).await?;
    flip(cluster.member(1), database_id(&cluster, "acme_shop").await?)?;
    all_are(&cluster, "acme", TenantState::Damaged).await?;

    // The reader confirms each drop at a terminal, which a test lacks.
    let confirmed = vec![("db drop", "db drop --yes".to_owned())];
    Shell::of_operator(&cluster, confirmed)?.run(restore).await?.succeeded()?;
    check_count(&cluster, "acme_shop.c", 2).await?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    cluster.wait_converged(SOON).await?;
    let databases = run(&cluster, &["db", "list"]).await?;
    ensure!(!databases.contains("acme_copy"), "{databases}");
    finish(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_database_without_a_healthy_copy_is_restored_under_a_new_name_and_dropped() -> anyhow::Result<()> {
    let builder = scrubbing("advice-no-copy").members(1);
    let cluster = start_with_roles(builder, &["projectOwner", "dbAdminAnyDatabase"]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    back_up(&cluster).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    ship_log(&cluster).await?;
    let shop = database_id(&cluster, "shop").await?;
    // A compaction writes the database to a table.
    run(&cluster, &["run-command", "shop", r#"{"compact": "c"}"#]).await?;
    let damaged = flip(cluster.member(1), shop)?;
    until_status_says(cluster.member(1), "no other member").await?;

    run(&cluster, &["restore", "shop", "--as", "shop_restored"]).await?;
    run(&cluster, &["db", "drop", "shop", "--yes"]).await?;
    until_repaired(&cluster, &[damaged]).await?;
    check_count(&cluster, "shop_restored.c", 2).await?;
    finish(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_whose_backlog_is_full_is_written_again_once_the_member_has_the_key() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-backlog").chaos_build();
    let builder = builder.settings(|settings| _ = settings.text("storage.reserve", "64MiB"));
    let mut cluster = start_with_roles(builder, &["projectOwner"]).await?;
    let key = create(&cluster, "acme").await?;
    revoke(&cluster, "projectOwner").await?;
    let follower = cluster.leader().await? % 3 + 1;
    cluster.kms().admin().set_fault_for(MemberId(follower), key.region(), LocalFault::Denied)?;
    let member = cluster.member(follower);
    member.chaos(&format!("disk capacity {} {}", 512 << 20, member.data_dir().display())).await?;

    let orders = cluster.client()?.database("acme_shop").collection("c");
    let mut acknowledged = 0;
    wait_for("a refusal", SOON, async || match orders.insert_one(bson::doc! {}).await {
        Err(error) if error.to_string().contains("has no room for more of its writes") => Ok(()),
        other => {
            acknowledged += u64::from(other.is_ok());
            Err(format!("{other:?}"))
        }
    })
    .await?;
    until_alert(&cluster, "the backlog of acme is full", true).await?;

    cluster.kms().admin().restore(key.region())?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    wait_for("a write", SOON, async || {
        orders.insert_one(bson::doc! {}).await.map_err(|error| error.to_string())
    })
    .await?;
    check_count(&cluster, "acme_shop.c", acknowledged + 1).await?;
    cluster.wait_converged(SOON).await?;
    until_hashes_agree(&cluster, "acme_shop").await?;
    cluster.finish_expecting(&["tenant_revoked", "CK0097", "CK0096"])
}
