//! Data that time will destroy, but not during a run: documents under a TTL index, and a tenant whose erasure waits.
//!
//! Invariant: all dates come from the clock of the harness, which no fault changes.

use std::time::Duration;

use anyhow::{Context, ensure};
use bson::{DateTime, Document, doc};
use coffer_client::{Client, ClientOptions, CountOptions, FindOptions, UpdateOptions};
use futures::TryStreamExt as _;

use super::RunOptions;
use crate::cluster::Cluster;
use crate::faults::tenants::{DEPARTING_DATABASE, DEPARTING_NAME};
use crate::wait::wait_for;

const DATABASE: &str = "chaos-perishables";
const COLLECTION: &str = "documents";

const DAY_SECONDS: i64 = 86_400;
const TTL_DAYS: i64 = 90;
const ERASURE_WAIT_SECONDS: u64 = 7 * 86_400;

/// The ages in days of the documents that must survive. A document's age is also its `_id`. The oldest document reveals
/// a time that is ten days ahead.
const LIVE_AGES: [i64; 5] = [0, 20, 40, 60, 80];

/// The ages in days of the documents that are inserted already expired, at the start and at the end of a run.
const EXPIRED_AT_START: i64 = 91;
const EXPIRED_AT_END: i64 = 92;

/// Creates the documents, and with tenants orders the erasure. Call this before the first fault.
///
/// # Errors
/// If the healthy replica set refuses a step.
pub(super) async fn create(cluster: &Cluster, options: &RunOptions) -> anyhow::Result<()> {
    let client = patient_client(cluster, options.recovery)?;
    let database = client.database(DATABASE);
    let index = doc! { "key": { "at": 1 }, "name": "at", "expireAfterSeconds": TTL_DAYS * DAY_SECONDS };
    let command = doc! { "createIndexes": COLLECTION, "indexes": [index] };
    database.run_command(&command).await.context("creating a TTL index")?;
    let documents = database.collection(COLLECTION);
    for age in LIVE_AGES.into_iter().chain([EXPIRED_AT_START]) {
        documents.insert_one(document_of_age(age)).await.context("inserting under a TTL index")?;
    }
    if options.tenants {
        let documents = client.database(DEPARTING_DATABASE).collection(COLLECTION);
        let filter = doc! { "_id": 1 };
        let update = doc! { "$set": { "kept": true } };
        // A new tenant may not have its key yet, and a new replica set may not trust its time yet.
        wait_for("a write of the departing tenant", options.recovery, async || {
            let written = documents.update_one(&filter, &update, UpdateOptions::upsert()).await;
            written.map(drop).map_err(|error| error.to_string())
        })
        .await?;
        let tenants = client.tenants();
        wait_for("the order of an erasure", options.recovery, async || {
            let ordered = tenants.erase(DEPARTING_NAME, Some(ERASURE_WAIT_SECONDS)).await;
            ordered.map(drop).map_err(|error| error.to_string())
        })
        .await?;
    }
    Ok(())
}

/// Checks that only the expired documents are gone, and returns the number of checked items. Call this after all faults.
/// Also cancels the erasure and drops the documents, so that all data is readable and constant for the later checks.
///
/// # Errors
/// If something was deleted early, or expired documents stay.
pub(super) async fn verify(cluster: &Cluster, options: &RunOptions) -> anyhow::Result<u64> {
    let client = patient_client(cluster, options.recovery)?;
    // The tenant comes first, so that the later checks can read its database even if a document is missing.
    if options.tenants {
        verify_tenant(&client, options.recovery).await?;
    }
    let documents = client.database(DATABASE).collection(COLLECTION);
    // After a jump of its clock and a restart, a single member may rightly wait for an operator to confirm the time.
    if options.members > 1 {
        documents.insert_one(document_of_age(EXPIRED_AT_END)).await.context("inserting under a TTL index")?;
        let expired = doc! { "_id": { "$gt": TTL_DAYS } };
        wait_for("the deletion of expired documents", options.recovery, async || {
            let left = documents.count(&expired, CountOptions::default()).await;
            let left = left.map_err(|error| error.to_string())?.count;
            if left == 0 { Ok(()) } else { Err(format!("{left} are left")) }
        })
        .await?;
    }
    let everything = Document::new();
    let mut cursor = documents.find(&everything, FindOptions::default()).await?;
    let mut ages = Vec::new();
    while let Some(document) = cursor.try_next().await? {
        ages.push(document.get_i64("_id")?);
    }
    documents.drop().await.context("dropping the collection with the TTL index")?;
    Ok(all_survive(&ages)? + u64::from(options.tenants))
}

/// Cancels the erasure, which is possible only until the erasure begins, and reads the tenant's document.
async fn verify_tenant(client: &Client, deadline: Duration) -> anyhow::Result<()> {
    let cancelled = client.tenants().cancel_erasure(DEPARTING_NAME).await;
    cancelled.context("an erasure that is due in a week can't be cancelled")?;
    let documents = client.database(DEPARTING_DATABASE).collection(COLLECTION);
    let everything = Document::new();
    let found = wait_for("a read of the tenant whose erasure was cancelled", deadline, async || {
        documents.find_one(&everything, FindOptions::default()).await.map_err(|error| error.to_string())
    })
    .await?;
    ensure!(found.is_some(), "a tenant has lost its document a week before its erasure was due");
    Ok(())
}

/// Checks that the `found` ages include those of all documents that have not expired, and returns the number of those.
fn all_survive(found: &[i64]) -> anyhow::Result<u64> {
    let missing: Vec<i64> = LIVE_AGES.into_iter().filter(|age| !found.contains(age)).collect();
    ensure!(
        missing.is_empty(),
        "documents aged {missing:?} days were deleted under a TTL of {TTL_DAYS} days"
    );
    Ok(LIVE_AGES.len() as u64)
}

fn document_of_age(days: i64) -> Document {
    let at_ms = DateTime::now().timestamp_millis() - days * DAY_SECONDS * 1000;
    doc! { "_id": days, "at": DateTime::from_millis(at_ms) }
}

fn patient_client(cluster: &Cluster, deadline: Duration) -> anyhow::Result<Client> {
    cluster.client_with(ClientOptions { deadline, ..ClientOptions::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_that_is_deleted_early_is_named() {
        assert_eq!(all_survive(&LIVE_AGES).unwrap(), 5);
        let error = all_survive(&[0, 20, 40, EXPIRED_AT_END]).unwrap_err().to_string();
        assert!(error.contains("[60, 80]"), "{error}");
    }
}
