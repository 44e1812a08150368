//! A replica set with its key in Vault, and a standby key in a KMIP server.

use anyhow::ensure;
use coffer_cluster_tests::kms::{KeyServer, log_in_to};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_proto::v1::MemberState;

use super::{SOON, back_up, backed_up, inventory_says, run};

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
        scene.standby_opens("1 chain").await?;
        scene.write().await?;
        Ok(scene)
    }

    fn vault(&self, command: &str) {
        let vault = self.cluster.key_server().expect("the set was built with one");
        vault.ask(command, &vault.key);
    }

    async fn write(&mut self) -> anyhow::Result<()> {
        super::write(&self.cluster, &mut self.documents).await
    }

    async fn standby_is(&self, verdict: &str) -> anyhow::Result<()> {
        self.cluster
            .wait_keys(verdict, SOON, |key| {
                key.regions.iter().any(|one| one.region == "standby" && one.verdict == verdict)
            })
            .await
    }

    /// Waits until the inventory says that the standby key opens all members, and `chains`.
    async fn standby_opens(&self, chains: &str) -> anyhow::Result<()> {
        let text =
            format!("{} (standby)\n  opens the data of members 1, 2, 3\n  opens {chains}", self.kmip.key);
        inventory_says(&self.cluster, &text).await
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
    inventory_says(&scene.cluster, &scene.kmip.key).await?;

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
    scene.standby_opens("2 chains").await?;

    run(&scene.cluster, &["kms", "remove-standby"]).await?;
    scene.cluster.wait_keys("no standby key", SOON, |key| key.regions.len() == 1).await?;
    backed_up(&scene.cluster, known).await?;
    scene.store_names_standby(false).await?;
    inventory_says(&scene.cluster, &format!("{}\n  opens copies of disks or backups", scene.kmip.key))
        .await?;
    scene.write().await?;
    scene.cluster.finish_expecting(&["standby", "CK00"])
}
