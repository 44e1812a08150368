//! Rejected requests get one final answer: however long the error message is, and whichever members are down.

use std::time::Duration;

use anyhow::{Context, ensure};
use bson::{Document, doc};
use coffer_client::{Collection, Error, FindOptions, UpdateOptions, WriteError};
use coffer_cluster_tests::ClusterBuilder;

const SOON: Duration = Duration::from_secs(30);

/// The start of a possibly long text.
fn start(text: &str) -> String {
    text.chars().take(300).collect()
}

/// Checks that a call was refused with a message that contains `part`; returns what is wrong. A call that is sent again and
/// again ends at its deadline, without a code.
fn wrong<T>(result: Result<T, Error>, part: &str) -> Option<String> {
    match result {
        Ok(_) => Some("it was done".to_owned()),
        Err(error) if error.code().is_some() && error.to_string().contains(part) => None,
        Err(error) => Some(start(&error.to_string())),
    }
}

/// Errors that quote the rejected value: a megabyte of it, or the maximum length of a path.
async fn long_refusals(things: &Collection) -> anyhow::Result<()> {
    let megabyte = "x".repeat(1 << 20);
    let field = "y".repeat(15_000);
    let id = "z".repeat(1_000_000);
    things.insert_one(doc! { "_id": &id, &field: &megabyte }).await.context("a huge document")?;
    let all = doc! {};
    let inner = format!("{field}.a");
    for (update, part) in [
        (doc! { format!("${megabyte}"): { "a": 1 } }, "Unknown modifier: $xxx"),
        (doc! { "$inc": { &field: 1 } }, "Cannot apply $inc to a value of non-numeric type"),
        (doc! { "$push": { &field: 1 } }, "must be an array"),
        (doc! { "$set": { &inner: 1 } }, "Cannot create field"),
        (doc! { "$rename": { &field: &inner } }, "yyy"),
    ] {
        let what = start(&update.to_string());
        let result = things.update_one(&all, &update, UpdateOptions::default()).await;
        if let Some(wrong) = wrong(result, part) {
            anyhow::bail!("{what}: {wrong}");
        }
    }
    for (filter, part) in [
        (doc! { "a": { format!("${megabyte}"): 1 } }, "unknown operator: $xxx"),
        (doc! { format!("${megabyte}"): 1 }, "xxx"),
    ] {
        if let Some(wrong) = wrong(things.find_one(&filter, FindOptions::default()).await, part) {
            anyhow::bail!("{}: {wrong}", start(&filter.to_string()));
        }
    }
    let again = things.insert_one(doc! { "_id": &id }).await;
    ensure!(matches!(&again, Err(error) if error.code() == Some(WriteError::DUPLICATE_KEY)));
    ensure!(wrong(again, "E11000").is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_refusals_and_missing_members_are_said_in_one_answer() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("refusals").start().await?;
    let client = cluster.client()?;
    let shop = client.database("shop");
    let things = shop.collection("things");
    long_refusals(&things).await?;

    let insert = async |id: i32, concern: Document| -> anyhow::Result<Option<i32>> {
        let command = doc! { "insert": "things", "documents": [{ "_id": id }], "writeConcern": &concern };
        let reply = shop.run_command(&command).await.with_context(|| concern.to_string())?;
        // The write takes effect regardless of the write concern.
        ensure!(things.find_one(&doc! { "_id": id }, FindOptions::default()).await?.is_some(), "{reply}");
        Ok(reply.get_document("writeConcernError").ok().and_then(|error| error.get_i32("code").ok()))
    };
    let leader = cluster.wait_serving(SOON).await?;
    ensure!(insert(1, doc! { "w": 3 }).await?.is_none(), "all three members are there");
    let dead = cluster.ids().into_iter().find(|id| *id != leader).context("a follower")?;
    cluster.member_mut(dead).kill();
    // WriteConcernTimeout, and UnsatisfiableWriteConcern.
    ensure!(insert(2, doc! { "w": 3, "wtimeout": 500 }).await? == Some(64));
    ensure!(insert(3, doc! { "w": 50 }).await? == Some(100));
    ensure!(insert(4, doc! { "w": 2 }).await?.is_none(), "two members are there");
    cluster.start_all()?;
    cluster.wait_converged(SOON).await?;
    ensure!(insert(5, doc! { "w": 3 }).await?.is_none(), "all three members are there again");
    cluster.finish()
}
