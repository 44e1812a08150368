//! Sets up `coffer-admin` with its own commands, as an operator does.

pub mod double;
mod http;
pub mod receivers;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use coffer_cluster_tests::kms::AwsKmsOptions;
use coffer_cluster_tests::process::ChildProcess;
use coffer_cluster_tests::stock_client::{Program, StockClient};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_testkit::ports::reserve_ports;
use serde_json::{Value, json};
use tokio::process::Command;

pub use self::http::{Caller, Reply};

pub const OWNER: &str = "ada@example.com";
pub const PASSWORD: &str = "correct horse battery";
pub const TIMEOUT: Duration = Duration::from_secs(90);
pub const HOME: &str = "us-east-1";
pub const FALLBACK: &str = "eu-west-1";

/// The program to test. `COFFER_ADMIN_PROGRAM` names another one, such as that of a release.
fn program() -> PathBuf {
    std::env::var_os("COFFER_ADMIN_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_coffer-admin").into()).into()
}

/// One idle member, which doesn't disturb the replica set of another test.
pub fn lone_member(name: &str) -> ClusterBuilder {
    ClusterBuilder::new(name).members(1).lock_held()
}

/// With a key in the emulator, which members use with their own credentials.
pub fn on_aws(builder: ClusterBuilder) -> ClusterBuilder {
    let regions = vec![HOME.to_owned(), FALLBACK.to_owned()];
    builder.aws(AwsKmsOptions { regions, external_id: None, ..AwsKmsOptions::default() }).settings(
        |settings| {
            settings
                .text("health.interval", "1s")
                .text("health.confirm", "6s")
                .raw("encryption.allow_off", true);
        },
    )
}

/// Unencrypted, with members that can reach the emulator.
pub fn without_key(builder: ClusterBuilder) -> ClusterBuilder {
    on_aws(builder).settings(|settings| {
        settings
            .raw("encryption.enabled", false)
            .text("encryption.cmk_arn", "")
            .raw("encryption.regions", "[]");
    })
}

pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("no text: {value}")).to_owned()
}

pub struct Admin {
    pub directory: PathBuf,
    process: Option<ChildProcess>,
    pub anonymous: Caller,
    /// A service account that owns the organization.
    pub owner: Caller,
    /// `/orgs/ID`.
    pub org: String,
    /// An API key that owns the organization, as `public:private`.
    pub key: String,
}

impl Admin {
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        Self::start_with(cluster, |config| config).await
    }

    pub async fn start_with(cluster: &Cluster, configure: impl FnOnce(String) -> String) -> Result<Self> {
        let directory = cluster.folder().join("admin");
        let certs = cluster.folder().join("certs");
        let port = reserve_ports(1)?[0];
        let anonymous = Caller::new(
            port,
            if certs.exists() { certs.join("ca.pem") } else { directory.join("website-ca/ca.pem") },
        );
        let mut admin = Self {
            directory,
            process: None,
            owner: anonymous.clone(),
            anonymous,
            org: String::new(),
            key: String::new(),
        };
        fs::create_dir(&admin.directory)?;
        fs::write(admin.directory.join("password"), PASSWORD)?;
        let endpoints = cluster.endpoints().join(",");
        let certs = if certs.exists() { "--certs ../certs" } else { "" };
        admin
            .command(&format!(
                "init --database-users --listen 127.0.0.1:{port} --endpoints {endpoints} {certs}"
            ))
            .await?;
        admin.configure(|config| {
            configure(config.replace("\"30s\"", "\"2s\"").replace("= 600", "= 100000"))
        })?;
        (admin.org, admin.key) = admin.add_owner(OWNER, "Example").await?;
        admin.restart().await?;
        let body = json!({ "name": "tests", "roles": ["ORG_OWNER"], "secretExpiresAfterHours": 8 });
        let created = admin
            .curl(&admin.key, "POST", &format!("/api/atlas/v2{}/serviceAccounts", admin.org), body)
            .await?;
        admin.owner = admin.anonymous.as_service(&created).await?;
        Ok(admin)
    }

    /// Runs `coffer-admin` in its directory.
    pub async fn command(&self, line: &str) -> Result<String> {
        let mut command = Command::new(program());
        let output = command
            .env_remove("COFFER_ADMIN_CONFIG")
            .current_dir(&self.directory)
            .args(line.split_whitespace())
            .output()
            .await?;
        ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Returns the organization's path and an API key.
    pub async fn add_owner(&self, email: &str, organization: &str) -> Result<(String, String)> {
        let printed = self
            .command(&format!(
                "add-owner {email} --organization {organization} --password-file password --api-key"
            ))
            .await?;
        let key: Value = serde_json::from_str(&printed)?;
        Ok((format!("/orgs/{}", text(&key["orgId"])), key_pair(&key)))
    }

    pub fn configure(&self, change: impl FnOnce(String) -> String) -> Result<()> {
        let path = self.directory.join("coffer-admin.toml");
        Ok(fs::write(&path, change(fs::read_to_string(&path)?))?)
    }

    /// Kills it if it runs.
    pub async fn restart(&mut self) -> Result<()> {
        self.process = None;
        let config = self.directory.join("coffer-admin.toml").display().to_string();
        let log = self.directory.join(format!("serve-{}.log", self.directory.read_dir()?.count()));
        let process =
            self.process.insert(ChildProcess::start(&program(), &["serve", "--config", &config], log)?);
        self.anonymous
            .until("/health", |reply| reply.status == 200)
            .await
            .map(drop)
            .with_context(|| process.output())
    }

    /// Stops it, and checks its exit status and its log.
    pub async fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("it doesn't run")?;
        process.signal(rustix::process::Signal::TERM)?;
        let status = process.wait(TIMEOUT).await?;
        let log = process.output();
        let unwanted = ["panicked", "a request failed", "mdb_sa_sk_", PASSWORD, &self.key[9..]];
        ensure!(status.success() && !unwanted.iter().any(|text| log.contains(text)), "{status}:\n{log}");
        Ok(())
    }

    /// The call of Atlas's documentation. `key` is an API key's pair, or a service account's token.
    pub async fn curl(&self, key: &str, method: &str, path: &str, body: Value) -> Result<Value> {
        let mut curl = Command::new("curl");
        curl.env("CURL_CA_BUNDLE", &self.anonymous.ca).env("no_proxy", "localhost");
        match key.contains(':') {
            true => curl.args(["--user", key, "--digest"]),
            false => curl.args(["--oauth2-bearer", key]),
        };
        curl.args(["--header", "Content-Type: application/json", "--request", method]);
        let output = curl
            .args([&format!("{}{path}", self.anonymous.origin()), "--data", &body.to_string()])
            .output()
            .await?;
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
    }

    /// Creates a project, and returns `/groups/ID`.
    pub async fn project(&self, name: &str) -> Result<String> {
        Ok(format!(
            "/groups/{}",
            text(&self.owner.ok("POST", "/groups", json!({ "name": name })).await?["id"])
        ))
    }

    pub async fn adopt(&self, group: &str, name: &str, endpoints: &[String]) -> Result<Value> {
        self.owner
            .ok(
                "POST",
                &format!("/api/coffer/v1{group}/clusters"),
                json!({ "name": name, "endpoints": endpoints[..1] }),
            )
            .await
    }

    /// Waits until the cluster `orders` has all settings of its project.
    pub async fn idle(&self, group: &str) -> Result<()> {
        let path = format!("{group}/clusters/orders");
        self.owner.until(&path, |reply| reply.json()["stateName"] == "IDLE").await.map(drop)
    }

    /// A new API key with a role in an organization or project.
    pub async fn api_key(&self, place: &str, role: &str) -> Result<Value> {
        self.owner.ok("POST", &format!("{place}/apiKeys"), json!({ "desc": role, "roles": [role] })).await
    }

    pub async fn service_account(&self, place: &str, role: &str) -> Result<Value> {
        let body = json!({ "name": role, "roles": [role], "secretExpiresAfterHours": 8 });
        self.owner.ok("POST", &format!("{place}/serviceAccounts"), body).await
    }

    pub async fn with_role(&self, place: &str, role: &str) -> Result<Caller> {
        self.anonymous.as_service(&self.service_account(place, role).await?).await
    }

    /// Runs a client program, which gets `scene` with this server's details in `SCENE`.
    pub async fn run(&self, program: Program, cluster: &Cluster, mut scene: Value) -> Result<()> {
        scene["url"] = self.anonymous.origin().into();
        scene["org"] = self.org.trim_start_matches("/orgs/").into();
        scene["apiKey"] = self.key.split(':').collect();
        scene["person"] = json!([OWNER, PASSWORD]);
        let ca = ["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"]
            .map(|name| (name, self.anonymous.ca.display().to_string()));
        let environment = [("SCENE", scene.to_string()), ("no_proxy", "localhost,127.0.0.1".to_owned())]
            .into_iter()
            .chain(ca);
        let options = ["COFFER_SCREENSHOTS", "COFFER_TEST_SEED", "COFFER_TEST_EXAMPLES"];
        let options = options.into_iter().filter_map(|name| Some((name, std::env::var(name).ok()?)));
        StockClient::start_in(program, cluster, environment.chain(options).collect())?.succeeded().await
    }
}

pub fn key_pair(key: &Value) -> String {
    format!("{}:{}", text(&key["publicKey"]), text(&key["privateKey"]))
}

/// The console's path of a project.
pub fn page_of(group: &str) -> String {
    group.replace("groups", "projects")
}

pub fn allow(action: &[&str], resource: &str) -> String {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Allow", "Action": action, "Resource": resource }] }).to_string()
}

/// What the members' operators do once.
pub fn let_members_assume_roles(cluster: &Cluster) {
    for id in cluster.ids() {
        cluster.aws().owner().set_user_policy(
            &format!("member-{id}"),
            "assume",
            &allow(&["sts:AssumeRole"], "*"),
        );
    }
}

/// Waits until the keystore of every member has its master key under `cmk`.
pub async fn wait_wrapped_by(cluster: &Cluster, cmk: &str) -> Result<()> {
    let is_wrapped = async || {
        for member in cluster.members() {
            let keys = member.keys().await.map_err(|error| error.to_string())?.keys;
            if !keys.iter().filter(|key| key.level == "cmk").map(|key| &key.id).eq([cmk]) {
                return Err(format!("{keys:?}"));
            }
        }
        Ok(())
    };
    wait_for("new master keys", TIMEOUT, is_wrapped).await
}
