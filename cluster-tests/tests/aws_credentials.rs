//! A member works with all sources of AWS credentials, and fails over to another Region with one STS endpoint.
//!
//! Invariant: all endpoints of AWS and all metadata services are servers of the test.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::CountOptions;
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use serde_json::json;
use server::{Answer, Request, Server, session, working_key};

#[path = "../../keyring/aws/tests/aws_http/server.rs"]
#[allow(dead_code, reason = "the tests of the keyring use more of it")]
mod server;

const SOON: Duration = Duration::from_secs(30);
const LATER: &str = "2099-01-01T00:00:00Z";
const HOME: &str = "eu-central-1";
const AWAY: &str = "eu-west-1";
const CMK: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";
const ROLE: &str = "arn:aws:iam::111122223333:role/coffer";

/// Where AWS's tools store the login of the `sso-session` named `corp`: the name's SHA-1.
const LOGIN: &str = ".aws/sso/cache/ee0bfd2552fbd840c02cc48b6e823320543c450f.json";

/// KMS in the home Region, IAM Identity Center, and a container's credentials.
async fn home(out: Arc<AtomicBool>) -> Server {
    Server::start(move |_, request| match request.operation.as_str() {
        "Encrypt" | "Decrypt" | "DescribeKey" if out.load(Ordering::Relaxed) => Answer::Close,
        "Encrypt" | "Decrypt" | "DescribeKey" => working_key(request),
        "GET /federation/credentials" => {
            let given = json!({
                "accessKeyId": "ASIASSO", "secretAccessKey": "s", "sessionToken": "t",
                "expiration": 4_070_908_800_000_u64,
            });
            Answer::json(200, &json!({ "roleCredentials": given }))
        }
        "GET /v1/credentials" if request.headers.get("authorization").is_some_and(|token| token == "pod") => {
            Answer::json(
                200,
                &json!({
                    "AccessKeyId": "ASIACONTAINER", "SecretAccessKey": "s", "Token": "t", "Expiration": LATER,
                }),
            )
        }
        _ => Answer::Http(404, Vec::new(), String::new()),
    })
    .await
}

/// STS in the home Region, which rejects signatures for others.
fn sts(request: &Request) -> Answer {
    if request.operation == "AssumeRole" && request.signed().1 == HOME {
        return session("AssumeRole", "ASIASESSION", LATER);
    }
    let body = "<ErrorResponse><Error><Type>Sender</Type><Code>SignatureDoesNotMatch</Code>\
                <Message>Credential should be scoped to a valid region.</Message></Error></ErrorResponse>";
    Answer::Http(403, vec![("content-type", "text/xml".to_owned())], body.to_owned())
}

/// Environment variables that direct everything to `server`, with `folder` as the home directory.
fn environment(server: &Server, folder: &Path, more: &[(&str, &str)]) -> Vec<(String, String)> {
    let folder = folder.display().to_string();
    let own = [
        ("HOME", folder.as_str()),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &server.url),
        ("AWS_ENDPOINT_URL_SSO", &server.url),
        ("AWS_ENDPOINT_URL_SSO_OIDC", &server.url),
        // All other endpoints, which use TLS.
        ("HTTPS_PROXY", &server.url),
    ];
    own.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::create_dir_all(path.parent().context("a file in a folder")?)?;
    fs::write(path, text).with_context(|| format!("writing {}", path.display()))
}

/// Waits until the member serves and two further probes have started with credentials of `signer`, then writes a
/// document.
async fn serves(cluster: &mut Cluster, sts: &Server, signer: &str, id: i32) -> anyhow::Result<()> {
    cluster.wait_serving(SOON).await?;
    let asked = || sts.requests().iter().filter(|request| request.signed().0 == signer).count();
    let before = asked();
    wait_for(&format!("two probes by {signer}"), SOON, async || {
        let key = cluster.member(1).key().await?;
        match asked() - before {
            seen if seen >= 2 && key.verdict == "accessible" => Ok(()),
            seen => Err(format!("{seen} probes: {key:?}")),
        }
    })
    .await
    .with_context(|| cluster.log_tails())?;
    cluster.client()?.database("db").collection("c").insert_one(doc! { "_id": id }).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_serves_wherever_its_credentials_are_from() -> anyhow::Result<()> {
    let out = Arc::new(AtomicBool::new(false));
    let home = home(Arc::clone(&out)).await;
    let away = Server::start(|_, request| working_key(request)).await;
    let sts = Server::start(|_, request| sts(request)).await;
    let builder = ClusterBuilder::new("aws-credentials").members(1).settings(|settings| {
        settings
            .text("encryption.provider", "aws")
            .text("encryption.cmk_arn", CMK)
            .text("encryption.local_dir", "")
            .raw("encryption.regions", format!("[\"{HOME}\", \"{AWAY}\"]"))
            .raw(
                "encryption.endpoints",
                format!("{{ {HOME} = \"{}\", {AWAY} = \"{}\" }}", home.url, away.url),
            )
            .text("encryption.sts_endpoint", &sts.url)
            .text("encryption.role_arn", ROLE);
    });
    let mut cluster = builder.prepare().await?;

    // A program that takes longer than a probe's timeout.
    let slow = cluster.folder().join("slow");
    let given = json!({
        "Version": 1, "AccessKeyId": "ASIAPROCESS", "SecretAccessKey": "s", "SessionToken": "t", "Expiration": LATER,
    });
    let script = slow.join("credentials.sh");
    let runs = slow.join("runs");
    write(&script, &format!("echo run >>{}\nsleep 5\necho '{given}'\n", runs.display()))?;
    write(&slow.join(".aws/config"), &format!("[default]\ncredential_process = sh {}\n", script.display()))?;

    let sso = cluster.folder().join("sso");
    write(
        &sso.join(".aws/config"),
        "[default]\nsso_session = corp\nsso_account_id = 111122223333\nsso_role_name = members\n\
         [sso-session corp]\nsso_region = eu-central-1\nsso_start_url = https://corp.awsapps.com/start\n",
    )?;
    let login = json!({
        "accessToken": "login", "expiresAt": LATER, "region": HOME,
        "startUrl": "https://corp.awsapps.com/start",
    });
    write(&sso.join(LOGIN), &login.to_string())?;

    let pod = cluster.folder().join("pod");
    write(&pod.join("token"), "pod")?;
    let url = format!("{}/v1/credentials", home.url);
    let token = pod.join("token").display().to_string();
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.as_str()),
    ];

    for (id, signer, variables) in [
        (1, "ASIAPROCESS", environment(&home, &slow, &[])),
        (2, "ASIASSO", environment(&home, &sso, &[])),
        (3, "ASIACONTAINER", environment(&home, &pod, &container)),
    ] {
        cluster.member_mut(1).set_environment(variables);
        cluster.start_all()?;
        serves(&mut cluster, &sts, signer, id).await?;
        if id < 3 {
            let ended = cluster.stop_all().await?;
            ensure!(ended.iter().all(|(_, status)| status.success()), "{ended:?}");
        }
    }
    let runs = fs::read_to_string(&runs)?.lines().count();
    ensure!(runs == 1, "the program was run {runs} times for credentials that are good for years");

    // KMS fails in the home Region; STS stays available, and only accepts signatures for the home Region.
    out.store(true, Ordering::Relaxed);
    wait_for("the other Region to be in use", SOON, async || {
        let key = cluster.member(1).key().await?;
        let there = key.failed_over && key.region == AWAY && key.verdict == "accessible";
        if there { Ok(()) } else { Err(format!("{key:?}")) }
    })
    .await
    .with_context(|| cluster.log_tails())?;
    serves(&mut cluster, &sts, "ASIACONTAINER", 4).await?;
    let collection = cluster.client()?.database("db").collection("c");
    let found = collection.count(&doc! {}, CountOptions::default()).await?;
    ensure!(found.count == 4, "{} documents are there of 4", found.count);
    cluster.finish_expecting(&["kms_unreachable"])
}
