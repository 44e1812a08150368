//! What others do to a bucket of the emulator while it has backups.

use anyhow::Context;
use coffer_cluster_tests::kms::AwsKmsOptions;
use coffer_cluster_tests::kms::emulator::AccessKey;
use coffer_cluster_tests::{Cluster, wait_for};
use serde_json::json;

use super::{SOON, alert, builder, finish, idle, newer, run};

const STORE: &str = "s3://backups/set";

/// The permissions that the first release documented.
const RELEASED: [&str; 7] = [
    "s3:PutObject",
    "s3:GetObject",
    "s3:ListBucket",
    "s3:PutObjectRetention",
    "s3:ListBucketVersions",
    "s3:DeleteObject",
    "s3:DeleteObjectVersion",
];

/// One member with a document, and all documented permissions for a bucket that is not created yet.
async fn start(name: &str) -> anyhow::Result<Cluster> {
    let mut cluster = builder(name).members(1).aws(AwsKmsOptions::default()).prepare().await?;
    let file = cluster.folder().join("credentials").display().to_string();
    cluster.member_mut(1).environment("AWS_SHARED_CREDENTIALS_FILE", &file);
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    allow(&cluster, "member-1", &[&RELEASED[..], &["s3:GetObjectVersion"]].concat());
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "first"}"#]).await?;
    Ok(cluster)
}

fn allow(cluster: &Cluster, user: &str, actions: &[&str]) {
    let resources = ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"];
    let statement = json!({ "Effect": "Allow", "Action": actions, "Resource": resources });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    cluster.aws().owner().set_user_policy(user, "backups", &policy.to_string());
}

/// Sets the store, and returns the warnings.
async fn set(cluster: &Cluster, more: &[&str]) -> anyhow::Result<String> {
    let endpoint = cluster.aws().emulator().url();
    let set = ["backup", "set", "--to", STORE, "--s3-endpoint", &endpoint, "--region", "us-east-1"];
    Ok(cluster.coffer(&[&set, more].concat()).await?.succeeded()?.stderr)
}

/// Runs `cofferd backup`, which must end with `status`, and returns all its output.
async fn tool(cluster: &Cluster, command: &str, more: &[&str], status: i32) -> anyhow::Result<String> {
    let endpoint = cluster.aws().emulator().url();
    let tool = ["backup", command, STORE, "--s3-endpoint", &endpoint, "--region", "us-east-1"];
    let output = cluster.member(1).cofferd(&[&tool, more].concat()).await?.ended_with(status)?;
    Ok(output.stdout + &output.stderr)
}

/// The keys of the objects that a plain listing shows, and that contain `part`.
fn objects(cluster: &Cluster, part: &str) -> Vec<String> {
    let listed = cluster.aws().owner().s3("GET /backups?list-type=2", "", "");
    let keys = listed.split("<Key>").skip(1).filter_map(|rest| rest.split('<').next());
    keys.filter(|key| key.contains(part) && !key.contains("/probes/")).map(str::to_owned).collect()
}

/// Uploads a text object again as one part. As under SSE-KMS, the same bytes then have another ETag.
fn copy_with_another_tag(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let s3 = |method, query: &str, body: &str| {
        cluster.aws().owner().s3(&format!("{method} /backups/{key}{query}"), "", body)
    };
    let element = |text: &str, name: &str| {
        let rest = text.split(&format!("<{name}>")).nth(1).with_context(|| format!("{name} in {text}"))?;
        anyhow::Ok(rest.split('<').next().unwrap_or_default().to_owned())
    };
    let upload = format!("?uploadId={}", element(&s3("POST", "?uploads", ""), "UploadId")?);
    s3("PUT", &format!("{upload}&partNumber=1"), &s3("GET", "", ""));
    let tag = element(&s3("GET", &upload, ""), "ETag")?;
    let parts = format!("<Part><PartNumber>1</PartNumber><ETag>{tag}</ETag></Part>");
    s3("POST", &upload, &format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"));
    let versions = cluster.aws().owner().s3(&format!("GET /backups?versions&prefix={key}"), "", "");
    assert!(versions.matches("<ETag>").count() == 2 && element(&versions, "ETag")? != tag, "{versions}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_and_overwrites_hide_no_locked_backup() -> anyhow::Result<()> {
    let mut cluster = start("backup-hidden").await?;
    let owner = cluster.aws().owner().clone();
    let endpoint = cluster.aws().emulator().url();
    owner.create_bucket("backups");
    assert_eq!(set(&cluster, &["--lock", "compliance"]).await?, "");
    idle(&cluster).await?;
    run(&cluster, &["backup", "flush"]).await?;
    let earlier = objects(&cluster, "/log/");
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "last"}"#]).await?;
    run(&cluster, &["backup", "flush"]).await?;

    for key in objects(&cluster, "/log/").iter().filter(|key| !earlier.contains(key)) {
        owner.s3(&format!("DELETE /backups/{key}"), "", "");
    }
    assert!(tool(&cluster, "cat", &["shop.orders"], 0).await?.contains("last"));
    assert!(tool(&cluster, "verify", &[], 65).await?.contains("CK0087"));
    alert(&cluster, "backup_hidden", true).await?;
    tool(&cluster, "undelete", &[], 0).await?;
    copy_with_another_tag(&cluster, &objects(&cluster, "/chain.1.json")[0])?;
    tool(&cluster, "verify", &[], 0).await?;
    alert(&cluster, "backup_hidden", false).await?;

    cluster.lose_all()?;
    objects(&cluster, "").iter().for_each(|key| _ = owner.s3(&format!("PUT /backups/{key}"), "", "ransom"));
    assert!(tool(&cluster, "cat", &["shop.orders"], 0).await?.contains("last"));
    objects(&cluster, "").iter().for_each(|key| _ = owner.s3(&format!("DELETE /backups/{key}"), "", ""));
    cluster.restore(&["--from", STORE, "--s3-endpoint", &endpoint, "--region", "us-east-1"]).await?;
    assert_eq!(run(&cluster, &["count", "shop.orders"]).await?.trim(), "2");

    for (actions, status, lacks) in
        [(&RELEASED[..], 65, "s3:GetObjectVersion"), (&RELEASED[..3], 2, "s3:ListBucketVersions")]
    {
        allow(&cluster, "member-1", actions);
        assert!(tool(&cluster, "ls", &[], status).await?.contains(&format!("lack {lacks}")), "{lacks}");
    }
    finish(cluster, &["CK0087"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_that_is_turned_on_starts_a_locked_chain() -> anyhow::Result<()> {
    let cluster = start("backup-lock-later").await?;
    let owner = cluster.aws().owner().clone();
    owner.create_bucket("backups");
    allow(&cluster, "member-1", &RELEASED);
    let warnings = set(&cluster, &[]).await?;
    let unlocked = idle(&cluster).await?;
    assert!(set(&cluster, &["--lock", "compliance"]).await?.contains("stay unlocked"));
    assert!(warnings.contains("lack s3:GetObjectVersion"), "{warnings}");
    // The lock stays when the store is named again.
    assert!(!set(&cluster, &[]).await?.contains("no longer locked"));
    newer(&cluster, unlocked).await?;
    let newest = cluster.client()?.backups().show().await?.newest.context("a backup")?;
    let chain = objects(&cluster, &format!("/{}/", newest.chain));
    assert!(newest.full && ["/chain.", "/keys/", "/packs/"].iter().all(|kind| chain.concat().contains(kind)));
    for key in chain {
        assert!(owner.s3(&format!("GET /backups/{key}?retention"), "", "").contains("COMPLIANCE"), "{key}");
    }

    let delete = async |id: u64| cluster.coffer(&["backup", "delete", &id.to_string(), "--yes"]).await;
    let refused = delete(newest.id).await?;
    assert!(refused.status != 0 && refused.stderr.contains("is locked in the store until"), "{refused:?}");
    // The lock holds the end of the older chain's log, which only the store knows.
    run(&cluster, &["backup", "flush"]).await?;
    let refused = delete(unlocked).await?;
    assert!(refused.status != 0 && refused.stderr.contains("the store refuses"), "{refused:?}");
    assert_eq!(cluster.client()?.backups().list(None).await?.backups.len(), 2);
    run(&cluster, &["restore", "shop", "--as", "back", "--backup", &unlocked.to_string()]).await?;
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shredding_and_expiry_leave_no_version_behind() -> anyhow::Result<()> {
    let cluster = start("backup-versions").await?;
    let owner = cluster.aws().owner().clone();
    let versions = |prefix: &str| {
        owner.s3(&format!("GET /backups?versions&prefix={prefix}"), "", "").matches("<Key>").count()
    };
    let hide = |part: &str| {
        objects(&cluster, part).iter().for_each(|key| _ = owner.s3(&format!("DELETE /backups/{key}"), "", ""))
    };
    owner.create_bucket("backups");
    run(&cluster, &["insert", "gone.orders", "{}"]).await?;
    set(&cluster, &["--expire", "false"]).await?;
    let scheduled = idle(&cluster).await?;
    run(&cluster, &["db", "drop", "gone", "--yes"]).await?;
    run(&cluster, &["backup", "flush"]).await?;
    let keys =
        objects(&cluster, "/dropped/").pop().context("the note of the drop")?.replace("/dropped/", "/keys/")
            + "/";
    hide(&keys);
    assert!(versions(&keys) >= 2);
    run(&cluster, &["backup", "shred", "gone", "--yes"]).await?;
    assert_eq!(versions(&keys), 0);

    for _ in 0..3 {
        run(&cluster, &["backup", "now", "--full", "--keep", "1s"]).await?;
    }
    let listed = cluster.client()?.backups().list(None).await?.backups;
    let expiring = listed.iter().find(|backup| backup.id > scheduled).context("a backup")?;
    let chain = format!("set/{}/{}/", cluster.member(1).status().await?.cluster_id, expiring.chain);
    hide(&chain);
    wait_for("the chain to expire", SOON, async || {
        tool(&cluster, "expire", &["--window", "0s"], 0).await.map_err(|error| format!("{error:#}"))?;
        if versions(&chain) == 0 { Ok(()) } else { Err(format!("{} versions", versions(&chain))) }
    })
    .await?;
    finish(cluster, &["CK0087"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archived_chain_does_not_hinder_a_newer_one() -> anyhow::Result<()> {
    let cluster = start("backup-archived").await?;
    let owner = cluster.aws().owner().clone();
    owner.s3("PUT /backups", "", "");
    set(&cluster, &[]).await?;
    let old = idle(&cluster).await?.to_string();
    let head = objects(&cluster, "/chain.1.json").pop().context("a head")?;
    run(&cluster, &["backup", "now", "--full"]).await?;
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "last"}"#]).await?;
    run(&cluster, &["backup", "flush"]).await?;
    for key in objects(&cluster, head.trim_end_matches("chain.1.json")) {
        let headers = format!("x-amz-copy-source: /backups/{key}\r\nx-amz-storage-class: GLACIER\r\n");
        owner.s3(&format!("PUT /backups/{key}"), &headers, "");
    }

    assert!(tool(&cluster, "ls", &[], 0).await?.contains("is archived"));
    assert!(tool(&cluster, "cat", &["shop.orders"], 0).await?.contains("last"));
    assert!(tool(&cluster, "cat", &["shop.orders", "--backup", &old], 2).await?.contains("is archived"));
    assert!(tool(&cluster, "verify", &[], 65).await?.contains("0 problems"), "the newer chain is verified");
    assert!(cluster.coffer(&["backup", "list"]).await?.succeeded()?.stderr.contains("is archived"));
    run(&cluster, &["restore", "shop", "--as", "back"]).await?;
    assert_eq!(run(&cluster, &["count", "back.orders"]).await?.trim(), "2");
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_access_key_is_used_without_a_restart() -> anyhow::Result<()> {
    let cluster = start("backup-access-key").await?;
    let owner = cluster.aws().owner().clone();
    let store = |AccessKey { id, secret }: &AccessKey| {
        let profile = format!("[bucket]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n");
        std::fs::write(cluster.folder().join("credentials"), profile)
    };
    owner.create_bucket("backups");
    owner.create_user("bucket");
    allow(&cluster, "bucket", &RELEASED);
    let old = owner.create_access_key("bucket");
    store(&old)?;
    set(&cluster, &["--profile", "bucket"]).await?;
    idle(&cluster).await?;
    run(&cluster, &["backup", "flush"]).await?;

    store(&owner.create_access_key("bucket"))?;
    owner.delete_access_key("bucket", &old.id);
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "last"}"#]).await?;
    run(&cluster, &["backup", "flush", "--timeout", "20s"]).await?;
    assert!(tool(&cluster, "cat", &["shop.orders"], 0).await?.contains("last"));
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_receipt_for_an_erasure_says_until_when_backups_are_locked() -> anyhow::Result<()> {
    let cluster = start("backup-lock-erasure").await?;
    cluster.aws().owner().create_bucket("backups");
    run(&cluster, &["tenant", "create", "acme", "--managed", "--databases", "acme"]).await?;
    run(&cluster, &["insert", "acme.orders", "{}"]).await?;
    set(&cluster, &["--lock", "compliance"]).await?;
    idle(&cluster).await?;
    run(&cluster, &["tenant", "erase", "acme", "--after", "0s", "--yes"]).await?;
    crate::tenants::erasure::until_pending(&cluster, "acme", "locked until").await?;
    finish(cluster, &[])
}
