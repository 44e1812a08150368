//! How often a request counts in its tenant's usage.

use bson::doc;
use coffer_proto::v1::{FindRequest, WatchRequest};
use coffer_replica::Deadline;
use coffer_tenancy::Exports;

use super::Tenancy;
use crate::tests::tenants::insert;
use crate::tests::watch::watch;
use crate::tests::{TIMEOUT, batches};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_streamed_request_counts_once() {
    let mut tenancy = Tenancy::start().await;
    tenancy.insert_noise("acme_shop", 300).await;
    let before = tenancy.cost("acme").operations;

    let request = FindRequest { database: "acme_shop".to_owned(), ..crate::tests::find("c") };
    let found = tenancy.member().documents().find(request).await.unwrap().into_inner();
    assert!(batches(found).await.unwrap().len() > 2);
    assert_eq!(tenancy.cost("acme").operations, before + 1);

    let record =
        tenancy.member().serving().engine.system().tenants().unwrap().named("acme").unwrap().0.clone();
    let exports = Exports::new(tenancy.member().commands.clone());
    let mut export = exports.begin(record, &Deadline::after(TIMEOUT)).await.unwrap();
    while export.next().await.unwrap().is_some() {}
    assert_eq!(tenancy.cost("acme").operations, before + 2);

    let request = WatchRequest { database: "acme_shop".to_owned(), ..WatchRequest::default() };
    let mut stream = watch(tenancy.member(), request).await.unwrap();
    for _ in 0..3 {
        insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
        while stream.message().await.unwrap().unwrap().events.is_empty() {}
    }
    assert_eq!(tenancy.cost("acme").operations, before + 3 + 3);
    drop((stream, exports));
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_whose_target_is_refused_counts_for_nobody() {
    let mut tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
    let before = tenancy.cost("acme").operations;
    // A reserved name is refused by the same check as a target for which the user has no rights.
    for stage in ["$out", "$merge"] {
        let command = doc! { "aggregate": "c", "pipeline": [{ stage: "tmp.agg_out.c" }], "cursor": {}, "$db": "acme_shop" };
        assert_ne!(tenancy.wire.code(command).await, 0);
    }
    assert_eq!(tenancy.cost("acme").operations, before);
    tenancy.set.stop().await;
}
