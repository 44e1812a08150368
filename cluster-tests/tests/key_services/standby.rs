//! A replica set with its key in Vault, and a standby key in a KMIP server.

use anyhow::ensure;
use bson::doc;
use coffer_client::CountOptions;
use coffer_cluster_tests::kms::{KeyServer, log_in_to};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_proto::v1::MemberState;

use super::{SOON, back_up, backed_up, run};

struct Scene {
    cluster: Cluster,
    kmip: KeyServer,
    store: String,
    documents: u64,
}

impl Scene {
    /// The backup is older than the standby key, and no configuration names that.
    async fn start() -> anyhow::Result<Self> {
        let kmip = KeyServer::start("kmip");
        let builder = ClusterBuilder::new("standby").key_server(KeyServer::start("vault"));
        let cluster = builder.settings(|settings| log_in_to(settings, &kmip)).start().await?;
        let store = back_up(&cluster).await?;
        run(&cluster, &["kms", "set-standby", &kmip.key]).await?;
        let mut scene = Self { cluster, kmip, store, documents: 0 };
        scene.standby_is("accessible").await?;
        scene
            .inventory(&format!(
                "{} (standby)\n  opens the data of members 1, 2, 3\n  opens 1 chain",
                scene.kmip.key
            ))
            .await?;
        scene.write().await?;
        Ok(scene)
    }

    fn vault(&self, command: &str) {
        let vault = self.cluster.key_server().expect("the set was built with one");
        vault.ask(command, &vault.key);
    }

    async fn write(&mut self) -> anyhow::Result<()> {
        let orders = self.cluster.client()?.database("shop").collection("orders");
        orders.insert_one(doc! {}).await?;
        self.documents += 1;
        ensure!(orders.count(&doc! {}, CountOptions::default()).await?.count == self.documents);
        Ok(())
    }

    async fn standby_is(&self, verdict: &str) -> anyhow::Result<()> {
        self.cluster
            .wait_keys(verdict, SOON, |key| {
                key.regions.iter().any(|one| one.region == "standby" && one.verdict == verdict)
            })
            .await
    }

    async fn inventory(&self, text: &str) -> anyhow::Result<()> {
        wait_for(text, SOON, async || {
            let list =
                run(&self.cluster, &["kms", "inventory"]).await.map_err(|error| format!("{error:#}"))?;
            if list.contains(text) { Ok(()) } else { Err(list) }
        })
        .await
    }

    /// What opens the store, as a machine without the replica set sees it.
    async fn store_names_standby(&self, wanted: bool) -> anyhow::Result<()> {
        wait_for("the heads of the chains", SOON, async || {
            let found =
                std::process::Command::new("grep").args(["-rlF", &self.kmip.key, &self.store]).output();
            let found = found.map_err(|error| error.to_string())?;
            if found.status.success() == wanted { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_starts_members_in_an_outage_and_restores_a_lost_key_but_ends_no_revocation() -> anyhow::Result<()>
{
    let mut scene = Scene::start().await?;
    scene.store_names_standby(true).await?;

    scene.vault("outage");
    scene.cluster.kill_all()?;
    scene.cluster.start_all()?;
    scene
        .cluster
        .wait_keys("the standby key", SOON, |key| key.region == "standby" && key.failed_over)
        .await?;
    scene.cluster.wait_serving(SOON).await?;
    scene.write().await?;
    run(&scene.cluster, &["backup", "flush"]).await?;
    scene.vault("mend");
    scene
        .cluster
        .wait_keys("the customer key", SOON, |key| key.region == "vault" && !key.failed_over)
        .await?;

    scene.vault("delete");
    scene.cluster.all_exited(SOON).await?;
    scene.vault("outage");
    scene.cluster.start_all()?;
    scene.cluster.wait_keys("an outage after the denial", SOON, |key| key.verdict == "unreachable").await?;
    for member in scene.cluster.members() {
        member.wait_state(MemberState::Sealed, SOON).await?;
        ensure!(member.key().await.map_err(anyhow::Error::msg)?.regions.len() == 1, "only Vault is asked");
    }
    scene.inventory(&scene.kmip.key).await?;

    for member in scene.cluster.members_mut() {
        member.configure(|settings| {
            _ = settings.text("encryption.cmk_arn", &scene.kmip.key).raw("encryption.regions", "[]")
        })?;
    }
    scene.cluster.restore(&["--from", &scene.store]).await?;
    scene.write().await?;
    scene.cluster.finish_expecting(&["customer key", "CK00"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn its_outage_delays_nothing_and_its_removal_replaces_what_it_opened() -> anyhow::Result<()> {
    let mut scene = Scene::start().await?;
    scene.kmip.ask("outage", &scene.kmip.key);
    run(&scene.cluster, &["keys", "rotate-master", "--wait"]).await?;
    let known = backed_up(&scene.cluster, 0).await?;
    run(&scene.cluster, &["backup", "now", "--full"]).await?;
    let known = backed_up(&scene.cluster, known).await?;
    scene.standby_is("unreachable").await?;
    let validated = run(&scene.cluster, &["kms", "validate"]).await?;
    ensure!(validated.contains("the standby key"), "{validated}");

    scene.kmip.ask("mend", &scene.kmip.key);
    scene.standby_is("accessible").await?;
    scene
        .inventory(&format!(
            "{} (standby)\n  opens the data of members 1, 2, 3\n  opens 2 chains",
            scene.kmip.key
        ))
        .await?;

    run(&scene.cluster, &["kms", "remove-standby"]).await?;
    scene.cluster.wait_keys("no standby key", SOON, |key| key.regions.len() == 1).await?;
    backed_up(&scene.cluster, known).await?;
    scene.store_names_standby(false).await?;
    scene.inventory(&format!("{}\n  opens copies of disks or backups", scene.kmip.key)).await?;
    scene.write().await?;
    scene.cluster.finish_expecting(&["standby", "CK00"])
}
