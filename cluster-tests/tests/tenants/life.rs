//! A tenant's whole life, from its first write to the receipt for its erasure, beside a neighbour that writes all the time.

use bson::doc;
use coffer_client::tenants::{MANAGED_KEY, TenantState, is_erased};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, invariants};

use super::checker::{id_of, is_in_files, read_backups};
use super::{
    MARKER, OF_THE_SET, REVOKED, SOON, SUSPENDED, all_are, builder, count, insert, marked, moment, new_key,
    run, set_rule, until_cleaned, until_details,
};
use crate::key_services::{back_up, backed_up};

/// Whether the keys that work now find a document of acme in the backups. They must always find the neighbour's.
async fn backups_show_acme(cluster: &Cluster, store: &str, database: u64) -> anyhow::Result<bool> {
    moment(cluster).await?;
    let backups = read_backups(cluster, store).await?;
    assert!(backups.show(OF_THE_SET)?);
    let in_log = backups.show(MARKER)?;
    assert_eq!(in_log, backups.open_tables(database)? > 0, "the log and the images need the same key");
    Ok(in_log)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_signs_up_brings_a_key_is_restored_exported_and_erased() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-whole-life").start().await?;
    let client = cluster.client()?;
    let folder = cluster.folder().to_owned();
    set_rule(&cluster).await?;
    let options = LoadOptions { database: "globex_shop".into(), writers: 2, ..LoadOptions::default() };
    let load = Load::start(&client, &options, &mut coffer_testkit::seeded());

    insert(&cluster, "acme_shop", marked(0..500)).await?;
    assert_eq!(all_are(&cluster, "acme", TenantState::Open).await?.key, MANAGED_KEY);
    // A compaction writes tables, so that the backup has some.
    client.database("acme_shop").run_command(&doc! { "compact": "c" }).await?;
    let store = back_up(&cluster).await?;
    let shop = id_of(&cluster, "acme_shop").await?;
    let first = backed_up(&cluster, 0).await?;
    insert(&cluster, "acme_shop", marked(500..600)).await?;
    insert(&cluster, "globex_shop", vec![doc! { "text": OF_THE_SET }]).await?;
    let early = moment(&cluster).await?;
    assert!(backups_show_acme(&cluster, &store, shop).await?);

    let key = new_key(&cluster)?;
    run(&cluster, &["tenant", "set-key", "acme", "--key", &key.to_string()]).await?;
    until_cleaned(&cluster, "acme").await?;
    insert(&cluster, "acme_shop", marked(600..700)).await?;
    insert(&cluster, "globex_shop", vec![doc! {}]).await?;
    run(&cluster, &["backup", "now", "--full"]).await?;
    backed_up(&cluster, first).await?;
    load.progress(20, SOON).await?;
    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Err(REVOKED));
    assert!(!backups_show_acme(&cluster, &store, shop).await?);
    for member in cluster.ids() {
        assert!(!is_in_files(&cluster, member, MARKER).await?);
    }
    cluster.kms().admin().enable(&key)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    assert!(backups_show_acme(&cluster, &store, shop).await?);

    run(&cluster, &["tenant", "restore", "acme", "--at", &early, "--yes"]).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(600));
    let file = |name: &str| folder.join(name).display().to_string();
    let exported = run(&cluster, &["tenant", "export", "acme", &file("acme.archive")]).await?;
    assert!(exported.contains("wrote 600 documents"), "{exported}");
    std::fs::remove_file(file("acme.archive"))?;
    load.progress(20, SOON).await?;

    std::fs::write(file("key.pem"), run(&cluster, &["tenant", "receipt-key"]).await?)?;
    let verify = async |status| {
        std::fs::write(file("receipt.json"), run(&cluster, &["tenant", "receipt", "acme"]).await?)?;
        let verify = ["tenant", "verify-receipt", &file("receipt.json"), "--public-key", &file("key.pem")];
        let offline = cluster.cli().endpoints(vec!["127.0.0.1:1".to_owned()]);
        anyhow::Ok(offline.run(&verify).await?.ended_with(status)?.stdout)
    };
    run(&cluster, &["tenant", "erase", "acme", "--yes"]).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Err(SUSPENDED));
    assert!(verify(1).await?.contains("can be cancelled until"));
    run(&cluster, &["tenant", "cancel-erasure", "acme"]).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(600));
    run(&cluster, &["tenant", "erase", "acme", "--after", "0s", "--yes"]).await?;
    until_details(&cluster, "acme", is_erased).await?;
    assert!(!verify(0).await?.contains("PENDING"));
    assert!(
        !backups_show_acme(&cluster, &store, shop).await?,
        "its customer key works, and decrypts nothing"
    );
    assert!(insert(&cluster, "acme_shop", marked(0..1)).await.is_err(), "a late write");

    run(&cluster, &["tenant", "restore", "globex", "--at", &early, "--beside=_early"]).await?;
    assert_eq!(
        [count(&cluster, "globex_shop_early").await?, count(&cluster, "globex_shop").await?],
        [Ok(1), Ok(2)]
    );
    run(&cluster, &["backup", "verify"]).await?;
    load.progress(20, SOON).await?;
    let ledger = load.stop().await?;
    assert_eq!(ledger.counts[1..], [0, 0], "no write of the neighbour has failed");
    invariants::settled(&mut cluster, &ledger, "globex_shop", &options.collection, SOON).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}
