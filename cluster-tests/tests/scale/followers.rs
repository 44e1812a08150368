//! Followers leave their databases closed during small writes, and can still take over at once. A new member needs few syncs for
//! each tenant.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Result, ensure};
use bson::doc;
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::meters::{OPEN_DATABASES, OPENINGS, SYNCS};
use coffer_cluster_tests::tenant_set::{
    KEY_REGION, LONG, SOON, TenantSet, collection, for_each, size, tenant_names,
};
use coffer_cluster_tests::{ClusterBuilder, wait_for};
use coffer_keyring::kms::Region;

use super::limits::Limits;

/// The member that leads until it is killed.
const LEADER: u64 = 1;
const FOLLOWERS: [u64; 2] = [2, 3];
const NEW: u64 = 9;

/// Creates tenants and plain databases, and closes all of them by a restart, after which `LEADER` leads. Returns their names.
async fn create_closed(set: &mut TenantSet, tenants: usize, plain: usize) -> Result<Vec<String>> {
    set.add_tenants(0..tenants, &set.new_key()?).await?;
    let databases = [tenant_names(tenants), set.add_plain_databases(plain).await?].concat();
    set.checkpoint().await?;
    set.cluster.stop_all().await?;
    set.cluster.start_all()?;
    wait_for("the first member to lead", LONG, async || match set.cluster.wait_serving(LONG).await {
        Ok(LEADER) => Ok(()),
        _ => Err(format!("{:?}", set.client.admin().transfer_leader(Some(LEADER)).await)),
    })
    .await?;
    Ok(databases)
}

/// Returns the most databases that a follower has opened since it counted `openings_before`, or has open from earlier.
async fn opened_by_a_follower(set: &TenantSet, openings_before: &[f64]) -> Result<f64> {
    let mut most = 0.0_f64;
    for follower in FOLLOWERS {
        let opened = set.meters.of(follower, OPENINGS).await? - openings_before[follower as usize - 1];
        // The admin database is always open.
        let open = set.meters.of(follower, OPEN_DATABASES).await? - 1.0;
        eprintln!("member {follower} has opened {opened} databases for the writes, and has {open} open");
        most = most.max(opened).max(open);
    }
    Ok(most)
}

/// Kills `LEADER`, and waits until the client has found the next leader.
async fn fail_over(set: &mut TenantSet) -> Result<()> {
    ensure!(set.cluster.leader().await? == LEADER, "the leader has changed before it was killed");
    set.cluster.member_mut(LEADER).kill();
    set.meters.remove(LEADER);
    set.cluster.wait_serving(SOON).await?;
    set.client.database("plain").collection("c").find_one(&doc! {}, Default::default()).await?;
    Ok(())
}

/// Adds a member, and counts the syncs for its copy on both sides, and then its own syncs until all databases have new keys.
async fn measure_new_member(set: &mut TenantSet, databases: &[String], limits: &mut Limits) -> Result<()> {
    // The drop purges the log, so that the new member needs a copy.
    set.checkpoint().await?;
    set.wait_until_quiet().await?;
    let leader = set.cluster.leader().await?;
    let applied = set.cluster.member(leader).status().await?.applied_index;
    let joining = set.cluster.new_member(NEW)?;
    set.meters.add(joining)?;
    joining.start()?;
    let new = set.cluster.member(NEW);
    wait_for("the new member to answer", SOON, async || {
        new.status().await.map_err(|error| error.to_string())
    })
    .await?;
    let syncs = async || tokio::try_join!(set.meters.of(leader, SYNCS), set.meters.of(NEW, SYNCS));
    let count = databases.len() as f64;

    let (sender_before, receiver_before) = syncs().await?;
    let began = Instant::now();
    set.client.admin().add_member(NEW, new.address()).await?;
    wait_for("the copy", LONG, async || match new.status().await {
        Ok(status) if status.applied_index >= applied => Ok(()),
        other => Err(format!("{:?}", other.map(|status| status.applied_index))),
    })
    .await?;
    let (sender_after, receiver_after) = syncs().await?;
    let sender = sender_after - sender_before;
    let receiver = receiver_after - receiver_before;
    eprintln!(
        "the copy: {:.0?}, {sender} syncs on the leader, {receiver} on the new member",
        began.elapsed()
    );
    ensure!(new.output().contains("snapshot received"), "the new member has only replayed the log");
    limits.check("syncs to copy a database, on both sides", (sender + receiver) / count, 2.0);

    let began = Instant::now();
    // Reading each database on the new member includes the work that the member might leave for the first use.
    for_each(databases, async |name| {
        let hash =
            async || new.state_hash(name, applied).await.map(drop).map_err(|error| format!("{error:#}"));
        wait_for("a database on the new member", LONG, hash).await
    })
    .await?;
    wait_for("the former keys to be destroyed", LONG, async || {
        let keys = new.keys().await.map_err(|error| error.to_string())?.keys;
        let former = keys.iter().filter(|key| key.level == "database" && !key.current);
        match BTreeSet::from_iter(former.map(|key| &key.id)).len() {
            0 => Ok(()),
            left => Err(format!("{left} databases have a former key")),
        }
    })
    .await?;
    eprintln!("the new keys: {:.0?}", began.elapsed());
    set.wait_until_quiet().await?;
    let for_keys = set.meters.of(NEW, SYNCS).await? - receiver_after;
    limits.check("syncs to open a copied database and give it a new key", for_keys / count, 15.0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_with_closed_databases_takes_over_while_the_key_service_is_down() -> Result<()> {
    const TENANTS: usize = 16;
    let builder = ClusterBuilder::new("closed-followers")
        .quick_elections()
        .settings(|settings| _ = settings.text("storage.expiry_interval", "1s"));
    let mut set = TenantSet::start(builder).await?;
    // With so few keys, a follower keeps the key of a tenant only because that tenant is active. The limit applies from the restart on: a
    // tenant that is evicted before its first writes gets a backlog that every later start must apply.
    for member in set.cluster.members_mut() {
        member.configure(|settings| _ = settings.raw("encryption.tenant_keys", 2))?;
    }
    // Only the next leader deletes expired documents.
    set.cluster
        .member_mut(LEADER)
        .configure(|settings| _ = settings.text("storage.expiry_interval", "1h"))?;
    // A member with up to 64 databases opens them all.
    let databases = create_closed(&mut set, TENANTS, 52).await?;
    let openings = set.meters.each(OPENINGS).await?;
    set.write_to_each(&databases).await?;
    // The first database is a tenant's, and the last one is plain.
    let expiring = [databases[0].clone(), databases[databases.len() - 1].clone()];
    set.add_due_documents(&expiring).await?;
    set.wait_until_applied().await?;
    for name in &databases[..TENANTS] {
        wait_for("all members to have a tenant's key", SOON, async || {
            let tenant = set.client.tenants().list(name).await.map_err(|error| error.to_string())?.remove(0);
            let is_open = tenant.members.iter().all(|member| member.state() == TenantState::Open);
            if is_open { Ok(()) } else { Err(format!("{tenant:?}")) }
        })
        .await?;
    }
    assert_eq!(opened_by_a_follower(&set, &openings).await?, 0.0);

    set.cluster.kms().admin().outage(&Region::parse(KEY_REGION)?)?;
    fail_over(&mut set).await?;
    // No request has opened these databases on the new leader, so only their backlogs have the due documents.
    set.wait_for_expiries(expiring.len(), SOON).await?;
    for name in &expiring {
        let documents = set.client.database(name).collection(collection(0));
        assert_eq!(documents.find_one(&doc! { "_id": -1 }, Default::default()).await?, None);
    }
    set.read_each(&databases, 1).await?;
    set.write_to_each(&databases).await?;
    set.read_each(&databases, 2).await?;
    set.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `make scale STEP=followers`"]
async fn followers_and_new_members_do_little_for_each_database() -> Result<()> {
    let tenants = size("TENANTS", 3000)?;
    let mut limits = Limits::default();
    let builder = ClusterBuilder::new("followers").default_clocks();
    let memory = format!("{}MiB", size("MEMORY_MIB", 3072)?);
    let mut set =
        TenantSet::start(builder.settings(|settings| _ = settings.text("limits.memory", &memory))).await?;
    let databases = create_closed(&mut set, tenants, size("PLAIN", tenants / 10)?).await?;
    set.wait_until_quiet().await?;

    let openings = set.meters.each(OPENINGS).await?;
    set.write_to_each(&databases).await?;
    set.wait_until_applied().await?;
    set.wait_until_quiet().await?;
    let percent = 100.0 * opened_by_a_follower(&set, &openings).await? / databases.len() as f64;
    limits.check("% of the databases that a follower opens for small writes", percent, 1.0);

    fail_over(&mut set).await?;
    let p99 = set.load(tenants, size("RATE", 300)?).run("the first calls after a failover", tenants).await?;
    limits.check("ms of the p99 of the first calls after a failover", p99.as_secs_f64() * 1e3, 100.0);
    set.read_each(&databases, 1).await?;
    eprintln!("all {} databases have their write after the failover", databases.len());

    set.meters.add(set.cluster.member_mut(LEADER))?;
    set.cluster.start_all()?;
    set.cluster.wait_serving(LONG).await?;
    measure_new_member(&mut set, &databases, &mut limits).await?;
    set.peak_memory()?;
    set.cluster.finish()?;
    limits.finish()
}
