//! Logins and roles, with stock clients and the command line.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use bson::{Document, doc};
use coffer_cluster_tests::change_stream::{ChangeStream, Scope};
use coffer_cluster_tests::files::files_under;
use coffer_cluster_tests::mongo_connection::{MongoConnection, refusal_code};
use coffer_cluster_tests::stock_client::{Program, StockClient};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_tls::{ClientTls, Dial as _, Stream};
use tokio::net::TcpStream;

const SOON: Duration = Duration::from_secs(60);

const UNAUTHORIZED: Option<i32> = Some(13);

/// SASLprep changes its last character.
const PASSWORD: &str = "p@ss:wörd \u{2168}";
const ENCODED_PASSWORD: &str = "p%40ss%3Aw%C3%B6rd%20%E2%85%A8";

async fn create_user(cluster: &Cluster, name: &str, role: &str) -> anyhow::Result<()> {
    let cli = cluster.cli().env("COFFER_NEW_PASSWORD", PASSWORD);
    cli.run(&["user", "create", name, role]).await?.succeeded().map(drop)
}

/// The content of this directory of all members.
fn logged(cluster: &Cluster, directory: &str) -> anyhow::Result<String> {
    let mut text = String::new();
    for member in cluster.members() {
        for file in files_under(&member.data_dir().join(directory))? {
            text += &String::from_utf8_lossy(&fs::read(file)?);
        }
    }
    Ok(text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stock_clients_log_in_with_passwords_and_certificates() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("logins").default_probes().start_secured().await?;
    cluster.certs(&["create-client", "app"]).await?;
    create_user(&cluster, "ada", "readWrite@shop").await?;
    create_user(&cluster, "CN=app", "readWrite@shop").await?;
    let rest = format!("{}/?tls=true&tlsCAFile={}", cluster.endpoints().join(","), cluster.pem("ca"));
    let x509 = format!("authMechanism=MONGODB-X509&tlsCertificateKeyFile={}", cluster.pem("app"));
    for program in [
        Program::Python("login.py"),
        Program::Node("login.js"),
        Program::Mongosh("mongosh_login.js"),
        Program::Rust,
    ] {
        for uri in [format!("mongodb://ada:{ENCODED_PASSWORD}@{rest}"), format!("mongodb://{rest}&{x509}")] {
            StockClient::start_with(program, &cluster, uri)?.succeeded().await?;
        }
        let wrong = StockClient::start_with(program, &cluster, format!("mongodb://ada:wrong@{rest}"))?
            .succeeded()
            .await;
        ensure!(format!("{wrong:?}").contains("Authentication failed"), "{program:?}: {wrong:?}");
    }
    assert_eq!(cluster.coffer(&["count", "shop.logins"]).await?.stdout.trim(), "8");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_organization_owner_becomes_project_owner_first_and_that_is_seen() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("owners").default_probes().start_secured().await?;
    let rotate = ["keys", "rotate-master", "--wait"];
    let refused = cluster.coffer(&rotate).await?;
    ensure!(refused.status != 0 && refused.stderr.contains("projectOwner"), "{refused:?}");
    cluster.coffer(&["user", "grant", "CN=operator", "projectOwner"]).await?.succeeded()?;
    for member in cluster.members() {
        crate::tls::alert(member, "owner_granted", true).await?;
    }
    cluster.coffer(&rotate).await?.succeeded()?;
    cluster.stop_all().await?;
    let key_events = logged(&cluster, "audit")?;
    ensure!(key_events.contains("CN=operator made CN=operator a project owner"), "{key_events}");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn users_survive_a_crash_and_are_audited_without_their_secrets() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("users").default_probes().start_secured().await?;
    create_user(&cluster, "ada", "readWrite@payroll_of_2026").await?;
    cluster.kill_all()?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;

    let file = cluster.folder().join("password");
    let insert = ["insert", "payroll_of_2026.rows", "{}"];
    fs::write(&file, format!("\u{feff}{PASSWORD}\r\n"))?;
    let ada = cluster.cli().env("COFFER_USER", "ada").env("COFFER_PASSWORD_FILE", &file);
    ada.run(&insert).await?.succeeded()?;
    cluster.coffer(&["user", "revoke", "ada", "readWrite@payroll_of_2026"]).await?.succeeded()?;
    let swapped = cluster.cli().env("COFFER_USER", PASSWORD).env("COFFER_PASSWORD", "ada");
    for (cli, reason) in [(ada, "not authorized"), (swapped, "Authentication failed")] {
        let refused = cli.run(&insert).await?;
        ensure!(refused.status != 0 && refused.stderr.contains(reason), "{refused:?}");
    }
    cluster.coffer(&["audit", "verify"]).await?.succeeded()?;

    cluster.stop_all().await?;
    let access = logged(&cluster, "audit-access")?;
    let key_events = logged(&cluster, "audit")?;
    for event in ["logged_in", "login_failed", "call_refused", "user_changed"] {
        ensure!(access.contains(event) && !key_events.contains(event), "{event}: {access}");
    }
    fs::remove_file(file)?;
    invariants::no_marker(cluster.folder(), &[PASSWORD.to_owned(), "payroll_of_2026".to_owned()])?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sealed_member_tells_only_operators_and_consoles_about_its_key() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("sealed-access").members(1).start_secured().await?;
    for name in ["coffer-admin", "app"] {
        cluster.certs(&["create-client", name]).await?;
    }
    cluster.connect_with(Some("ca"), Some("coffer-admin"));
    ensure!(
        cluster.member(1).status().await?.encryption.is_none(),
        "while it serves, a console needs a role"
    );
    cluster.connect_with(Some("ca"), Some("operator"));
    cluster.stop_all().await?;
    cluster.kms().disable()?;
    cluster.start_all()?;
    wait_for("the operator to see the key", SOON, async || {
        let status = cluster.member(1).status().await.map_err(|error| error.to_string())?;
        if status.state_reason.contains("arn:") { Ok(()) } else { Err(status.state_reason) }
    })
    .await?;

    for (name, is_reported) in [("coffer-admin", true), ("app", false)] {
        cluster.connect_with(Some("ca"), Some(name));
        ensure!(cluster.member(1).status().await?.encryption.is_some() == is_reported, "{name}");
    }
    cluster.connect_with(Some("ca"), None);
    for cli in [cluster.cli(), cluster.cli().env("COFFER_USER", "ada").env("COFFER_PASSWORD", "guess")] {
        for command in [&["status"][..], &["--timeout", "3s", "run-command", "admin", r#"{"hello": 1}"#]] {
            let printed = format!("{:?}", cli.run(command).await?);
            ensure!(printed.contains("sealed") && !printed.contains("arn:"), "{printed}");
        }
    }
    cluster.member_mut(1).expect_refusal();
    cluster.finish()
}

/// A change stream of the user `CN=app`.
async fn watch(cluster: &Cluster, scope: Scope<'_>) -> anyhow::Result<ChangeStream<Box<dyn Stream>>> {
    let tls = ClientTls { ca: Some(cluster.pem("ca").into()), certificate: Some(cluster.pem("app").into()) };
    let stream = TcpStream::connect(cluster.member(1).address()).await?;
    let mut connection = MongoConnection::greet(tls.secure("127.0.0.1", stream).await?).await?;
    connection
        .run(&doc! { "authenticate": 1, "mechanism": "MONGODB-X509", "$db": "$external" }, None)
        .await?;
    Ok(ChangeStream::open_on(connection, scope, doc! {}, None, 0).await?.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_show_only_what_their_user_may_read_now() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("stream-rights").members(1).start_secured().await?;
    cluster.certs(&["create-client", "app"]).await?;
    create_user(&cluster, "CN=app", "read@shop").await?;
    cluster.coffer(&["user", "grant", "CN=app", "read@stock"]).await?.succeeded()?;
    let client = cluster.client()?;
    let write_to_all = async || {
        for database in ["payroll", "shop", "stock"] {
            client.database(database).collection("rows").insert_one(doc! {}).await?;
        }
        anyhow::Ok(())
    };
    let refused = watch(&cluster, Scope::Database("payroll")).await.map(drop).unwrap_err();
    assert_eq!(refusal_code(&refused), UNAUTHORIZED, "{refused:#}");

    let mut set = watch(&cluster, Scope::Set).await?;
    let mut shop = watch(&cluster, Scope::Database("shop")).await?;
    write_to_all().await?;
    assert_eq!(namespaces(&set.take(2).await?)?, ["shop.rows", "stock.rows"]);
    shop.take(1).await?;

    let revoke = async {
        cluster.coffer(&["user", "revoke", "CN=app", "read@shop"]).await?.succeeded()?;
        write_to_all().await
    };
    // The `getMore` is sent first, and waits while the role is revoked.
    let (waited, revoked) = futures::join!(shop.more(1, Some(SOON)), revoke);
    revoked?;
    let refused = waited.unwrap_err();
    assert_eq!(refusal_code(&refused), UNAUTHORIZED, "{refused:#}");

    let refused = set.take(1).await.unwrap_err();
    assert_eq!(refusal_code(&refused), UNAUTHORIZED, "silence would stand for no changes: {refused:#}");

    let mut set = watch(&cluster, Scope::Set).await?;
    write_to_all().await?;
    assert_eq!(namespaces(&set.take(1).await?)?, ["stock.rows"]);
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_over_the_set_needs_a_right_and_shows_the_collection_of_a_privilege() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("stream-privileges").members(1).start_secured().await?;
    cluster.certs(&["create-client", "app"]).await?;
    for (role, actions) in [("finder", r#"["find"]"#), ("watcher", r#"["changeStream"]"#)] {
        let privilege =
            format!(r#"{{"resource": {{"db": "shop", "collection": "rows"}}, "actions": {actions}}}"#);
        let create = format!(r#"{{"createRole": "{role}", "privileges": [{privilege}], "roles": []}}"#);
        cluster.coffer(&["run-command", "shop", &create]).await?.succeeded()?;
    }
    create_user(&cluster, "CN=app", "finder@shop").await?;
    let refused = watch(&cluster, Scope::Set).await.map(drop).unwrap_err();
    assert_eq!(refusal_code(&refused), UNAUTHORIZED, "{refused:#}");

    cluster.coffer(&["user", "grant", "CN=app", "watcher@shop"]).await?.succeeded()?;
    let mut set = watch(&cluster, Scope::Set).await?;
    let client = cluster.client()?;
    for (database, collection) in [("shop", "secrets"), ("stock", "rows"), ("shop", "rows")] {
        client.database(database).collection(collection).insert_one(doc! {}).await?;
    }
    assert_eq!(namespaces(&set.take(1).await?)?, ["shop.rows"]);
    cluster.finish()
}

fn namespaces(events: &[Document]) -> anyhow::Result<Vec<String>> {
    let of = |event: &Document| {
        let namespace = event.get_document("ns")?;
        Ok(format!("{}.{}", namespace.get_str("db")?, namespace.get_str("coll")?))
    };
    events.iter().map(of).collect()
}
