//! One life of a tenant's key, which every key service must allow. `key_services::conformance` has that of a replica set's key.

use anyhow::ensure;
use bson::doc;
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::kms::{KeyServer, log_in_to};
use coffer_cluster_tests::{Cluster, wait_for};
use serde_json::json;

use super::services::{add, in_aws, key_with_role, trust};
use super::{REVOKED, SOON, all_are, builder, count, create, make_idle, run};
use crate::key_services::{back_up, backed_up, until_retirable};

macro_rules! conform {
    ($($test:ident)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $test() -> anyhow::Result<()> {
            live(stringify!($test)).await
        }
    )*};
}

conform!(vault google azure kmip);

async fn live(service: &str) -> anyhow::Result<()> {
    let server = KeyServer::start(service);
    let mut cluster = start(&server).await?;
    let login: &[&str] = if service == "vault" { &["--vault-role", "coffer"] } else { &[] };
    run(
        &cluster,
        &[&["tenant", "create", "acme", "--databases", "acme", "--key", &server.key], login].concat(),
    )
    .await?;
    write(&cluster, "acme").await?;
    // Its alert must hide no other tenant's.
    run(&cluster, &["tenant", "create", "keyless", "--databases", "keyless"]).await?;

    endure(&cluster, &server, ["outage", ""], "tenant_key_failing", Ok(1)).await?;
    if service == "vault" {
        let refusal = json!(["crypt/", 400, { "errors": ["not today"] }]).to_string();
        endure(&cluster, &server, ["replay", &refusal], "tenant_key_refused", Ok(1)).await?;
    }
    endure(&cluster, &server, ["revoke", &server.key], "tenant_revoked", Err(REVOKED)).await?;

    let earlier = back_up_twice(&cluster).await?;
    let mut key = server.key.clone();
    if service == "kmip" {
        cluster.coffer(&["kms", "can-retire", &key]).await?.ended_with(1)?;
        key = server.new_key("");
        run(&cluster, &["tenant", "set-key", "acme", "--key", &key]).await?;
        until_retirable(&cluster, &[&server.key]).await?;
        server.ask("delete", &server.key);
    } else {
        retire_versions(&mut cluster, &server, &key).await?;
    }
    restore(&mut cluster, &earlier).await?;

    if service != "vault" {
        // In Google and Azure, this disables only the newest version.
        server.ask("disable", &key);
        all_are(&cluster, "acme", TenantState::Revoked).await?;
    }
    cluster.finish_expecting(&["tenant_revoked", "tenant_key_refused"])
}

/// AWS retires no versions of a key, so the tenant moves to another key and role, and gives the former ones up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aws() -> anyhow::Result<()> {
    let mut cluster = in_aws("tenant-conformance").members(1).start().await?;
    write(&cluster, "plain").await?;
    let (former, login) = key_with_role(&cluster, "former");
    let external_ids = [add(&cluster, "acme", &former, login).await?.external_id];
    let strangers = ["another".to_owned()];
    for (trusted, state) in [
        (&external_ids, TenantState::Open),
        (&strangers, TenantState::Revoked),
        (&external_ids, TenantState::Open),
    ] {
        trust(&cluster, "former", trusted);
        all_are(&cluster, "acme", state).await?;
    }
    // The tenant's role may not call DescribeKey, so members can't read why AWS refuses the key.
    cluster.aws().owner().schedule_key_deletion(&former);
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    cluster.aws().owner().cancel_key_deletion(&former);
    cluster.aws().owner().enable_key(&former);
    all_are(&cluster, "acme", TenantState::Open).await?;
    write(&cluster, "acme").await?;
    let earlier = back_up_twice(&cluster).await?;

    cluster.coffer(&["kms", "can-retire", &former]).await?.ended_with(1)?;
    let (next, login) = key_with_role(&cluster, "next");
    trust(&cluster, "next", &external_ids);
    run(&cluster, &["tenant", "set-key", "acme", "--key", &next, "--role-arn", &login.aws_role_arn]).await?;
    until_retirable(&cluster, &[&former]).await?;
    trust(&cluster, "former", &strangers);
    restore(&mut cluster, &earlier).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs `vault` on PATH"]
async fn real_vault_takes_the_manuals_commands_for_two_tenants_and_trims_old_versions() -> anyhow::Result<()>
{
    let server = KeyServer::start("real-vault");
    let mut cluster = start(&server).await?;
    let others = "vault read auth/jwt/config; vault read auth/jwt/role/coffer; vault policy read coffer";
    let noted = cluster.folder().join("others").display().to_string();
    server.ask("shell", &format!("({others}) >{noted}"));
    for name in ["acme", "globex", "acme"] {
        super::services::add_in_real_vault(&cluster, &server, name).await?;
        run(&cluster, &["tenant", "test", name]).await?;
    }
    run(&cluster, &["tenant", "test", "globex"]).await?;
    server.ask("shell", &format!("({others}) | cmp - {noted}"));

    wait_for("the first write", SOON, async || {
        write(&cluster, "acme").await.map_err(|error| error.to_string())
    })
    .await?;
    let earlier = back_up_twice(&cluster).await?;
    retire_versions(&mut cluster, &server, &server.key.replace("key-1", "acme")).await?;
    server.ask("shell", "vault write transit/keys/acme/config min_encryption_version=3");
    server.ask("shell", "vault write transit/keys/acme/trim min_available_version=3");
    restore(&mut cluster, &earlier).await?;
    server.ask("disable_entity", "");
    all_are(&cluster, "acme", TenantState::Revoked).await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

/// One member that keeps only one key of a tenant, and has the tenant `busy`.
async fn start(server: &KeyServer) -> anyhow::Result<Cluster> {
    let builder = builder("tenant-conformance").members(1).settings(|settings| {
        log_in_to(settings, server);
        settings.raw("encryption.tenant_keys", 1);
    });
    let cluster = builder.start().await?;
    create(&cluster, "busy").await?;
    Ok(cluster)
}

async fn write(cluster: &Cluster, database: &str) -> anyhow::Result<()> {
    cluster.client()?.database(database).collection("c").insert_one(doc! {}).await?;
    Ok(())
}

/// The fault must open the tenant's own alert of this kind, and its end must close the alert.
async fn endure(
    cluster: &Cluster,
    server: &KeyServer,
    [fault, argument]: [&str; 2],
    kind: &str,
    expected: Result<i32, i32>,
) -> anyhow::Result<()> {
    for (action, is_open, expected) in [(fault, true, expected), ("mend", false, Ok(1))] {
        server.ask(action, argument);
        wait_for(&format!("{kind} after {action}"), SOON, async || {
            let alerts = cluster.coffer(&["alerts"]).await.map_err(|error| error.to_string())?.stdout;
            let counted = count(cluster, "acme").await.map_err(|error| error.to_string())?;
            let holds = alerts.contains(&format!("1/{kind}/acme")) == is_open && counted == expected;
            if holds { Ok(()) } else { Err(format!("{counted:?}, {alerts}")) }
        })
        .await?;
    }
    Ok(())
}

/// Leaves a closed chain with one document of the tenant, and an open chain with two. Returns the store and the first backup.
async fn back_up_twice(cluster: &Cluster) -> anyhow::Result<[String; 2]> {
    let store = back_up(cluster).await?;
    let first = backed_up(cluster, 0).await?;
    write(cluster, "acme").await?;
    run(cluster, &["backup", "now", "--full"]).await?;
    backed_up(cluster, first).await?;
    Ok([store, first.to_string()])
}

async fn retire_versions(cluster: &mut Cluster, server: &KeyServer, key: &str) -> anyhow::Result<()> {
    // An open tenant and its backups follow by themselves.
    server.ask("rotate", key);
    until_retirable(cluster, &[key, "--old-versions"]).await?;
    server.ask("retire", key);

    make_idle(cluster, "acme", "busy_shop").await?;
    server.ask("rotate", key);
    let can_retire = ["kms", "can-retire", key, "--old-versions"];
    let obstacles = cluster.coffer(&can_retire).await?.ended_with(1)?.stdout;
    ensure!(obstacles.contains("the tenant acme may need an older version"), "{obstacles}");
    run(cluster, &["backup", "rewrap", "--from", key]).await?;
    run(cluster, &can_retire).await?;
    server.ask("retire", key);
    ensure!(count(cluster, "acme").await? == Ok(2));
    Ok(())
}

async fn restore(cluster: &mut Cluster, [store, backup]: &[String; 2]) -> anyhow::Result<()> {
    cluster.restore(&["--from", store, "--backup", backup]).await?;
    assert_eq!(count(cluster, "acme").await?, Ok(1));
    Ok(())
}
