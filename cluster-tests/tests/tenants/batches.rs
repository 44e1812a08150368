//! A lock or a quota in the middle of a batch: the reply says exactly what was done.

use bson::{Document, doc};
use coffer_client::Isolation;
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::mongo_connection::Refusal;
use coffer_cluster_tests::{Cluster, wait_for};

use super::limits::fill_quota;
use super::{OVER_QUOTA, REVOKED, SOON, all_are, builder, command, count, create, insert, run, set_rule};

/// The position and the code of each failed operation.
fn errors(reply: &Document) -> anyhow::Result<Vec<(i32, i32)>> {
    let (list, position) = match reply.get_document("cursor") {
        Ok(cursor) => (cursor.get_array("firstBatch")?, "idx"),
        Err(_) => (reply.get_array("writeErrors").map_err(|_| anyhow::anyhow!("{reply}"))?, "index"),
    };
    let error = |item: &Document| item.get_i32(position).ok().zip(item.get_i32("code").ok());
    Ok(list.iter().filter_map(|item| error(item.as_document()?)).collect())
}

fn retryable(mut command: Document) -> Document {
    command.extend(doc! { "lsid": { "id": bson::Uuid::new() }, "txnNumber": 1_i64 });
    command
}

async fn matching(cluster: &Cluster, filter: &Document) -> anyhow::Result<i32> {
    Ok(command(cluster, "acme_shop", doc! { "count": "c", "query": filter }).await?.get_i32("n")?)
}

/// Each batch writes the document 0, and then waits at the document 1, which a transaction holds until the key is revoked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_refuses_only_the_operations_that_have_not_run() -> anyhow::Result<()> {
    let cluster = builder("tenant-batch-lock").members(1).start().await?;
    let key = create(&cluster, "acme").await?;
    let client = cluster.client()?;
    let marks = |mark: &str| doc! { "mark": mark };
    let update = |id: i32| doc! { "q": { "_id": id }, "u": { "$set": marks("update") }, "upsert": true };
    let delete = |id: i32| doc! { "q": { "_id": id }, "limit": 1 };
    // Each needs a log entry of its own.
    let large = |id: i32| doc! { "_id": id, "mark": "insert", "text": "x".repeat(1_500_000) };
    let operations = vec![
        doc! { "insert": 0, "document": { "_id": 0, "mark": "bulk" } },
        doc! { "update": 0, "filter": { "_id": 1 }, "updateMods": { "$set": marks("bulk") }, "upsert": true },
        doc! { "insert": 0, "document": { "_id": 2, "mark": "bulk" } },
    ];
    let bulk = doc! { "bulkWrite": 1, "ops": operations, "nsInfo": [{ "ns": "acme_shop.c" }] };
    let batches = [
        (doc! { "insert": "c", "documents": [large(0), large(1), large(2)] }, "n", marks("insert"), 1),
        (doc! { "update": "c", "updates": [update(0), update(1), update(2)] }, "n", marks("update"), 1),
        (doc! { "delete": "c", "deletes": [delete(0), delete(1), delete(2)] }, "n", marks("old"), 2),
        (bulk, "nInserted", marks("bulk"), 1),
    ];
    for (turn, (batch, counter, filter, expected)) in batches.iter().cycle().take(8).enumerate() {
        let ordered = turn < 4;
        command(&cluster, "acme_shop", doc! { "drop": "c" }).await?;
        command(&cluster, "acme_shop", doc! { "create": "c" }).await?;
        let deletes = batch.contains_key("delete");
        if deletes {
            insert(&cluster, "acme_shop", (0..3).map(|id| doc! { "_id": id, "mark": "old" }).collect())
                .await?;
        }
        let transaction = client.begin_transaction(Isolation::Snapshot).await?;
        let held = transaction.database("acme_shop").collection("c");
        if deletes {
            held.delete_one(&doc! { "_id": 1 }).await?;
        } else {
            held.insert_one(doc! { "_id": 1 }).await?;
        }

        let mut sent = retryable(batch.clone());
        sent.insert("ordered", ordered);
        let database = if batch.contains_key("bulkWrite") { "admin" } else { "acme_shop" };
        let revoke = async {
            wait_for("the first operation", SOON, async || match matching(&cluster, filter).await {
                Ok(found) if found == *expected => Ok(()),
                found => Err(format!("{found:?}")),
            })
            .await?;
            anyhow::Ok(cluster.kms().admin().disable(&key)?)
        };
        let (reply, ()) = tokio::try_join!(command(&cluster, database, sent), revoke)?;
        let refused = [(1, REVOKED), (2, REVOKED)];
        assert_eq!(errors(&reply)?, refused[..if ordered { 1 } else { 2 }], "{reply}");
        assert_eq!(reply.get_i32(counter)?, 1, "{reply}");

        // This could be a retry, so drivers must keep the error of an earlier try.
        all_are(&cluster, "acme", TenantState::Revoked).await?;
        let single = retryable(doc! { "update": "c", "updates": [update(0)] });
        let whole = Refusal(command(&cluster, "acme_shop", single).await?);
        assert!(whole.0.get_i32("code")? == REVOKED && whole.has_label("NoWritesPerformed"), "{}", whole.0);

        cluster.kms().admin().enable(&key)?;
        all_are(&cluster, "acme", TenantState::Open).await?;
        assert_eq!(matching(&cluster, filter).await?, *expected, "{reply}");
    }
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_a_quota_has_stopped_runs_each_operation_once_in_its_retry() -> anyhow::Result<()> {
    let cluster = builder("tenant-batch-quota").members(1).start().await?;
    set_rule(&cluster).await?;
    insert(&cluster, "acme_shop", vec![doc! { "spare": true }; 4]).await?;
    run(&cluster, &["tenant", "set", "acme", "--quota", "1MiB"]).await?;
    let filler = cluster.client()?.database("acme_shop").collection("filler");
    fill_quota(&filler).await?;

    let delete = doc! { "delete": 0, "filter": { "spare": true } };
    let operations = vec![delete.clone(), doc! { "insert": 0, "document": {} }, delete];
    let batch = retryable(doc! {
        "bulkWrite": 1, "ops": operations, "nsInfo": [{ "ns": "acme_shop.c" }], "ordered": false,
    });
    let stopped = command(&cluster, "admin", batch.clone()).await?;
    assert_eq!(errors(&stopped)?, [(1, OVER_QUOTA), (2, OVER_QUOTA)], "{stopped}");
    assert_eq!((stopped.get_i32("nDeleted")?, count(&cluster, "acme_shop").await?), (1, Ok(3)));

    run(&cluster, &["tenant", "set", "acme", "--quota", "1GiB"]).await?;
    wait_for("room", SOON, async || filler.insert_one(doc! {}).await.map_err(|error| error.to_string()))
        .await?;
    let repeated = command(&cluster, "admin", batch).await?;
    assert_eq!([repeated.get_i32("nDeleted")?, repeated.get_i32("nInserted")?], [2, 1], "{repeated}");
    assert_eq!(matching(&cluster, &doc! { "spare": true }).await?, 2);
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(3));
    cluster.finish()
}
