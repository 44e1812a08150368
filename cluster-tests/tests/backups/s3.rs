//! A bucket of the emulator, which checks signatures, checksums, policies and locks.

use coffer_cluster_tests::invariants::identical_members;
use coffer_cluster_tests::kms::AwsKmsOptions;
use serde_json::json;

use super::{SOON, builder, finish, idle, run};

const STORE: &str = "s3://backups/a set+1";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_go_to_a_bucket_with_the_documented_permissions() -> anyhow::Result<()> {
    let mut cluster = builder("backup-s3").members(1).aws(AwsKmsOptions::default()).start().await?;
    let owner = cluster.aws().owner().clone();
    let endpoint = cluster.aws().emulator().url();
    let bucket = ["--s3-endpoint", &endpoint, "--region", "us-east-1"];
    let set = |url, more: &[&'static str]| [&["backup", "set", "--to", url], &bucket[..], more].concat();
    let allow = |actions: &[&str]| {
        let resources = ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"];
        let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": resources });
        let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
        owner.set_user_policy("member-1", "backups", &policy.to_string());
    };
    owner.create_bucket("backups");
    let refused = cluster.coffer(&set(STORE, &[])).await?;
    assert!(refused.status != 0 && refused.stderr.contains("AccessDenied"), "{refused:?}");

    let writing = ["s3:PutObject", "s3:GetObject", "s3:ListBucket", "s3:PutObjectRetention"];
    let deleting = ["s3:ListBucketVersions", "s3:DeleteObject", "s3:DeleteObjectVersion"];
    allow(&writing);
    run(&cluster, &set(STORE, &["--expire", "false"])).await?;
    idle(&cluster).await?;
    for database in ["gone", "locked", "shop"] {
        run(&cluster, &["insert", &format!("{database}.orders"), "{}"]).await?;
    }
    run(&cluster, &["backup", "now"]).await?;
    run(&cluster, &["db", "drop", "gone", "--yes"]).await?;
    assert_ne!(cluster.coffer(&["backup", "shred", "gone", "--yes"]).await?.status, 0);
    allow(&[&writing[..], &deleting].concat());
    run(&cluster, &["backup", "shred", "gone", "--yes"]).await?;

    let locked = "s3://backups/locked";
    run(&cluster, &set(locked, &["--lock", "compliance"])).await?;
    idle(&cluster).await?;
    run(&cluster, &["db", "drop", "locked", "--yes"]).await?;
    let refused = cluster.coffer(&["backup", "shred", "locked", "--yes"]).await?;
    assert!(refused.status != 0 && refused.stderr.contains("until"), "{refused:?}");
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    run(&cluster, &["backup", "flush"]).await?;
    run(&cluster, &["backup", "verify"]).await?;

    let before = identical_members(&mut cluster, SOON).await?;
    allow(&["s3:GetObject", "s3:ListBucket"]);
    cluster.restore(&[&["--from", locked], &bucket[..]].concat()).await?;
    assert_eq!(identical_members(&mut cluster, SOON).await?, before);
    cluster.member(1).cofferd(&[&["backup", "verify", STORE], &bucket[..]].concat()).await?.succeeded()?;
    finish(cluster, &[])
}
