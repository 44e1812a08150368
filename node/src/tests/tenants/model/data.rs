//! Writes and reads the documents of the model's tenants.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bson::{Document, doc};
use coffer_client::{Client, FindOptions, Isolation, Transaction};
use futures::TryStreamExt;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::state::Data;
use crate::tests::POLL_INTERVAL;
use crate::tests::tenants::decryptor::marker;
use crate::tests::tenants::eventually;

/// The two databases of a tenant.
pub(super) fn databases(tenant: &str) -> [String; 2] {
    ["orders", "payments"].map(|name| format!("{tenant}_{name}"))
}

/// An `_id` that no document has had.
fn next_id() -> i64 {
    static NEXT: AtomicI64 = AtomicI64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Inserts a document. Consecutive `_id`s go to the tenant's databases in turns.
async fn insert(client: &Client, tenant: &str, id: i64) -> coffer_client::Result<()> {
    let database = client.database(&databases(tenant)[id as usize % 2]);
    database.collection("c").insert_one(doc! { "_id": id, "text": marker(tenant) }).await.map(drop)
}

/// Inserts a document in a transaction, which stays open. Returns the transaction and the document's `_id`.
pub(super) async fn begin_insert(client: &Client, tenant: &str) -> (Transaction, i64) {
    eventually(async || {
        let id = next_id();
        let transaction = client.begin_transaction(Isolation::Snapshot).await?;
        let database = transaction.database(&databases(tenant)[0]);
        database.collection("c").insert_one(doc! { "_id": id, "text": marker(tenant) }).await?;
        Ok::<_, coffer_client::Error>((transaction, id))
    })
    .await
}

/// Inserts a document into each database of a tenant.
pub(super) async fn write(client: &Client, tenant: &str) -> Data {
    let mut written = Data::default();
    while written.acknowledged.iter().map(|id| id % 2).collect::<BTreeSet<_>>().len() < 2 {
        let id = next_id();
        eventually(async || match insert(client, tenant, id).await {
            // An attempt whose answer was lost has stored the document.
            Err(error) if error.code() == Some(11000) => Ok(()),
            outcome => outcome,
        })
        .await;
        written.acknowledged.insert(id);
        written.possible.insert(id);
    }
    written
}

/// Runs `work` while `writers` clients insert documents for a tenant that serves at first. Returns the outcomes of those inserts.
pub(super) async fn write_during(
    client: &Client,
    tenant: &str,
    writers: usize,
    work: impl Future<Output = ()>,
) -> Data {
    let written = Mutex::new(Data::default());
    let is_over = AtomicBool::new(false);
    let writer = async || {
        while !is_over.load(Ordering::Relaxed) {
            let id = next_id();
            written.lock().possible.insert(id);
            let is_acknowledged = insert(client, tenant, id).await.is_ok();
            written.lock().acknowledged.extend(is_acknowledged.then_some(id));
            // Several writers are meant to have requests in flight at every moment. A single one leaves the processors to the members.
            if writers == 1 || !is_acknowledged {
                sleep(5 * POLL_INTERVAL).await;
            }
        }
    };
    let work = async {
        crate::tests::until("the first writes", || async { written.lock().acknowledged.len() >= writers })
            .await;
        work.await;
        is_over.store(true, Ordering::Relaxed);
    };
    tokio::join!(work, join_all((0..writers).map(|_| writer())));
    written.into_inner()
}

/// Gives a tenant a collection with two equal values, and an index on them that refuses further duplicates.
pub(super) async fn prepare_unique_index(client: &Client, tenant: &str) {
    let database = client.database(&databases(tenant)[0]);
    for command in [
        doc! { "insert": "twins", "documents": [{ "_id": 1, "email": "a" }, { "_id": 2, "email": "a" }], "ordered": false },
        doc! { "createIndexes": "twins", "indexes": [{ "key": { "email": 1 }, "name": "email" }] },
        doc! { "collMod": "twins", "index": { "name": "email", "prepareUnique": true } },
    ] {
        eventually(async || database.run_command(&command).await).await;
    }
}

/// All documents of a collection.
pub(super) async fn find_all(
    client: &Client,
    database: &str,
    collection: &str,
) -> coffer_client::Result<Vec<Document>> {
    client
        .database(database)
        .collection(collection)
        .find(&doc! {}, FindOptions::default())
        .await?
        .try_collect()
        .await
}

/// What a tenant's databases contain.
pub(super) struct Found {
    pub(super) ids: BTreeSet<i64>,
    pub(super) has_prepared_index: bool,
}

/// Reads the databases of a tenant whose names end in `suffix`.
pub(super) async fn read(client: &Client, tenant: &str, suffix: &str) -> Found {
    let databases = databases(tenant).map(|name| name + suffix);
    let mut ids = BTreeSet::new();
    for database in &databases {
        for document in eventually(async || find_all(client, database, "c").await).await {
            assert_eq!(
                document.get_str("text").unwrap(),
                marker(tenant),
                "{database} has another tenant's document"
            );
            ids.insert(document.get_i64("_id").unwrap());
        }
    }
    let twins = eventually(async || find_all(client, &databases[0], "twins").await).await;
    if !twins.is_empty() {
        let list = doc! { "listIndexes": "twins" };
        let indexes = eventually(async || client.database(&databases[0]).run_command(&list).await).await;
        assert!(
            twins.len() == 2 && indexes.to_string().contains("prepareUnique"),
            "{tenant} has {twins:?} and {indexes}"
        );
    }
    Found { ids, has_prepared_index: !twins.is_empty() }
}
