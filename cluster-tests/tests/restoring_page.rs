//! Follows the commands of `docs/restoring.md` as they are written, for a replica set that used an IAM role.
//! `coffer-admin`'s tests follow its last step.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::kms::AwsKmsOptions;
use coffer_cluster_tests::process::ChildProcess;
use coffer_cluster_tests::{ClusterBuilder, wait_for};
use serde_json::json;

use crate::shell::{Shell, path_with_programs};

const PAGE: &str = include_str!("../../docs/restoring.md");
const ROLE: &str = "arn:aws:iam::111122223333:role/coffer";
const SOON: Duration = Duration::from_secs(60);

/// The commands of a numbered step.
fn step(number: u32) -> anyhow::Result<&'static str> {
    let section = PAGE.split(&format!("\n## {number}. ")).nth(1).context("the step")?;
    section.split("```sh\n").nth(1).and_then(|block| block.split("```").next()).context("its commands")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_restores_a_set_that_used_a_role() -> anyhow::Result<()> {
    let mut lost = ClusterBuilder::new("restoring-page")
        .scheduled_work()
        .members(1)
        .aws(AwsKmsOptions::default())
        .start()
        .await?;
    let owner = lost.aws().owner().clone();
    let emulator = lost.aws().emulator().url();
    owner.create_bucket("backups");
    let statement = json!({ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"] });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] });
    owner.set_user_policy("member-1", "backups", &policy.to_string());
    for command in [
        &["insert", "shop.orders", r#"{"_id": 1}"#][..],
        &["backup", "set", "--to", "s3://backups/set", "--s3-endpoint", &emulator, "--region", "us-east-1"],
        &["backup", "now"],
    ] {
        lost.coffer(command).await?.succeeded()?;
    }
    lost.kill_all()?;

    let programs = Binaries::find()?;
    let folder = lost.folder().join("new");
    std::fs::create_dir(&folder)?;
    let mut environment = lost.aws().environment(1);
    environment.extend(
        ["KMS", "STS", "S3"].map(|service| (format!("AWS_ENDPOINT_URL_{service}"), emulator.clone())),
    );
    environment.push(("PATH".to_owned(), path_with_programs()?));
    let mut values = vec![
        ("BUCKET/PATH", "backups/set".to_owned()),
        ("REGION", "us-east-1".to_owned()),
        ("KEY_ARN", lost.aws().cmk().to_string()),
        ("ROLE_ARN", ROLE.to_owned()),
        ("EXTERNAL_ID", "set-7".to_owned()),
        ("/var/lib/coffer", "data".to_owned()),
    ];
    let ports = coffer_testkit::ports::reserve_ports(3)?;
    values.extend(
        ["db1:27101", "db2:27101", "db3:27101"]
            .into_iter()
            .zip(ports.iter().map(|port| format!("127.0.0.1:{port}"))),
    );
    let shell = Shell { folder: &folder, environment, values };
    let restore = |config: &str| anyhow::Ok(step(3)?.replace("/etc/coffer/cofferd.toml", config));

    let listed = shell.run(step(1)?).await?.succeeded()?;
    ensure!(listed.stdout.contains(&format!("the IAM role {ROLE}")), "{listed:?}");

    // Somebody who leaves out the role is told so.
    let without_role = step(2)?.replace(" --role ROLE_ARN --external-id EXTERNAL_ID", "");
    shell.run(&without_role.replace("--out members", "--out hasty")).await?.succeeded()?;
    let refused = shell.run(&restore("hasty/member-1.toml")?).await?.ended_with(77)?;
    ensure!(refused.stderr.contains(&format!("the IAM role {ROLE}")), "{refused:?}");

    shell.run(step(2)?).await?.succeeded()?;
    let first = restore("members/member-1.toml")?;
    let cmk = lost.aws().cmk().to_string();
    owner.disable_key(&cmk);
    shell.run(&first).await?.ended_with(77)?;
    owner.enable_key(&cmk);
    lost.aws().take_away("kms:Decrypt");
    shell.run(&first).await?.ended_with(77)?;
    lost.aws().allow();

    let mut members = Vec::new();
    for id in 1..=3 {
        let config = format!("{}/members/member-{id}.toml", folder.display());
        shell.run(&restore(&config)?).await?.succeeded()?;
        let log = folder.join(format!("member-{id}.log"));
        members.push(ChildProcess::start_with(
            &programs.cofferd,
            &["--config", &config],
            &shell.environment,
            log,
        )?);
    }
    for member in &members {
        wait_for("a restored member to require keys of its peers", SOON, async || {
            let log = member.output();
            if log.contains("peers must show that they can use the customer key") { Ok(()) } else { Err(log) }
        })
        .await?;
    }
    let check = "coffer user grant CN=operator readAnyDatabase\ncoffer find shop.orders";
    let found = shell.run(&format!("{}{check}", step(4)?)).await?.succeeded()?;
    ensure!(found.stdout.ends_with("{\"_id\":1}\n"), "{found:?}");
    drop(members);
    lost.finish()
}
