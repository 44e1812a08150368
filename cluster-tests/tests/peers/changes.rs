//! Members keep trusting each other while keys and members change, and KMS fails.

use anyhow::ensure;
use coffer_cluster_tests::dev_kms::{DevKms, HOME_REGION};
use coffer_cluster_tests::own_kms::own_kms;
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{ClusterBuilder, invariants};
use coffer_keyring::kms::Region;
use coffer_proto::v1::MemberState;
use coffer_testkit::seeded;

use super::{SOON, keys_required, nothing_failed, restart, run};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_kms_follows_restarted_peers_and_a_new_leader() -> anyhow::Result<()> {
    let mut cluster =
        ClusterBuilder::new("peers-outage").quick_elections().default_probes().prepare_secured().await?;
    let kms = own_kms(&mut cluster)?;
    cluster.start_secured().await?;
    keys_required(&cluster).await?;
    kms[&3].outage(&Region::parse(HOME_REGION)?)?;
    for id in [1, 2] {
        restart(&mut cluster, id, |_| {}).await?;
    }
    // It misses the new member, and then hears of its key from the others.
    cluster.client()?.admin().transfer_leader(Some(1)).await?;
    cluster.member_mut(3).freeze()?;
    cluster.join(4).await?;
    let admin = cluster.member(1).client()?.admin();
    admin.promote_member(4).await?;
    admin.transfer_leader(Some(4)).await?;
    cluster.member_mut(3).thaw()?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish_expecting(&["CK0010"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_that_cannot_use_the_customer_key_is_refused() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("peers-other-key").members(1).start_secured().await?;
    keys_required(&cluster).await?;
    let other = DevKms::create(&cluster.folder().join("other-kms"))?;
    for (id, is_encrypted) in [(2, true), (3, false)] {
        cluster.new_member(id)?.configure(|settings| {
            settings
                .raw("encryption.enabled", is_encrypted)
                .text("encryption.cmk_arn", &other.cmk().to_string());
            settings.text("encryption.local_dir", &other.dir().display().to_string());
        })?;
        cluster.certify(id).await?;
        cluster.member_mut(id).start()?;
        let address = cluster.member(id).address();
        cluster.member(id).wait_state(MemberState::Serving, SOON).await?;
        let refused =
            cluster.member(1).client()?.admin().add_member(id, address).await.unwrap_err().to_string();
        ensure!(refused.contains("would get no data") && refused.contains("customer key"), "{refused}");
        ensure!(cluster.member(id).status().await?.last_log_index == 0);
        cluster.member_mut(id).kill();
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_are_replaced_and_encryption_is_switched_without_a_failed_call() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("peers-keys")
        .quick_elections()
        .settings(|settings| _ = settings.raw("encryption.allow_off", true));
    let mut cluster = builder.start_secured().await?;
    run(&cluster, &["user", "grant", "CN=operator", "projectOwner"]).await?;
    keys_required(&cluster).await?;
    let load =
        Load::start(&cluster.client()?, &LoadOptions { writers: 2, ..LoadOptions::default() }, &mut seeded());
    run(&cluster, &["keys", "rotate-master", "--wait"]).await?;
    // Closes the connections that were made with the earlier keys.
    cluster.members_mut().iter_mut().try_for_each(|member| member.reload())?;
    load.progress(100, SOON).await?;
    restart(&mut cluster, 2, |_| {}).await?;
    run(&cluster, &["encryption", "disable", "--yes", "--wait"]).await?;
    run(&cluster, &["encryption", "enable", "--wait"]).await?;
    keys_required(&cluster).await?;
    nothing_failed(&mut cluster, load).await?;
    cluster.finish()
}
