//! Tenants on real members. Backlogs, images and power failures are tested in `coffer-storage`.

mod backups;
mod batches;
#[cfg(any(feature = "simulation", feature = "bench"))]
pub(crate) mod checker;
mod commands;
mod conformance;
mod damage;
pub(crate) mod erasure;
#[cfg(any(feature = "simulation", feature = "bench"))]
mod life;
mod limits;
#[cfg(any(feature = "simulation", feature = "bench"))]
mod locked;
mod many;
mod neighbours;
mod restores;
mod roles;
#[cfg(any(feature = "simulation", feature = "bench"))]
mod search;
mod services;
mod shared_probes;
mod speed;
mod twins;

use std::time::Duration;

use anyhow::Context;
use bson::{Document, doc};
use coffer_client::tenants::{Tenant, TenantDetails, TenantState, cleanup_end_ms, receipt};
use coffer_client::{Client, ClientOptions, InsertManyOptions};
use coffer_cluster_tests::mongo_connection::{MongoConnection, Refusal};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_keyring::kms::{KeyName, Region};

const SOON: Duration = Duration::from_secs(60);

/// `TenantKeyRevoked`, `TenantKeyUnavailable`, `TenantSuspended` and `TenantQuotaExceeded`.
const REVOKED: i32 = 770_000_001;
const UNAVAILABLE: i32 = 770_000_002;
const SUSPENDED: i32 = 770_000_003;
const OVER_QUOTA: i32 = 770_000_004;

const MARKER: &str = "q7Zk-only-acme-may-read-Wd93";
const OF_THE_SET: &str = "h2Xp-the-set-may-read-Lm58";

/// Of the tenants' keys: its outage leaves the replica set's key alone.
const REGION: &str = "ap-south-1";

fn marked(ids: std::ops::Range<i32>) -> Vec<Document> {
    ids.map(|id| doc! { "_id": id, "text": format!("{MARKER} {id}"), "pad": "x".repeat(200) }).collect()
}

fn builder(name: &str) -> ClusterBuilder {
    ClusterBuilder::new(name).settings(|settings| _ = settings.text("backup.ship_interval", "200ms"))
}

/// A replica set with the members' own times, and a client that waits for a busy machine.
async fn with_defaults(builder: ClusterBuilder) -> anyhow::Result<(Cluster, Client)> {
    let cluster = builder.default_clocks().start().await?;
    let client = cluster.client_with(ClientOptions { deadline: SOON, ..ClientOptions::default() })?;
    client.database("plain").collection("c").insert_one(doc! {}).await?;
    Ok((cluster, client))
}

/// Runs `coffer`, which must succeed, and returns its output.
async fn run(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    Ok(cluster.coffer(arguments).await?.succeeded()?.stdout)
}

fn new_key(cluster: &Cluster) -> anyhow::Result<KeyName> {
    Ok(cluster.kms().admin().create(&Region::parse(REGION)?, false)?)
}

/// Creates a tenant with a new key, and the databases whose names begin with its own.
pub(crate) async fn create(cluster: &Cluster, name: &str) -> anyhow::Result<KeyName> {
    create_for(cluster, name, &format!("{name}_*")).await
}

async fn create_for(cluster: &Cluster, name: &str, databases: &str) -> anyhow::Result<KeyName> {
    let key = new_key(cluster)?;
    let client = cluster.client()?;
    // The release is in force a moment after the start.
    client.database("plain").collection("c").insert_one(doc! {}).await?;
    run(cluster, &["tenant", "create", name, "--key", &key.to_string(), "--databases", databases, "--yes"])
        .await?;
    all_are(cluster, name, TenantState::Open).await?;
    Ok(key)
}

/// Runs a command on the first member, and returns its reply, also if that is an error.
async fn command(cluster: &Cluster, database: &str, mut command: Document) -> anyhow::Result<Document> {
    command.insert("$db", database);
    match MongoConnection::open(cluster.member(1).address()).await?.run(&command, None).await {
        Ok(reply) => Ok(reply),
        Err(error) => Ok(error.downcast::<Refusal>()?.0),
    }
}

/// Restarts all members, and waits until the tenant is idle. The members must have more tenants than they keep keys for.
async fn make_idle(cluster: &mut Cluster, name: &str, busy_database: &str) -> anyhow::Result<()> {
    cluster.stop_all().await?;
    cluster.start_all()?;
    cluster.client()?.database(busy_database).collection("c").insert_one(doc! {}).await?;
    all_are(cluster, name, TenantState::Idle).await.map(drop)
}

/// Waits until no member has the start of the log.
async fn until_purged(cluster: &Cluster) -> anyhow::Result<()> {
    for member in cluster.members() {
        wait_for("the purge", SOON, async || {
            let status = member.status().await.map_err(|error| error.to_string())?;
            if status.purged_index > 0 { Ok(()) } else { Err(format!("{status:?}")) }
        })
        .await?;
    }
    Ok(())
}

/// Replaces a member by one that needs a snapshot. The caller has done something that purges the log.
async fn replace(cluster: &mut Cluster, old: u64, new: u64) -> anyhow::Result<()> {
    until_purged(cluster).await?;
    cluster.join(new).await?;
    let admin = cluster.client()?.admin();
    let promoted = async || admin.promote_member(new).await.map(drop).map_err(|error| error.to_string());
    wait_for("a promotion", SOON, promoted).await?;
    if cluster.leader().await? == old {
        run(cluster, &["member", "transfer-leader", &new.to_string()]).await?;
    }
    let removed = async || admin.remove_member(old).await.map(drop).map_err(|error| error.to_string());
    wait_for("a removal", SOON, removed).await?;
    cluster.member_mut(old).kill();
    cluster.forget(old);
    assert!(cluster.member(new).output().contains("snapshot received"));
    Ok(())
}

/// Waits until a tenant has this state on every member.
pub(crate) async fn all_are(cluster: &Cluster, name: &str, state: TenantState) -> anyhow::Result<Tenant> {
    until(cluster, name, |tenant| tenant.members.iter().all(|member| member.state() == state)).await
}

async fn until(cluster: &Cluster, name: &str, holds: impl Fn(&Tenant) -> bool) -> anyhow::Result<Tenant> {
    let tenants = cluster.client()?.tenants();
    wait_for(&format!("the state of the tenant {name}"), SOON, async || {
        let tenant = tenants.list(name).await.map_err(|error| error.to_string())?.remove(0);
        if holds(&tenant) { Ok(tenant) } else { Err(format!("{:?}", tenant.members)) }
    })
    .await
}

/// The number of documents in the collection `c`, or the code of the refusal.
async fn count(cluster: &Cluster, database: &str) -> anyhow::Result<Result<i32, i32>> {
    match cluster.client()?.database(database).run_command(&doc! { "count": "c" }).await {
        Ok(reply) => Ok(Ok(reply.get_i32("n")?)),
        Err(error) => Ok(Err(error.code().ok_or(error)?)),
    }
}

/// Lets the first write to a database `NAME_...` create the tenant NAME.
pub(crate) async fn set_rule(cluster: &Cluster) -> anyhow::Result<()> {
    // The release is in force a moment after the start.
    cluster.client()?.database("plain").collection("c").insert_one(doc! {}).await?;
    run(cluster, &["tenant", "rule", "{tenant}_*"]).await.map(drop)
}

async fn insert(cluster: &Cluster, database: &str, documents: Vec<Document>) -> anyhow::Result<()> {
    let collection = cluster.client()?.database(database).collection("c");
    Ok(collection.insert_many(documents, InsertManyOptions::default()).await.map(drop)?)
}

pub(crate) async fn until_details(
    cluster: &Cluster,
    name: &str,
    holds: impl Fn(&TenantDetails) -> bool,
) -> anyhow::Result<TenantDetails> {
    let tenants = cluster.client()?.tenants();
    wait_for(&format!("the details of the tenant {name}"), SOON, async || {
        let details = tenants.describe(name).await.map_err(|error| error.to_string())?.tenants.remove(0);
        if holds(&details) { Ok(details) } else { Err(format!("{details:?}")) }
    })
    .await
}

/// Waits until a tenant's former keys are destroyed on all members and in all backups.
async fn until_cleaned(cluster: &Cluster, name: &str) -> anyhow::Result<()> {
    until_details(cluster, name, |details| cleanup_end_ms(details).is_some()).await.map(drop)
}

/// The present moment, as a log index that the backups have.
async fn moment(cluster: &Cluster) -> anyhow::Result<String> {
    Ok(cluster.client()?.backups().ship_log().await?.shipped_index.to_string())
}

/// The statement of a tenant's receipt, after a check of its signature.
pub(crate) async fn receipt(cluster: &Cluster, name: &str) -> anyhow::Result<serde_json::Value> {
    let tenants = cluster.client()?.tenants();
    let file = receipt::to_json(&tenants.receipt(name).await?).to_string();
    receipt::verify(&file, &tenants.policy().await?.receipt_public_key)?.context("the signature is wrong")
}
