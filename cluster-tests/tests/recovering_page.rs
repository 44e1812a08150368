//! Follows `docs/recovering.md` as it is written, for a replica set with TLS, logins, backups and tenants.

use std::time::Duration;

use anyhow::ensure;
use bson::doc;
use coffer_client::status::MemberState;
use coffer_client::tenants::TenantState;
use coffer_client::{Isolation, Transaction};
use coffer_cluster_tests::cli::CliOutput;
use coffer_cluster_tests::files::copy_folder;
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants};

use crate::advice::start_with_roles;
use crate::shell::{Shell, blocks};
use crate::tenants::{all_are, create};

const PAGE: &str = include_str!("../../docs/recovering.md");
const SOON: Duration = Duration::from_secs(60);

/// The exit statuses of `cofferd`.
const USAGE: i32 = 2;
const FOREIGN: i32 = 76;
const REVOKED: i32 = 77;

async fn coffer(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    Ok(cluster.coffer(arguments).await?.succeeded()?.stdout)
}

/// Runs commands of the page for the survivor, member 1.
async fn follow(cluster: &Cluster, commands: &str) -> anyhow::Result<CliOutput> {
    let mut values = vec![
        ("/etc/coffer/cofferd.toml", cluster.member(1).config().display().to_string()),
        ("members/certs", "certs".to_owned()),
    ];
    for (id, host, address) in [(4, "db4", "db4:27101"), (5, "db5", "db5:27101")] {
        let member = cluster.members().iter().find(|member| member.id() == id);
        values.extend(member.map(|member| (address, member.address().to_owned())));
        values.push((host, "127.0.0.1".to_owned()));
    }
    Shell::of_operator(cluster, values)?.run(commands).await
}

/// Inserts one document into each of two databases, in one transaction.
async fn commit(cluster: &Cluster) -> anyhow::Result<()> {
    let work = |transaction: Transaction| async move {
        for database in ["north", "south"] {
            transaction.database(database).collection("c").insert_one(doc! {}).await?;
        }
        Ok(())
    };
    Ok(cluster.client()?.with_transaction(Isolation::Serializable, work).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_becomes_a_healthy_set_of_three_and_a_lost_member_does_no_harm() -> anyhow::Result<()> {
    let [show, make_new_set, certify, add] = blocks(PAGE)?;
    let builder = ClusterBuilder::new("recovering").quick_elections().scheduled_work();
    let mut cluster = start_with_roles(builder, &["projectOwner"]).await?;
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    coffer(&cluster, &["backup", "set", "--to", &store]).await?;
    coffer(&cluster, &["backup", "now"]).await?;
    let mut keys = Vec::new();
    for name in ["open", "locked", "leaving"] {
        keys.push(create(&cluster, name).await?);
        coffer(&cluster, &["insert", &format!("{name}_shop.c"), "{}"]).await?;
    }
    cluster.kms().admin().disable(&keys[1])?;
    all_are(&cluster, "locked", TenantState::Revoked).await?;
    cluster.client()?.tenants().erase("leaving", None).await?;
    cluster.wait_converged(SOON).await?;

    // Only the lost members and the backups get these writes.
    cluster.member_mut(1).kill();
    coffer(&cluster, &["insert", "open_shop.c", "{}"]).await?;
    commit(&cluster).await?;
    let key = keys[0].to_string();
    coffer(&cluster, &["tenant", "create", "late", "--key", &key, "--databases", "late_*"]).await?;
    coffer(&cluster, &["insert", "late_shop.c", "{}"]).await?;
    coffer(&cluster, &["backup", "flush"]).await?;

    let refused = follow(&cluster, make_new_set).await?.ended_with(USAGE)?;
    ensure!(refused.stderr.contains("member 2 still runs"), "{refused:?}");
    cluster.kill_all()?;
    let compare = format!("{} --compare {}", make_new_set.trim(), cluster.member(2).data_dir().display());
    let refused = follow(&cluster, &compare).await?.ended_with(USAGE)?;
    ensure!(refused.stderr.contains("is further"), "{refused:?}");
    cluster.kms().disable()?;
    follow(&cluster, make_new_set).await?.ended_with(REVOKED)?;
    cluster.kms().enable()?;

    let shown = follow(&cluster, show).await?.succeeded()?.stdout;
    ensure!(shown.contains("member 1 in") && shown.contains("the backups: log index"), "{shown}");
    ensure!(shown.contains(&format!(", in {store}")), "{shown}");
    let done = follow(&cluster, make_new_set).await?.succeeded()?.stdout;
    ensure!(done.contains("ids from 4 on") && !done.contains("took 0 entries"), "{done}");
    let lost = [2, 3].map(|id| cluster.member(id).config());
    let first_members = cluster
        .members()
        .iter()
        .map(|member| format!("{{ id = {}, address = \"{}\" }}", member.id(), member.address()));
    let first_members = format!("[{}]", Vec::from_iter(first_members).join(", "));
    cluster.forget(2);
    cluster.forget(3);
    cluster.member_mut(1).start()?;
    cluster.wait_serving(SOON).await?;

    for id in [4, 5] {
        // The page copies the survivor's configuration, which still names the lost members.
        cluster.new_member(id)?.configure(|settings| _ = settings.raw("cluster.members", &first_members))?;
        // This configures the member for TLS. The page makes the certificate.
        cluster.certify(id).await?;
        std::fs::remove_file(cluster.pem(&format!("member-{id}")))?;
    }
    follow(&cluster, certify).await?.succeeded()?;
    for id in [4, 5] {
        cluster.member_mut(id).start()?;
        cluster.member(id).wait_state(MemberState::Serving, SOON).await?;
    }
    follow(&cluster, add).await?.succeeded()?;

    for config in lost {
        let ended =
            follow(&cluster, &format!("cofferd --config {}", config.display())).await?.ended_with(FOREIGN)?;
        ensure!(format!("{ended:?}").contains("can never rejoin"), "{ended:?}");
    }

    for (namespace, documents) in
        [("open_shop.c", "2"), ("late_shop.c", "1"), ("north.c", "1"), ("south.c", "1")]
    {
        ensure!(coffer(&cluster, &["count", namespace]).await?.trim() == documents, "{namespace}");
    }
    all_are(&cluster, "locked", TenantState::Revoked).await?;
    let leaving = cluster.client()?.tenants().describe("leaving").await?.tenants.remove(0);
    ensure!(leaving.erasure.is_some_and(|erasure| erasure.begun_ms == 0), "the erasure still waits");
    let audit_log = std::fs::read_to_string(cluster.member(1).data_dir().join("audit/audit-00000001.jsonl"))?;
    ensure!(audit_log.contains(r#""what":"recovered""#));
    coffer(&cluster, &["audit", "verify"]).await?;
    commit(&cluster).await?;
    invariants::hashes_agree(&mut cluster, "north", SOON).await?;
    coffer(&cluster, &["backup", "flush"]).await?;
    coffer(&cluster, &["backup", "verify"]).await?;
    cluster.finish_expecting(&["tenant_revoked", "other_founding"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_recovery_leaves_out_the_backups_that_the_first_has_left_behind() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("recovering-twice").quick_elections().start().await?;
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    coffer(&cluster, &["backup", "set", "--to", &store]).await?;
    coffer(&cluster, &["backup", "now"]).await?;
    coffer(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.wait_converged(SOON).await?;
    cluster.member_mut(1).kill();
    for _ in 0..40 {
        cluster.client()?.database("shop").collection("c").insert_one(doc! {}).await?;
    }
    cluster.join(4).await?;
    coffer(&cluster, &["backup", "flush"]).await?;
    cluster.kill_all()?;
    [2, 3, 4].into_iter().for_each(|id| cluster.forget(id));
    let copy = cluster.folder().join("copy");
    copy_folder(&cluster.member(1).data_dir(), &copy)?;
    let with_backups = ["recover", "--make-new-set", "--data-dir", &copy.display().to_string()];
    let done = cluster.member(1).cofferd(&with_backups).await?.succeeded()?.stdout;
    ensure!(done.contains("ids from 5 on"), "only the backups know of member 4: {done}");

    cluster.member(1).cofferd(&["recover", "--make-new-set", "--without-backups"]).await?.succeeded()?;
    // An interruption just before the end of a recovery leaves this file.
    std::fs::write(cluster.member(1).data_dir().join("RECOVERING"), "1")?;
    let refusal = cluster.member_mut(1).start_refused(FOREIGN, SOON).await?;
    ensure!(refusal.contains("run `cofferd recover --make-new-set` again"), "{refusal}");
    let done = cluster.member(1).cofferd(&["recover", "--make-new-set"]).await?.succeeded()?.stdout;
    ensure!(done.contains("took 0 entries") && done.contains("another history"), "{done}");
    cluster.member_mut(1).start()?;
    ensure!(coffer(&cluster, &["count", "shop.c"]).await?.trim() == "1");
    cluster.finish_expecting(&["backup_diverged"])
}
