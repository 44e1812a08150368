//! Transactions over several databases, from the Rust driver into a store and back.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use bson::doc;
use coffer_client::{Client, CountOptions, FindOptions, Isolation, UpdateOptions};
use coffer_cluster_tests::invariants::no_marker;
use coffer_testkit::seeds;
use futures::future::try_join_all;
use rand::RngExt;

use super::{back_up, builder, finish, run};

const BANKS: [&str; 2] = ["north", "south"];
const MARKER: &str = "canary-of-a-transfer";
const CLIENTS: i64 = 4;
const TRANSFERS: i64 = 25;

/// Moves 1 from the first bank to the second, each of which has one account. So all transfers conflict.
async fn transfer(client: &Client) -> coffer_client::Result<()> {
    let work = |transaction: coffer_client::Transaction| async move {
        for (bank, amount) in BANKS.into_iter().zip([-1_i64, 1]) {
            let bank = transaction.database(bank);
            let change = doc! { "$inc": { "balance": amount } };
            bank.collection("accounts").update_one(&doc! {}, &change, UpdateOptions::default()).await?;
            bank.collection("ledger").insert_one(doc! { "text": MARKER }).await?;
        }
        Ok(())
    };
    client.with_transaction(Isolation::Snapshot, work).await
}

/// The balance of a bank, which its ledger must explain.
async fn balance(client: &Client, bank: &str) -> anyhow::Result<i64> {
    let account =
        client.database(bank).collection("accounts").find_one(&doc! {}, FindOptions::default()).await?;
    let balance = account.context("no account")?.get_i64("balance")?;
    let ledger = client.database(bank).collection("ledger").count(&doc! {}, CountOptions::default()).await?;
    assert_eq!(ledger.count, balance.unsigned_abs());
    Ok(balance)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_moment_shows_half_a_transfer_and_shredding_one_bank_leaves_the_other() -> anyhow::Result<()> {
    let mut cluster = builder("backup-transactions").members(1).start().await?;
    let client = cluster.client()?;
    for bank in BANKS {
        client.database(bank).collection("accounts").insert_one(doc! { "balance": 0_i64 }).await?;
    }
    let store = back_up(&cluster).await?;
    let first = client.backups().ship_log().await?.shipped_index;
    let transfers = async |_| {
        for _ in 0..TRANSFERS {
            transfer(&client).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(try_join_all((0..CLIENTS).map(transfers)), run(&cluster, &["backup", "now"]))?;
    assert_eq!(balance(&client, BANKS[1]).await?, CLIENTS * TRANSFERS);
    let last = client.backups().ship_log().await?.shipped_index;
    run(&cluster, &["backup", "verify"]).await?;
    no_marker(Path::new(&store), &[MARKER.to_owned()])?;

    // A copy that is not shredded. The member goes on shipping its log, which would tear it.
    let whole = format!("{store}.whole");
    cluster.member_mut(1).copy_while_frozen(store.as_ref(), whole.as_ref())?;
    run(&cluster, &["db", "drop", BANKS[0], "--yes"]).await?;
    run(&cluster, &["backup", "shred", BANKS[0], "--yes"]).await?;
    run(&cluster, &["restore", BANKS[1], "--as", "copy", "--at", &last.to_string()]).await?;
    assert_eq!(balance(&client, "copy").await?, CLIENTS * TRANSFERS);
    cluster.restore(&["--from", &store, "--at", &last.to_string()]).await?;
    let names: Vec<_> = cluster.client()?.list_databases().await?.into_iter().map(|one| one.name).collect();
    assert_eq!(names, [BANKS[1]]);
    assert_eq!(balance(&cluster.client()?, BANKS[1]).await?, CLIENTS * TRANSFERS);

    let mut rng = seeds::seeded();
    let mut totals = BTreeSet::new();
    let moments = super::restored_moments();
    for _ in 0..moments {
        let index = rng.random_range(first..=last);
        cluster.restore(&["--from", &whole, "--at", &index.to_string()]).await?;
        let client = cluster.client()?;
        let from = balance(&client, BANKS[0]).await?;
        let to = balance(&client, BANKS[1]).await?;
        assert_eq!(from + to, 0, "at {index}");
        totals.insert(to);
    }
    assert!(totals.len() > moments / 3, "{totals:?}");
    finish(cluster, &[])
}
