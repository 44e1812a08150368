//! Exports whose clients don't read.

use bson::doc;
use coffer_replica::{Deadline, ServiceError};
use coffer_tenancy::{Export, Exports};

use super::{change_acme, large_documents, record};
use crate::tests::tenants::{insert, set_rule};
use crate::tests::{ReplicaSet, TIMEOUT, limits};

/// One member, and the tenants acme and globex. An export of acme has more pieces than are read ahead.
async fn start() -> (ReplicaSet, Exports) {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    set_rule(&client).await;
    insert(&client, "acme_shop", large_documents(16)).await;
    insert(&client, "globex_shop", vec![doc! {}]).await;
    let exports = Exports::new(set.member(1).commands.clone());
    (set, exports)
}

async fn begin(set: &ReplicaSet, exports: &Exports, tenant: &str) -> Result<Export, ServiceError> {
    exports.begin(record(set, tenant), &Deadline::after(TIMEOUT)).await
}

/// Reads an export to its end, and returns the number of its documents.
async fn finish(mut export: Export) -> Result<u64, ServiceError> {
    let mut documents = 0;
    while let Some(piece) = export.next().await? {
        documents = piece.documents;
    }
    Ok(documents)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_exports_of_one_tenant_block_no_other_tenant() {
    let (set, exports) = start().await;
    let mut unread = Vec::new();
    for _ in 0..4 {
        unread.push(begin(&set, &exports, "acme").await.unwrap());
    }
    assert!(matches!(begin(&set, &exports, "acme").await, Err(ServiceError::Overloaded { .. })));
    assert_eq!(finish(begin(&set, &exports, "globex").await.unwrap()).await.unwrap(), 1);

    assert_eq!(finish(unread.remove(0)).await.unwrap(), 16);
    unread.push(begin(&set, &exports, "acme").await.unwrap());
    for export in unread {
        assert_eq!(finish(export).await.unwrap(), 16);
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspension_or_an_ordered_erasure_ends_running_exports_but_an_operator_can_start_another() {
    let (set, exports) = start().await;
    let client = set.client();
    let running = begin(&set, &exports, "acme").await.unwrap();
    change_acme(&client, |change| change.is_suspended = Some(true)).await;
    let error = finish(running).await.unwrap_err().to_string();
    assert!(error.contains("is suspended"), "{error}");
    assert_eq!(finish(begin(&set, &exports, "acme").await.unwrap()).await.unwrap(), 16);

    let running = begin(&set, &exports, "acme").await.unwrap();
    client.tenants().erase("acme", None).await.unwrap();
    let error = finish(running).await.unwrap_err().to_string();
    assert!(error.contains("erasure was ordered"), "{error}");
    assert_eq!(finish(begin(&set, &exports, "acme").await.unwrap()).await.unwrap(), 16);
    set.stop().await;
}
