//! A replica set with as many tenants as it can have does all its long work beside calls, and within its memory.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bson::doc;
use coffer_client::Client;
use coffer_client::backups::BackupStatus;
use coffer_cluster_tests::meters::OPEN_DATABASES;
use coffer_cluster_tests::tenant_set::{TenantSet, collection, size, tenant, tenant_names};
use coffer_cluster_tests::{ClusterBuilder, wait_for};

use super::pages::load_pages;

/// How long each of the long operations may take.
const LONG: Duration = Duration::from_mins(20);

const NEW: u64 = 9;

async fn wait_for_backups(client: &Client, is_done: impl Fn(&BackupStatus) -> bool) -> Result<BackupStatus> {
    wait_for("the backups", LONG, async || match client.backups().show().await {
        Ok(status) if is_done(&status) => Ok(status),
        other => Err(format!("{other:?}")),
    })
    .await
}

/// Members flush and close a database minutes after its last write. The first tenth of the tenants pays for none of that work, so the last
/// tenth is comparable only if the work for all earlier tenants is done.
async fn finish_deferred_work(set: &TenantSet) -> Result<()> {
    const FEW: f64 = 100.0;
    wait_for("idle databases to be closed", LONG, async || match set.meters.sum(OPEN_DATABASES).await {
        Ok(open) if open <= FEW => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await?;
    set.checkpoint().await
}

struct Figures {
    /// The CPU time for creating the last tenth of the tenants, divided by that for the first.
    creation_ratio: f64,
    slowest_page: Duration,
    peak_mib: usize,
}

async fn exercise(mut set: TenantSet, tenants: usize, calls_per_second: usize) -> Result<Figures> {
    let key = set.new_key()?;
    let began = Instant::now();
    let mut seconds = Vec::new();
    for tenth in 0..10 {
        if tenth == 9 {
            finish_deferred_work(&set).await?;
        }
        let before = set.meters.usage(&mut set.cluster).await?;
        set.add_tenants(tenants * tenth / 10..tenants * (tenth + 1) / 10, &key).await?;
        // Otherwise a later tenth would pay for the followers' work on this one.
        set.wait_until_applied().await?;
        seconds.push((set.meters.usage(&mut set.cluster).await? - before).cpu_seconds);
    }
    eprintln!(
        "creating {tenants} tenants: {:.0?}; CPU seconds for each tenth: {seconds:.1?}",
        began.elapsed()
    );
    // Its shredding purges the log, so that the new member needs a copy.
    set.client.database("plain").drop().await?;

    let client = set.client.clone();
    let mut load = set.load(tenants, calls_per_second);
    let names = tenant_names(tenants);
    let expiry = async {
        let waiting = set.wait_for_expiries(tenants, Duration::from_mins(5));
        tokio::try_join!(set.add_due_documents(&names), waiting)
    };
    load.beside("a document expires in each tenant", expiry).await?;

    let store = set.cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    set.cluster.coffer(&["backup", "set", "--to", &store]).await?.succeeded()?;
    load.beside("a backup", wait_for_backups(&client, |status| status.newest.is_some())).await?;
    let test = async {
        // The first backup may be tested without being asked.
        drop(client.backups().start_test().await);
        wait_for_backups(&client, |status| status.tested_job > 0).await
    };
    assert_eq!(load.beside("its test", test).await?.test_failure, "");
    let slowest_page = load.beside("the console", load_pages(&set.cluster)).await?;

    let restored = async {
        set.cluster
            .coffer(&["restore", &tenant(1), "--as", &format!("{}_back", tenant(1))])
            .await?
            .succeeded()
    };
    load.beside("a restore of one tenant", restored).await?;

    let joining = async {
        set.cluster.join(NEW).await?;
        wait_for("a promotion", LONG, async || {
            client.admin().promote_member(NEW).await.map_err(|error| error.to_string())
        })
        .await
    };
    load.beside("a new member", joining).await?;
    ensure!(set.cluster.member(NEW).output().contains("snapshot received"), "it has only replayed the log");
    let peak_mib = set.peak_memory()?;

    let last = tenant(tenants - 1);
    client.database(&last).collection(collection(0)).insert_one(doc! { "_id": "last" }).await?;
    client.backups().ship_log().await?;
    set.cluster.member_mut(NEW).kill();
    set.cluster.forget(NEW);
    // Deleting their 200,000 files can take longer than the restore, so that is left for the end.
    set.cluster.kill_all()?;
    for member in set.cluster.members() {
        std::fs::rename(member.data_dir(), member.data_dir().with_extension("lost"))?;
    }
    set.cluster.lose_all()?;
    let began = Instant::now();
    let arguments = ["restore", "--from", &store];
    let restores = set.cluster.members().iter().map(|member| member.cofferd_with_peak(&arguments));
    let restore_mib =
        futures::future::try_join_all(restores).await?.into_iter().max().unwrap_or(0) as usize >> 20;
    set.cluster.start_all()?;
    set.cluster.wait_serving(LONG).await?;
    let documents = set.cluster.client()?.database(&last).collection(collection(0));
    documents.find_one(&doc! { "_id": "last" }, Default::default()).await?.context("the last write")?;
    eprintln!(
        "a restore of all members, until they serve: {:.0?}, with at most {restore_mib} MiB",
        began.elapsed()
    );
    set.cluster.finish()?;
    Ok(Figures { creation_ratio: seconds[9] / seconds[0], slowest_page, peak_mib: peak_mib.max(restore_mib) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_with_more_tenants_than_keys_do_all_their_long_work() -> Result<()> {
    let builder = ClusterBuilder::new("full-set-small").settings(|settings| {
        settings
            .raw("encryption.tenant_keys", 4)
            .text("storage.expiry_interval", "1s")
            .text("backup.ship_interval", "1s");
    });
    exercise(TenantSet::start(builder).await?, 20, 20).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make scale STEP=full_set`"]
async fn a_full_set_stays_quick_and_within_its_memory() -> Result<()> {
    let memory = size("MEMORY_MIB", 8192)?;
    // The console and the restored tenant need databases too.
    let tenants = size("TENANTS", 9990)?;
    let figures =
        exercise(TenantSet::with_memory("full-set", memory).await?, tenants, size("RATE", 200)?).await?;
    assert!(figures.peak_mib <= memory, "a member has taken {} MiB", figures.peak_mib);
    assert!(
        figures.creation_ratio <= 1.25,
        "the last tenants cost {:.2} times the first",
        figures.creation_ratio
    );
    assert!(figures.slowest_page <= Duration::from_secs(1), "a page has taken {:?}", figures.slowest_page);
    Ok(())
}
