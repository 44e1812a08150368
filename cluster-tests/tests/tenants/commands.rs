//! `coffer tenant`, outages, and what may not leave a tenant's key.

use std::time::Duration;

use bson::doc;
use coffer_client::ClientOptions;
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::mongo_connection::MongoConnection;
use coffer_cluster_tests::wait_for;
use coffer_keyring::MemberId;
use coffer_keyring::kms::Region;
use coffer_keyring::kms::local::LocalFault;

use super::{REGION, REVOKED, SOON, UNAVAILABLE, all_are, builder, count, create, new_key, run, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_locks_nothing_and_a_restart_in_it_only_that_tenant() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-outage").quick_elections().start().await?;
    create(&cluster, "acme").await?;
    let client = cluster.client()?;
    let region = Region::parse(REGION)?;
    let shop = client.database("acme_shop").collection("c");
    shop.insert_one(doc! {}).await?;
    cluster.kms().admin().outage(&region)?;
    until(&cluster, "acme", |tenant| tenant.members.iter().all(|member| !member.problem.is_empty())).await?;

    let leader = cluster.leader().await?;
    let follower = leader % 3 + 1;
    cluster.member_mut(follower).kill();
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    run(&cluster, &["member", "transfer-leader", &(follower % 3 + 1).to_string()]).await?;
    shop.insert_one(doc! {}).await?;
    until(&cluster, "acme", |tenant| {
        tenant.members.iter().all(|member| match member.member_id == follower {
            true => member.state() == TenantState::Unavailable && member.backlog_bytes > 0,
            false => member.state() == TenantState::Open,
        })
    })
    .await?;
    run(&cluster, &["member", "transfer-leader", &follower.to_string()]).await?;
    assert_eq!(
        (count(&cluster, "acme_shop").await?, count(&cluster, "plain").await?),
        (Err(UNAVAILABLE), Ok(1))
    );

    // A member that alone is denied locks nobody else.
    cluster.kms().admin().set_fault_for(MemberId(leader), &region, LocalFault::Denied)?;
    until(&cluster, "acme", |tenant| {
        let expected = |id| if id == leader { TenantState::Revoked } else { TenantState::Open };
        tenant.members.iter().all(|member| member.state() == expected(member.member_id))
    })
    .await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(2));
    cluster.kms().admin().restore(&region)?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    // The first request after a start waits for the key.
    cluster.kill_all()?;
    cluster.start_all()?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(2));
    cluster.finish_expecting(&["tenant_revoked", "CK0080"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_waits_for_its_key_moves_to_another_and_is_shredded_while_locked() -> anyhow::Result<()> {
    let cluster = builder("tenant-life").members(1).start().await?;
    let client = cluster.client()?;
    let admin = cluster.kms().admin();
    let first = new_key(&cluster)?;
    let second = new_key(&cluster)?;
    let refusal =
        async |arguments: &[&str]| anyhow::Ok(cluster.coffer(arguments).await?.ended_with(1)?.stderr);
    client.database("plain").collection("c").insert_one(doc! {}).await?;
    let [first_name, second_name] = [&first, &second].map(ToString::to_string);
    let unconfirmed =
        cluster.coffer(&["tenant", "create", "slip", "--databases", "p*"]).await?.ended_with(2)?;
    assert!(unconfirmed.stderr.contains("for good: plain: add --yes"), "{unconfirmed:?}");
    let keyless = run(&cluster, &["tenant", "create", "slip", "--databases", "p*", "--yes"]).await?;
    assert!(keyless.contains("to be converted, once every member has the key: plain"), "{keyless}");
    assert!(refusal(&["tenant", "rotate", "slip"]).await?.contains("no key yet"));
    run(&cluster, &["tenant", "remove", "slip", "--drop-databases", "--yes"]).await?;

    admin.disable(&first)?;
    let shown =
        run(&cluster, &["tenant", "create", "acme", "--key", &first_name, "--databases", "acme,acme_*"])
            .await?;
    assert!(shown.contains("waits for its key") && shown.contains("DisabledException"), "{shown}");
    let narrowed = cluster.coffer(&["tenant", "set", "acme", "--databases", "acme"]).await?.ended_with(2)?;
    assert!(narrowed.stderr.contains("names that leave it (acme_*): add --yes"), "{narrowed:?}");
    let acme = client.database("acme");
    assert_eq!(acme.collection("c").insert_one(doc! {}).await.unwrap_err().code(), Some(UNAVAILABLE));
    assert!(
        cluster
            .coffer(&["tenant", "test", "acme"])
            .await?
            .ended_with(1)?
            .stdout
            .contains("DisabledException")
    );
    admin.enable(&first)?;
    assert_eq!(run(&cluster, &["tenant", "test", "acme"]).await?, "member 1: can use the key\n");
    all_are(&cluster, "acme", TenantState::Open).await?;
    acme.collection("c").insert_one(doc! {}).await?;

    let out = |stage| doc! { "aggregate": "c", "pipeline": [stage], "cursor": {} };
    let mut connection = MongoConnection::open(cluster.member(1).address()).await?;
    for (database, mut command) in [
        ("acme", out(doc! { "$out": { "db": "plain", "coll": "copy" } })),
        ("acme", out(doc! { "$merge": { "into": { "db": "new", "coll": "copy" } } })),
        ("admin", doc! { "renameCollection": "acme.c", "to": "plain.copy" }),
    ] {
        command.insert("$db", database);
        let error = connection.run(&command, None).await.unwrap_err();
        assert!(error.to_string().contains("would not be under the tenant's key"), "{error}");
    }
    acme.run_command(&out(doc! { "$out": { "db": "acme_copy", "coll": "c" } })).await?;
    assert!(refusal(&["encryption", "disable", "--yes"]).await?.contains("tenants need encryption"));

    admin.disable(&second)?;
    assert!(
        refusal(&["tenant", "set-key", "acme", "--key", &second_name]).await?.contains("nothing was changed")
    );
    admin.enable(&second)?;
    run(&cluster, &["tenant", "set-key", "acme", "--key", &second_name]).await?;
    admin.disable(&first)?;
    run(&cluster, &["tenant", "rotate", "acme"]).await?;
    let moved = until(&cluster, "acme", |tenant| tenant.members[0].key_version == 3).await?;
    assert_eq!(moved.former_keys.iter().map(|former| &former.key).collect::<Vec<_>>(), [&first_name]);
    assert_eq!(count(&cluster, "acme_copy").await?, Ok(1));

    admin.disable(&second)?;
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    admin.enable(&first)?;
    assert!(
        refusal(&["tenant", "set-key", "acme", "--key", &first_name])
            .await?
            .contains("present key must work")
    );
    let listed = run(&cluster, &["db", "list"]).await?;
    assert!(listed.contains("acme (locked)") && !listed.contains("plain (locked)"), "{listed}");
    assert_eq!(acme.drop().await.unwrap_err().code(), Some(REVOKED));
    assert!(refusal(&["tenant", "remove", "acme", "--yes"]).await?.contains("--drop-databases"));
    let removed = run(&cluster, &["tenant", "remove", "acme", "--drop-databases", "--yes"]).await?;
    assert!(removed.contains("2 databases; its names are refused until"), "{removed}");
    assert!(
        acme.collection("c").insert_one(doc! {}).await.unwrap_err().to_string().contains("being removed")
    );
    assert_eq!(client.list_databases().await?.into_iter().map(|one| one.name).collect::<Vec<_>>(), ["plain"]);
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_can_forbid_tenants() -> anyhow::Result<()> {
    let cluster = builder("tenant-off")
        .members(1)
        .settings(|settings| _ = settings.raw("encryption.tenants", false))
        .start()
        .await?;
    let error = create(&cluster, "acme").await.unwrap_err();
    assert!(format!("{error:#}").contains("encryption.tenants = true"), "{error:#}");
    assert_eq!(run(&cluster, &["tenant", "list"]).await?, "no tenants\n");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_can_not_wait_for_an_opening_does_not_blame_the_key() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-impatient").members(1).start().await?;
    create(&cluster, "acme").await?;
    cluster.client()?.database("acme_shop").collection("c").insert_one(doc! {}).await?;
    cluster.kill_all()?;
    cluster.kms().admin().set_fault(&Region::parse(REGION)?, Some(LocalFault::Slow(2000)))?;
    cluster.start_all()?;
    let short_timeout = ClientOptions { deadline: Duration::from_millis(500), ..ClientOptions::default() };
    let shop = cluster.client_with(short_timeout)?.database("acme_shop");
    wait_for("an answer", SOON, async || {
        let counted = shop.run_command(&doc! { "count": "c" }).await;
        assert!(!counted.as_ref().is_err_and(|error| error.code() == Some(UNAVAILABLE)), "{counted:?}");
        counted.map_err(|error| error.to_string())
    })
    .await?;
    cluster.finish()
}
