//! Work that spans several tenants, and what a member reports, while one tenant is locked.

use bson::{Document, Timestamp, doc};
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::wait_for;

use super::{REVOKED, SOON, all_are, builder, command, count, create};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_and_bulk_writes_go_on_beside_a_locked_tenant_and_skip_nothing_silently() -> anyhow::Result<()>
{
    let cluster = builder("tenant-neighbours").members(1).start().await?;
    let key = create(&cluster, "acme").await?;
    let admin = async |body: Document| command(&cluster, "admin", body).await;
    let bulk_write = async |ordered: bool| {
        let ops = [0, 1, 2, 0].map(|namespace| doc! { "insert": namespace, "document": {} });
        let namespaces = ["shop.c", "acme_shop.c", "acme_new.c"].map(|name| doc! { "ns": name });
        admin(doc! {
            "bulkWrite": 1, "ops": ops.to_vec(), "nsInfo": namespaces.to_vec(), "ordered": ordered,
        })
        .await
    };
    let watch = async |mut options: Document, stages: &[Document]| {
        options.insert("allChangesForCluster", true);
        let pipeline = [&[doc! { "$changeStream": options }], stages].concat();
        admin(doc! { "aggregate": 1, "pipeline": pipeline, "cursor": {} }).await
    };
    let resume_now = async || {
        let reply = watch(doc! {}, &[]).await?;
        anyhow::Ok(
            doc! { "resumeAfter": reply.get_document("cursor")?.get_document("postBatchResumeToken")? },
        )
    };
    let at = |time| doc! { "startAtOperationTime": Timestamp { time, increment: 0 } };
    let seconds = || (bson::DateTime::now().timestamp_millis() / 1000) as u32;

    let unread = admin(doc! {
        "bulkWrite": 1, "ops": vec![doc! { "insert": 0, "document": {} }; 1000], "nsInfo": [{ "ns": "acme_shop.c" }],
        "cursor": { "batchSize": 1 },
    });
    let results = unread.await?.get_document("cursor")?.get_i64("id")?;
    let before = [resume_now().await?, at(seconds())];
    command(&cluster, "acme_shop", doc! { "insert": "c", "documents": [{}] }).await?;
    let written = seconds();
    let after = [resume_now().await?, at(written + 1)];
    cluster.kms().admin().disable(&key)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    wait_for("the next second", SOON, async || (seconds() > written).then_some(()).ok_or_else(String::new))
        .await?;

    for (ordered, inserted, errors) in [(false, 2, 2), (true, 1, 1)] {
        let reply = bulk_write(ordered).await?;
        assert_eq!([reply.get_i32("nInserted")?, reply.get_i32("nErrors")?], [inserted, errors], "{reply}");
        assert!(reply.to_string().contains("TenantKeyRevoked"), "{reply}");
    }
    assert_eq!(count(&cluster, "shop").await?, Ok(3));

    let events = |reply: Document| match reply.get_document("cursor") {
        Ok(cursor) => Ok(cursor.get_array("firstBatch").unwrap().len()),
        Err(_) => Err(reply.get_i32("code").unwrap()),
    };
    for start in after {
        assert_eq!(events(watch(start.clone(), &[]).await?), Ok(3), "{start}");
    }
    let without_tenant = doc! { "$match": { "ns.db": { "$nin": ["acme_shop"] } } };
    assert_eq!(events(watch(before[0].clone(), &[without_tenant]).await?), Ok(3));
    for start in before {
        assert_eq!(events(watch(start.clone(), &[]).await?), Err(REVOKED), "{start}");
    }

    wait_for("the lock to end the cursor with the results", SOON, async || {
        let more = admin(doc! { "getMore": results, "collection": "$cmd.bulkWrite", "batchSize": 1 }).await;
        let more = more.map_err(|error| error.to_string())?.to_string();
        if more.contains("its tenant was locked") { Ok(()) } else { Err(more) }
    })
    .await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_commands_report_a_lock_and_leave_no_temporary_collection() -> anyhow::Result<()> {
    let cluster = builder("tenant-interrupted").members(1).start().await?;
    let key = create(&cluster, "acme").await?;
    let shop = async |body: Document| command(&cluster, "acme_shop", body).await;
    let documents = vec![doc! { "a": Vec::from_iter(0..1000) }; 1000];
    shop(doc! { "insert": "c", "documents": documents }).await?;
    let until_temporary = async |exists: bool| {
        wait_for("the temporary collection", SOON, async || {
            let listed = shop(doc! { "listCollections": 1 }).await.map_err(|error| error.to_string())?;
            let holds = listed.contains_key("cursor") && listed.to_string().contains("tmp.agg_out") == exists;
            if holds { Ok(()) } else { Err(listed.to_string()) }
        })
        .await
    };

    // Both commands would take minutes.
    let indexes =
        (0..20).map(|number| doc! { "key": { "a": 1, format!("b{number}"): 1 }, "name": number.to_string() });
    let build = shop(doc! { "createIndexes": "c", "indexes": Vec::from_iter(indexes) });
    let copy = shop(doc! { "aggregate": "c", "cursor": {}, "pipeline": [
        { "$project": { "_id": 0, "a": 1, "b": "$a" } }, { "$unwind": "$a" }, { "$unwind": "$b" }, { "$out": "copy" },
    ] });
    let revoke = async {
        until_temporary(true).await?;
        anyhow::Ok(cluster.kms().admin().disable(&key)?)
    };
    let (built, copied, _) = tokio::try_join!(build, copy, revoke)?;
    assert_eq!([built.get_i32("code")?, copied.get_i32("code")?], [REVOKED; 2], "{built} {copied}");
    cluster.kms().admin().enable(&key)?;
    until_temporary(false).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}
