//! What a tenant may do: its sign-up, its login, its quota and its suspension.

use bson::{Binary, doc};
use coffer_client::Collection;
use coffer_client::tenants::{is_erased, total_usage};
use coffer_cluster_tests::wait_for;
use futures::future::try_join_all;
use rand::RngExt;

use super::{OVER_QUOTA, SOON, SUSPENDED, builder, command, count, insert, run, set_rule, until_details};

/// Inserts random bytes until the quota of the tenant refuses them.
pub(super) async fn fill_quota(collection: &Collection) -> anyhow::Result<()> {
    let mut random = coffer_testkit::seeded();
    wait_for("a refusal", SOON, async || {
        let bytes = Vec::from_iter((0..500_000).map(|_| random.random::<u8>()));
        match collection
            .insert_one(doc! { "noise": Binary { subtype: bson::spec::BinarySubtype::Generic, bytes } })
            .await
        {
            Err(error) if error.code() == Some(OVER_QUOTA) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_covers_exactly_its_tenant_and_never_the_next_holder_of_the_name() -> anyhow::Result<()> {
    const PASSWORD: &str = "correct horse battery staple";
    let cluster = builder("tenant-login").members(1).start_secured().await?;
    run(&cluster, &["user", "grant", "CN=operator", "projectOwner"]).await?;
    set_rule(&cluster).await?;
    let create_user = async |name, role| {
        cluster.cli().env("COFFER_NEW_PASSWORD", PASSWORD).run(&["user", "create", name, role]).await
    };
    let may_write = async |user: &str, database: &str| {
        let cli = cluster.cli().env("COFFER_USER", user).env("COFFER_PASSWORD", PASSWORD);
        anyhow::Ok(cli.run(&["insert", &format!("{database}.c"), "{}"]).await?.status == 0)
    };
    for database in ["acme_shop", "globex_shop"] {
        insert(&cluster, database, vec![doc! {}]).await?;
    }
    for (role, advice) in [("readWrite@tenant/nobody", "no tenant"), ("readWrite@acme_*", "tenant/")] {
        let refused = create_user("ada", role).await?;
        assert!(refused.status != 0 && refused.stderr.contains(advice), "{refused:?}");
    }
    create_user("ada", "readWrite@tenant/acme").await?.succeeded()?;
    create_user("bob", "readWrite@globex_shop").await?.succeeded()?;
    for (database, is_allowed) in [
        ("acme_shop", true),
        ("acme_future", true),
        ("globex_shop", false),
        ("plain", false),
        ("initech_shop", false),
    ] {
        assert_eq!(may_write("ada", database).await?, is_allowed, "{database}");
    }

    let ada = cluster.cli().env("COFFER_USER", "ada").env("COFFER_PASSWORD", PASSWORD);
    for (tenant, status) in [("acme", 0), ("globex", 1)] {
        let file = cluster.folder().join(tenant).display().to_string();
        ada.run(&["tenant", "export", tenant, &file]).await?.ended_with(status)?;
    }

    run(&cluster, &["tenant", "erase", "acme", "--after", "0s", "--yes"]).await?;
    until_details(&cluster, "acme", is_erased).await?;
    run(&cluster, &["tenant", "release", "acme", "--yes"]).await?;
    insert(&cluster, "acme_shop", vec![doc! {}]).await?;
    assert!(!may_write("ada", "acme_shop").await?);

    assert!(may_write("bob", "globex_shop").await?);
    run(&cluster, &["tenant", "remove", "globex", "--drop-databases", "--yes"]).await?;
    run(&cluster, &["tenant", "create", "next", "--managed", "--databases", "globex_*"]).await?;
    insert(&cluster, "globex_shop", vec![doc! {}]).await?;
    assert!(!may_write("bob", "globex_shop").await?);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_first_writes_of_tenants_succeed_when_they_come_at_once() -> anyhow::Result<()> {
    let cluster = builder("tenant-sign-ups").start().await?;
    set_rule(&cluster).await?;
    let databases = Vec::from_iter((0..24).map(|number| format!("t{}_{}", number % 4, number % 3)));
    try_join_all(databases.iter().map(|database| insert(&cluster, database, vec![doc! {}]))).await?;
    let tenants = cluster.client()?.tenants().list("").await?;
    assert_eq!(Vec::from_iter(tenants.iter().map(|tenant| tenant.databases.len())), [3; 4]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_refuses_only_growth_and_deletes_end_the_refusal() -> anyhow::Result<()> {
    let cluster = builder("tenant-quota").members(1).start().await?;
    set_rule(&cluster).await?;
    insert(&cluster, "acme_shop", vec![doc! {}]).await?;
    run(&cluster, &["tenant", "set", "acme", "--quota", "2MiB"]).await?;
    let client = cluster.client()?;
    let shop = client.database("acme_shop").collection("c");
    fill_quota(&shop).await?;
    let details = until_details(&cluster, "acme", |_| true).await?;
    assert!(details.usage.as_ref().is_some_and(|usage| usage.stored_bytes >= 2 << 20), "{details:?}");
    assert!(count(&cluster, "acme_shop").await?.is_ok_and(|count| count > 4));
    insert(&cluster, "globex_shop", vec![doc! {}]).await?;

    let deleted =
        command(&cluster, "acme_shop", doc! { "delete": "c", "deletes": [{ "q": {}, "limit": 0 }] }).await?;
    assert!(deleted.get_i32("n")? > 4, "{deleted}");
    wait_for("room", SOON, async || shop.insert_one(doc! {}).await.map_err(|error| error.to_string()))
        .await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_is_counted_for_each_tenant_and_a_suspension_refuses_only_that_tenant() -> anyhow::Result<()> {
    let cluster = builder("tenant-usage").members(1).start().await?;
    set_rule(&cluster).await?;
    for database in ["acme_shop", "globex_shop"] {
        insert(&cluster, database, vec![doc! { "a": Vec::from_iter(0..300) }]).await?;
    }
    let usage = async |name| anyhow::Ok(total_usage(&until_details(&cluster, name, |_| true).await?));
    let before = [usage("acme").await?, usage("globex").await?];
    let pipeline = [
        doc! { "$set": { "b": "$a" } },
        doc! { "$unwind": "$a" },
        doc! { "$unwind": "$b" },
        doc! { "$count": "n" },
    ];
    for _ in 0..5 {
        command(
            &cluster,
            "acme_shop",
            doc! { "aggregate": "c", "pipeline": pipeline.to_vec(), "cursor": {} },
        )
        .await?;
    }
    let (operations, cpu_micros) = usage("acme").await?;
    assert!(
        operations == before[0].0 + 5 && cpu_micros > before[0].1,
        "{before:?}, then {operations} and {cpu_micros}"
    );
    assert_eq!(usage("globex").await?, before[1]);

    run(&cluster, &["tenant", "suspend", "acme"]).await?;
    assert_eq!(
        [count(&cluster, "acme_shop").await?, count(&cluster, "globex_shop").await?],
        [Err(SUSPENDED), Ok(1)]
    );
    assert!(insert(&cluster, "acme_new", vec![doc! {}]).await.is_err());
    run(&cluster, &["tenant", "resume", "acme"]).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(1));
    cluster.finish()
}
