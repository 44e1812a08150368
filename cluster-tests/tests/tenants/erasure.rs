//! `coffer tenant erase` and its receipt, when something gets in the way. `life` has the erasure that nothing disturbs, and
//! `coffer-node`'s tests kill the leader at each step.

use bson::doc;
use coffer_client::tenants::is_erased;
use coffer_cluster_tests::cli::{Cli, CliOutput};
use coffer_cluster_tests::{Cluster, wait_for};

use super::{
    SOON, builder, count, create_for, insert, marked, moment, receipt, run, set_rule, until, until_details,
};
use crate::key_services::{back_up, backed_up};

async fn erase(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    run(cluster, &["tenant", "erase", name, "--after", "0s", "--yes"]).await.map(drop)
}

/// Waits until a receipt names `text` among what is pending. No receipt may be complete meanwhile.
pub(crate) async fn until_pending(cluster: &Cluster, name: &str, text: &str) -> anyhow::Result<()> {
    wait_for("the receipt", SOON, async || {
        let statement = receipt(cluster, name).await.map_err(|error| error.to_string())?;
        assert_eq!(statement["complete"], false);
        if statement["pending"].to_string().contains(text) { Ok(()) } else { Err(statement.to_string()) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_names_a_member_that_is_down_and_a_store_that_is_away() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-erasure-pending").start().await?;
    set_rule(&cluster).await?;
    for database in ["acme_shop", "globex_shop"] {
        insert(&cluster, database, marked(0..10)).await?;
    }
    let store = back_up(&cluster).await?;

    let down = cluster.leader().await? % 3 + 1;
    cluster.member_mut(down).kill();
    erase(&cluster, "acme").await?;
    until_details(&cluster, "acme", |details| {
        details.cleanup.as_ref().is_some_and(|cleanup| cleanup.backups_ms != 0)
    })
    .await?;
    until_pending(&cluster, "acme", &format!("member {down}")).await?;
    cluster.start_all()?;
    until_details(&cluster, "acme", is_erased).await?;

    let away = format!("{store}-away");
    std::fs::rename(&store, &away)?;
    erase(&cluster, "globex").await?;
    until_pending(&cluster, "globex", "backups could not all be changed").await?;
    std::fs::rename(&away, &store)?;
    until_details(&cluster, "globex", is_erased).await?;
    assert_eq!(receipt(&cluster, "globex").await?["complete"], true);
    cluster.finish_expecting(&["CK0080"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_restore_brings_back_an_erased_tenant_or_frees_its_names() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-erasure-restores").members(1).start().await?;
    insert(&cluster, "shop", marked(0..10)).await?;
    insert(&cluster, "other", vec![doc! {}]).await?;
    let store = back_up(&cluster).await?;
    let first = backed_up(&cluster, 0).await?.to_string();
    let before_conversion = moment(&cluster).await?;
    create_for(&cluster, "acme", "shop").await?;
    until(&cluster, "acme", |tenant| tenant.converted_ms > 0).await?;
    erase(&cluster, "acme").await?;
    until_details(&cluster, "acme", is_erased).await?;

    for attempt in [
        &["restore", "shop", "--as", "leak", "--at", &before_conversion][..],
        &["tenant", "restore", "acme", "--at", &before_conversion, "--yes"],
        &["tenant", "cancel-erasure", "acme"],
    ] {
        assert_ne!(cluster.coffer(attempt).await?.status, 0, "{attempt:?}");
    }
    // The restored replica set learns from the shipped log what was verified.
    moment(&cluster).await?;
    cluster.restore(&["--from", &store, "--backup", &first]).await?;
    assert_eq!(count(&cluster, "other").await?, Ok(1));
    assert!(insert(&cluster, "shop", vec![doc! {}]).await.is_err(), "a late write");
    assert!(cluster.client()?.list_databases().await?.iter().all(|database| database.name != "shop"));

    until_details(&cluster, "acme", is_erased).await?;
    run(&cluster, &["tenant", "release", "acme", "--yes"]).await?;
    insert(&cluster, "shop", vec![doc! {}]).await?;
    assert_eq!(count(&cluster, "shop").await?, Ok(1));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_attests_a_removed_member_and_the_receipt_says_so() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-erasure-attested").start().await?;
    set_rule(&cluster).await?;
    insert(&cluster, "acme_shop", marked(0..10)).await?;
    let removed = cluster.leader().await? % 3 + 1;
    cluster.member_mut(removed).kill();
    run(&cluster, &["member", "remove", &removed.to_string(), "--yes"]).await?;
    cluster.forget(removed);
    erase(&cluster, "acme").await?;
    until_pending(&cluster, "acme", "wipe its disk").await?;

    let listed = cluster.cli().json(&["tenant", "places", "acme"]).await?;
    let places = listed["places"].as_array().unwrap();
    let id = |is_removed: bool| {
        let place = places.iter().find(|place| (place["member_id"] == removed) == is_removed).unwrap();
        place["id"].as_str().unwrap()
    };
    let attest = async |places: &[&str]| {
        let options = ["--by", "Head of Operations", "--statement", "disk shredded, ticket 4711", "--yes"];
        cluster.coffer(&[&["tenant", "attest"], places, &options].concat()).await
    };
    for (wrong, advice) in [(id(false), "still uses"), ("member/9", "no place")] {
        let refused = attest(&[id(true), wrong]).await?;
        assert!(refused.status != 0 && refused.stderr.contains(advice), "{refused:?}");
    }
    until_details(&cluster, "acme", |details| details.cleanup.is_some()).await?;
    let shown = run(&cluster, &["tenant", "show", "acme"]).await?;
    assert!(shown.contains(&format!("{} is pending", id(true))), "{shown}");
    attest(&[id(true)]).await?.succeeded()?;
    until_details(&cluster, "acme", is_erased).await?;

    let verified = verify_receipt(&cluster, &cluster.cli()).await?.succeeded()?.stdout;
    assert!(verified.contains("by Head of Operations, and not verified"), "{verified}");
    cluster.finish()
}

/// Saves the receipt of the tenant acme and its public key, and has the command line `verifier` check them.
pub(crate) async fn verify_receipt(cluster: &Cluster, verifier: &Cli) -> anyhow::Result<CliOutput> {
    let [file, key] =
        ["receipt.json", "coffer.pem"].map(|name| cluster.folder().join(name).display().to_string());
    std::fs::write(&file, run(cluster, &["tenant", "receipt", "acme"]).await?)?;
    std::fs::write(&key, run(cluster, &["tenant", "receipt-key"]).await?)?;
    verifier.run(&["tenant", "verify-receipt", &file, "--public-key", &key]).await
}
