//! More tenants than a member keeps keys of, and more than one replica set.

use std::time::{Duration, Instant};

use bson::doc;
use coffer_client::UpdateOptions;
use coffer_client::tenants::{CreateTenantRequest, TenantState};
use coffer_cluster_tests::wait_for;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};

use super::{REVOKED, SOON, all_are, builder, command, count, create, new_key, run, with_defaults};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_tenant_is_without_its_key_until_a_request_and_a_revocation_holds_for_it()
-> anyhow::Result<()> {
    let builder =
        builder("tenant-idle").members(1).settings(|settings| _ = settings.raw("encryption.tenant_keys", 1));
    let mut cluster = builder.start().await?;
    let acme = create(&cluster, "acme").await?;
    let client = cluster.client()?;
    client.database("acme_shop").collection("c").insert_one(doc! {}).await?;
    let key = new_key(&cluster)?.to_string();
    run(&cluster, &["tenant", "create", "globex", "--key", &key, "--databases", "globex"]).await?;
    all_are(&cluster, "globex", TenantState::Idle).await?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    client.database("globex").collection("c").insert_one(doc! {}).await?;

    cluster.stop_all().await?;
    cluster.start_all()?;
    assert_eq!(count(&cluster, "globex").await?, Ok(1));
    all_are(&cluster, "acme", TenantState::Idle).await?;
    cluster.kms().admin().disable(&acme)?;
    assert_eq!(count(&cluster, "acme_shop").await?, Err(REVOKED));
    cluster.kms().admin().enable(&acme)?;
    wait_for("the key to return", SOON, async || match count(&cluster, "acme_shop").await {
        Ok(Ok(1)) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_moves_to_another_set_under_its_key_while_its_neighbour_is_locked() -> anyhow::Result<()> {
    let source = builder("tenant-source").members(1).start().await?;
    let shared = source.kms().dir().display().to_string();
    let key = create(&source, "acme").await?.to_string();
    let neighbour = create(&source, "globex").await?;
    let set_key = source.kms().cmk().to_string();
    let target = builder("tenant-target").members(1).lock_held().settings(|settings| {
        _ = settings.text("encryption.local_dir", &shared).text("encryption.cmk_arn", &set_key);
    });
    let target = target.start().await?;
    let client = source.client()?;
    for database in ["acme_shop", "globex_shop"] {
        client.database(database).collection("c").insert_one(doc! {}).await?;
    }
    source.kms().admin().disable(&neighbour)?;
    all_are(&source, "globex", TenantState::Revoked).await?;

    // Large enough for a copy that saves its progress.
    let large = (0..40).map(|id| doc! { "_id": format!("secret-{id}"), "pad": "x".repeat(1 << 20) });
    client.database("acme_shop").collection("large").insert_many(large, Default::default()).await?;
    let from = source.connection_string();
    let [check, copy] =
        ["check", "run"].map(|step| ["migrate", step, &from, "--include", "acme_*", "--skip-users"]);
    let refused = target.coffer(&check).await?.ended_with(1)?;
    assert!(refused.stdout.contains("create that tenant in the target first"), "{}", refused.stdout);
    target.client()?.database("plain").collection("c").insert_one(doc! {}).await?;
    run(&target, &["tenant", "create", "acme", "--key", &key, "--databases", "acme_*"]).await?;
    let events = |options: bson::Document| {
        let pipeline = [doc! { "$changeStream": options }];
        command(
            &target,
            "coffer_migration",
            doc! { "aggregate": 1, "pipeline": pipeline.to_vec(), "cursor": { "batchSize": 1000 } },
        )
    };
    let start = events(doc! {}).await?.get_document("cursor")?.get_document("postBatchResumeToken")?.clone();
    let finish = async {
        for documents in [1, 2] {
            let arrived = async || match count(&target, "acme_shop").await {
                Ok(Ok(found)) if found == documents => Ok(()),
                other => Err(format!("{other:?}")),
            };
            wait_for("the copy", SOON, arrived).await?;
            client.database("acme_shop").collection("c").insert_one(doc! {}).await?;
        }
        run(&target, &["migrate", "finish", &from]).await
    };
    tokio::try_join!(target.coffer(&copy), finish)?;
    let progress = events(doc! { "resumeAfter": start }).await?.to_string();
    assert!(progress.contains("Copying") && !progress.contains("secret-"), "{progress}");
    run(&source, &["tenant", "remove", "acme", "--drop-databases", "--yes"]).await?;
    assert_eq!((count(&source, "acme_shop").await?, count(&target, "acme_shop").await?), (Ok(0), Ok(3)));
    source.kms().admin().disable(&coffer_keyring::kms::KeyName::parse(&key)?)?;
    all_are(&target, "acme", TenantState::Revoked).await?;
    target.finish_expecting(&["tenant_revoked"])?;
    source.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make tenants`"]
async fn ten_thousand_tenants_start_within_ten_seconds_and_a_gibibyte() -> anyhow::Result<()> {
    const BUSY: usize = 100;
    let number = |name: &str, default| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let tenants = number("COFFER_TEST_TENANTS", 9999)?;
    let members = number("COFFER_TEST_MEMBERS", 3)?;
    let small_cache = |settings: &mut coffer_cluster_tests::settings::Settings| {
        _ = settings.text("storage.block_cache", "64MiB")
    };
    let (mut cluster, client) =
        with_defaults(builder("tenant-many").members(members as u64).settings(small_cache)).await?;
    let key = new_key(&cluster)?.to_string();
    let began = Instant::now();
    let ttl = doc! { "createIndexes": "c", "indexes": [{ "key": { "at": 1 }, "name": "at", "expireAfterSeconds": 86_400 }] };
    let add = async |number: usize| {
        let name = format!("t{number}");
        let databases = vec![name.clone()];
        client
            .tenants()
            .create(CreateTenantRequest { name: name.clone(), key: key.clone(), databases, login: None })
            .await?;
        client.database(&name).run_command(&ttl).await?;
        client
            .database(&name)
            .collection("c")
            .insert_one(doc! { "_id": 0, "at": bson::DateTime::now() })
            .await?;
        if number % 1000 == 999 {
            eprintln!("{} tenants after {:.0?}", number + 1, began.elapsed());
        }
        anyhow::Ok(())
    };
    stream::iter(0..tenants).map(add).buffer_unordered(16).try_collect::<()>().await?;

    let work = async || {
        let write = async |number: usize| {
            let busy = client.database(format!("t{}", number * (tenants / BUSY))).collection("c");
            busy.update_one(&doc! { "_id": 0 }, &doc! { "$inc": { "n": 1 } }, UpdateOptions::default()).await
        };
        try_join_all((0..BUSY).map(write)).await
    };
    let awake = async || {
        let listed = client.tenants().list("").await?;
        anyhow::Ok(
            listed
                .iter()
                .flat_map(|tenant| &tenant.members)
                .filter(|one| one.state() != TenantState::Idle)
                .count(),
        )
    };
    for _ in 0..30 {
        work().await?;
    }
    eprintln!("keys kept on all members: {}", awake().await?);
    for id in cluster.ids() {
        let peak = cluster.member_mut(id).peak_resident_bytes()?;
        eprintln!("member {id}: at most {} MiB while they were created", peak >> 20);
        assert!(peak < 1 << 30);
    }
    cluster.kill_all()?;
    let began = Instant::now();
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    let serves = began.elapsed();
    work().await?;
    eprintln!(
        "after a kill, all serve in {serves:.1?}; {BUSY} tenants have written in {:.1?}",
        began.elapsed()
    );
    for _ in 0..30 {
        work().await?;
    }
    let began = Instant::now();
    assert_eq!(count(&cluster, "t1").await?, Ok(1));
    eprintln!("an idle tenant answers in {:.0?}; keys kept: {}", began.elapsed(), awake().await?);
    for id in cluster.ids() {
        eprintln!("member {id}: at most {} MiB since", cluster.member_mut(id).peak_resident_bytes()? >> 20);
    }
    assert!(serves < Duration::from_secs(10));
    cluster.finish()
}
