//! One life of a replica set, which every key service must allow.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::kms::{AwsKmsOptions, KeyServer, ServiceFault};
use coffer_cluster_tests::{Cluster, ClusterBuilder, Member, wait_for};
use coffer_keyring::health::ProbeOutcome;
use coffer_keyring::kms::{KeyName, KmsError, Service};
use coffer_proto::v1::MemberState;
use coffer_verdict::{AccessState, Event, Machine, Observation, Policy, WatchedKey};
use serde_json::Value;

use super::{SOON, back_up, backed_up, run};

macro_rules! conform {
    ($($(#[$attribute:meta])* $test:ident: $server:expr;)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        $(#[$attribute])*
        async fn $test() -> anyhow::Result<()> {
            Life::begin($server).await?.live().await
        }
    )*};
}

conform! {
    aws: None;
    vault: Some("vault");
    #[ignore = "needs `vault` on PATH"]
    real_vault: Some("real-vault");
    google: Some("google");
    azure: Some("azure");
    kmip: Some("kmip");
}

struct Life {
    cluster: Cluster,
    key: KeyName,
    documents: u64,
}

impl Life {
    async fn begin(service: Option<&str>) -> anyhow::Result<Self> {
        let builder = ClusterBuilder::new("conformance").quick_elections();
        let builder = match service {
            None => builder
                .aws(AwsKmsOptions { regions: vec!["eu-central-1".to_owned()], ..AwsKmsOptions::default() }),
            Some(service) => builder.key_server(KeyServer::start(service)),
        };
        let cluster = builder.start().await?;
        let key = cluster
            .key_server()
            .map_or_else(|| Ok(cluster.aws().cmk().clone()), |server| server.key.parse())?;
        Ok(Self { cluster, key, documents: 0 })
    }

    async fn live(mut self) -> anyhow::Result<()> {
        let service = self.key.service();
        self.cluster.wait_keys("the service's name", SOON, |key| key.provider == service.name()).await?;
        run(&self.cluster, &["kms", "validate"]).await?;
        ensure!(
            run(&self.cluster, &["kms", "policy"]).await?.contains(self.key.id().rsplit('/').next().unwrap())
        );
        self.write().await?;
        let store = back_up(&self.cluster).await?;
        self.restart().await?;

        self.outage().await?;
        // KMIP has no answer for that.
        if service != Service::Kmip {
            self.endure("throttle", "throttled").await?;
        }
        self.endure("expire_login", "unreachable").await?;
        self.rotation().await?;
        self.revocation().await?;

        run(&self.cluster, &["backup", "flush"]).await?;
        self.cluster.restore(&["--from", &store]).await?;
        self.write().await?;
        self.cluster.finish_expecting(&["customer key", "CK00"])
    }

    /// What the owner or the operator of the service does.
    async fn act(&self, command: &str) -> anyhow::Result<()> {
        if let Some(server) = self.cluster.key_server() {
            server.ask(command, &self.key.to_string());
            return Ok(());
        }
        let aws = self.cluster.aws();
        let key = self.key.to_string();
        match command {
            "outage" => aws.set_all(ServiceFault::Refused).await?,
            "throttle" => aws.set_all(ServiceFault::THROTTLED).await?,
            "expire_login" => {
                aws.sts().set(ServiceFault::Refused).await?;
                aws.emulator().expire_sessions();
            }
            "rotate" => aws.owner().rotate_key(&key),
            "revoke" => aws.owner().disable_key(&key),
            "mend" => {
                aws.owner().enable_key(&key);
                aws.sts().set(ServiceFault::None).await?;
                aws.set_all(ServiceFault::None).await?;
            }
            other => anyhow::bail!("AWS can't {other}"),
        }
        Ok(())
    }

    /// Adds a document, and finds all earlier ones.
    async fn write(&mut self) -> anyhow::Result<()> {
        super::write(&self.cluster, &mut self.documents).await
    }

    async fn restart(&mut self) -> anyhow::Result<()> {
        self.cluster.kill_all()?;
        self.cluster.start_all()?;
        self.cluster.wait_serving(SOON).await?;
        self.write().await
    }

    async fn reach(&self, verdict: &str) -> anyhow::Result<()> {
        self.cluster.wait_keys(verdict, SOON, |key| key.verdict == verdict).await
    }

    /// Begins a fault, which must lead to `verdict` and stop nobody, however long it lasts.
    async fn suffer(&mut self, fault: &str, verdict: &str) -> anyhow::Result<()> {
        self.act(fault).await?;
        let code = wait_for(verdict, SOON, async || {
            let key = self.cluster.member(1).key().await?;
            if key.verdict == verdict { Ok(key.last_error_code) } else { Err(format!("{key:?}")) }
        });
        serve_for_ten_minutes(&self.key, &code.await?)?;
        self.reach(verdict).await?;
        self.write().await
    }

    async fn end_fault(&mut self) -> anyhow::Result<()> {
        self.act("mend").await?;
        self.reach("accessible").await?;
        self.cluster.wait_serving(SOON).await?;
        self.write().await
    }

    async fn endure(&mut self, fault: &str, verdict: &str) -> anyhow::Result<()> {
        self.suffer(fault, verdict).await?;
        self.end_fault().await
    }

    async fn outage(&mut self) -> anyhow::Result<()> {
        self.suffer("outage", "unreachable").await?;
        self.cluster.member_mut(3).kill();
        self.cluster.member_mut(3).start()?;
        self.reach("unreachable").await?;
        self.cluster.member(3).wait_state(MemberState::Sealed, SOON).await?;
        self.write().await?;
        self.end_fault().await
    }

    /// Members follow the key to its new version, and backups do on request; then the old one can go.
    async fn rotation(&mut self) -> anyhow::Result<()> {
        // A KMIP key has no versions: `moving` replaces one.
        if self.key.service() == Service::Kmip {
            return Ok(());
        }
        let before = version(self.cluster.member(1))?;
        self.act("rotate").await?;
        // AWS keeps all its old material, so there is no version to retire.
        if self.cluster.key_server().is_some() {
            // Members get there by themselves, which one service shows. It takes half a minute.
            if self.key.service() != Service::Vault {
                run(&self.cluster, &["keys", "rotate-master", "--wait"]).await?;
            }
            wait_for("all members to use the new version", SOON, async || {
                let versions: Vec<_> =
                    self.cluster.members().iter().map(|member| version(member).ok()).collect();
                let is_new = |one: &Option<Value>| one.as_ref().is_some_and(|one| *one != before);
                if versions.iter().all(is_new) { Ok(()) } else { Err(format!("{versions:?}")) }
            })
            .await?;
            let known = backed_up(&self.cluster, 0).await?;
            run(&self.cluster, &["backup", "now", "--full"]).await?;
            backed_up(&self.cluster, known).await?;
            let key = self.key.to_string();
            let refused =
                self.cluster.coffer(&["kms", "can-retire", &key, "--old-versions"]).await?.ended_with(1)?;
            ensure!(refused.stdout.contains("backup rewrap"), "{}", refused.stdout);
            super::moving::rewrap(&self.cluster, &key).await?;
            super::until_retirable(&self.cluster, &[&key, "--old-versions"]).await?;
            self.act("retire").await?;
            run(&self.cluster, &["backup", "verify"]).await?;
        }
        self.restart().await
    }

    async fn revocation(&mut self) -> anyhow::Result<()> {
        self.act("revoke").await?;
        let ended =
            tokio::time::timeout(SOON, self.cluster.all_exited(SOON)).await.context("the minute")??;
        ensure!(ended.iter().filter(|(_, status)| status.code() == Some(77)).count() == 3, "{ended:?}");
        self.cluster.start_all()?;
        self.reach("denied").await?;
        self.cluster.member(1).wait_state(MemberState::Sealed, SOON).await?;
        self.end_fault().await
    }
}

/// The version of the customer key that wraps a member's master key.
fn version(member: &Member) -> anyhow::Result<Value> {
    let keystore: Value = serde_json::from_slice(&std::fs::read(member.keystore())?)?;
    Ok(keystore["body"]["masters"][0]["wrap"]["key_material_id"].clone())
}

/// Answers every probe of a member that has the default options with `code`, on a simulated clock.
fn serve_for_ten_minutes(key: &KeyName, code: &str) -> anyhow::Result<()> {
    let policy = Policy::default();
    let place = key.region();
    let error = KmsError::from_code(code, "");
    let outcome =
        ProbeOutcome { verdict: error.class.into(), error: Some(error), ..ProbeOutcome::accessible(place) };
    let watched =
        WatchedKey { standby: None, cmk: key.clone(), regions: vec![place.clone()], settings_version: 0 };
    let mut machine = Machine::new(policy, watched, place.clone(), Duration::ZERO, None);
    let mut probes = 0;
    for now in (0..=600).map(Duration::from_secs) {
        if !machine.on(now, Event::Tick).probe.is_empty() {
            let seen = Observation::new(&outcome, policy.key_store, now);
            let access_state = machine.on(now, Event::Probed { seen, jitter: 0.0 }).access_state;
            ensure!(!matches!(access_state, AccessState::ShutDown(_)), "{code} stops a member after {now:?}");
            probes += 1;
        }
    }
    // Throttling makes them four times as rare.
    ensure!(probes >= 5, "only {probes} probes in ten minutes of {code}");
    Ok(())
}
