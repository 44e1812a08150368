//! The advice on members whose data differs, in `docs/help/CK0052.md` and `docs/help/CK0082.md`.

use anyhow::ensure;
use bson::doc;
use coffer_client::{Isolation, Transaction};
use coffer_cluster_tests::ClusterBuilder;

use super::{
    SOON, check_count, replace, revoke, run, ship_log, start_with_roles, until_alert, until_hashes_agree,
};
use crate::key_services::back_up;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_member_whose_data_differs_is_found_by_its_hash_and_replaced() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-differences").chaos_build().quick_elections();
    let builder = builder.settings(|settings| _ = settings.text("storage.compare_interval", "1s"));
    let mut cluster = start_with_roles(builder, &["projectOwner"]).await?;
    for namespace in ["north.c", "south.c"] {
        run(&cluster, &["insert", namespace, "{}"]).await?;
    }
    back_up(&cluster).await?;
    revoke(&cluster, "projectOwner").await?;

    // For one transaction, member 3 runs with a bug that skips the transaction's writes to the second database.
    let restart = async |cluster: &mut coffer_cluster_tests::Cluster, environment| {
        let member = cluster.member_mut(3);
        member.terminate()?;
        member.exited(SOON).await?;
        member.set_environment(environment);
        member.start()?;
        cluster.wait_converged(SOON).await
    };
    restart(&mut cluster, vec![("COFFER_PLANTED_BUG".to_owned(), "skipped-section".to_owned())]).await?;
    let insert_into_both = |transaction: Transaction| async move {
        for database in ["north", "south"] {
            transaction.database(database).collection("c").insert_one(doc! {}).await?;
        }
        Ok(())
    };
    cluster.client()?.with_transaction(Isolation::Serializable, insert_into_both).await?;
    run(&cluster, &["insert", "south.c", "{}"]).await?;
    cluster.wait_converged(SOON).await?;
    restart(&mut cluster, Vec::new()).await?;
    until_alert(&cluster, "state_hash_differs", true).await?;

    // While member 2 is down, member 3 is the only follower that can test the backups.
    run(&cluster, &["member", "transfer-leader", "1"]).await?;
    cluster.member_mut(2).kill();
    ship_log(&cluster).await?;
    let tested = cluster.coffer(&["backup", "verify"]).await?.ended_with(1)?;
    ensure!(tested.stderr.contains("restore other data"), "{tested:?}");
    cluster.member_mut(2).start()?;
    cluster.wait_converged(SOON).await?;

    let hashes = cluster.coffer(&["hash", "south"]).await?.ended_with(1)?.stdout;
    let rows = hashes.lines().map(|line| Vec::from_iter(line.split(['│', '┆']).skip(1).map(str::trim)));
    let documents =
        Vec::from_iter(rows.filter(|row| row.first() == Some(&"south.c")).map(|row| (row[1], row[3])));
    ensure!(documents == [("1", "3"), ("2", "3"), ("3", "2")], "{hashes}");
    cluster.member_mut(3).kill();
    replace(&mut cluster, 3, 4).await?;
    until_hashes_agree(&cluster, "south").await?;
    check_count(&cluster, "south.c", 3).await?;
    run(&cluster, &["backup", "verify"]).await?;
    until_alert(&cluster, "backup_damaged", false).await?;
    cluster.finish_expecting(&["CK0052", "CK0082", "planted"])
}
