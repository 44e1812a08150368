//! Members share their probes of tenants' keys, so that thousands of tenants fit into AWS's quota of logins.

use std::time::{Duration, Instant};

use bson::doc;
use coffer_client::tenants::{TenantLogin, TenantState};
use coffer_client::{Client, ClientOptions};
use coffer_cluster_tests::kms::AwsMock;
use coffer_cluster_tests::{Cluster, wait_for};
use futures::{StreamExt, TryStreamExt, stream};

use super::services::add;
use super::{SOON, all_are, builder, count, run, until};

/// How many tenants have a database. A kept key is probed alike with and without one, and thousands of databases would
/// take the processors that the probes need in a test build.
const WITH_DATABASE: usize = 100;

/// Three members with tenants in a mock of AWS. The tenant `tN` has the key `N` and the role `tN`.
struct Scene {
    aws: AwsMock,
    cluster: Cluster,
    client: Client,
    tenants: usize,
    interval: Duration,
}

impl Scene {
    /// Starts members that keep the keys of all tenants, and probe in every `interval`. The first tenants get a database
    /// with one document.
    async fn start(tenants: usize, interval: Duration) -> anyhow::Result<Self> {
        let aws = AwsMock::start().await?;
        let builder = builder("tenant-shared-probes").default_probes().settings(|settings| {
            aws.configure(settings, &AwsMock::key(tenants));
            settings
                .raw("encryption.tenant_keys", 10_000)
                .text("health.interval", &format!("{}ms", interval.as_millis()))
                .text("health.confirm", &format!("{}ms", interval.as_millis() / 2));
        });
        let mut cluster = builder.prepare().await?;
        for member in cluster.members_mut() {
            member.set_environment(AwsMock::environment(member.id()));
        }
        cluster.start_all()?;
        cluster.wait_serving(SOON).await?;
        let client = cluster.client_with(ClientOptions { deadline: SOON, ..ClientOptions::default() })?;
        client.database("plain").collection("c").insert_one(doc! {}).await?;
        let sign_up = async |number: usize| {
            let name = format!("t{number}");
            let login = TenantLogin { aws_role_arn: AwsMock::role(&name), ..TenantLogin::default() };
            add(&cluster, &name, &AwsMock::key(number), login).await?;
            if number < WITH_DATABASE {
                client.database(&name).collection("c").insert_one(doc! {}).await?;
            }
            anyhow::Ok(())
        };
        stream::iter(0..tenants).map(sign_up).buffer_unordered(4).try_collect::<()>().await?;
        Ok(Self { aws, cluster, client, tenants, interval })
    }

    /// Waits until the key of the first tenant has been probed `rounds` more times.
    async fn pass(&self, rounds: u32) -> anyhow::Result<()> {
        let mut after_ms = bson::DateTime::now().timestamp_millis();
        for _ in 0..rounds {
            let probed = until(&self.cluster, "t0", |tenant| tenant.members[0].probed_ms > after_ms).await?;
            after_ms = probed.members[0].probed_ms + self.interval.as_millis() as i64 / 2;
        }
        Ok(())
    }

    /// Returns the logins and the calls to KMS of all members together, for each tenant and interval.
    async fn calls_over(&self, rounds: u32) -> anyhow::Result<[f64; 2]> {
        let counts = || {
            let to_kms = ["Encrypt", "Decrypt", "DescribeKey"].map(|operation| self.aws.count(operation));
            [self.aws.count("AssumeRole"), to_kms.iter().sum()]
        };
        self.pass(2).await?;
        let began = Instant::now();
        let before = counts();
        self.pass(rounds).await?;
        let after = counts();
        let intervals = began.elapsed().as_secs_f64() / self.interval.as_secs_f64();
        let listed = self.client.tenants().list("").await?;
        let states = listed.iter().flat_map(|tenant| &tenant.members).map(|member| member.state());
        assert_eq!(states.filter(|state| *state == TenantState::Open).count(), 3 * self.tenants);
        Ok([0, 1].map(|at| (after[at] - before[at]) as f64 / self.tenants as f64 / intervals))
    }

    /// Cuts member 3 off from AWS, and at the same moment revokes the keys of the tenants 1 to `revoked`: some through the
    /// trust policy, which only a login shows, and some by disabling the key. Returns the time until all members have locked
    /// all of these tenants.
    async fn revoke_and_cut_off(&self, revoked: usize) -> anyhow::Result<Duration> {
        let began_ms = bson::DateTime::now().timestamp_millis();
        self.aws.cut_off(3);
        for number in 1..=revoked {
            match number % 2 {
                0 => self.aws.distrust(&format!("t{number}"), &[1, 2, 3]),
                _ => self.aws.disable(&AwsMock::key(number)),
            }
        }
        // Asking about one tenant after the other takes seconds, so the members' own times of the locks count.
        let mut locked_ms = began_ms;
        for number in 1..=revoked {
            let tenant = all_are(&self.cluster, &format!("t{number}"), TenantState::Revoked).await?;
            locked_ms = tenant.members.iter().map(|member| member.since_ms).fold(locked_ms, i64::max);
        }
        Ok(Duration::from_millis(locked_ms.abs_diff(began_ms)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_share_logins_and_a_revocation_locks_a_member_that_is_cut_off() -> anyhow::Result<()> {
    let scene = Scene::start(12, Duration::from_secs(6)).await?;
    let [logins, _] = scene.calls_over(3).await?;
    // Without sharing there are more than three. A busy machine makes some news come too late.
    assert!((0.7..2.0).contains(&logins), "{logins}");
    scene.revoke_and_cut_off(8).await?;
    all_are(&scene.cluster, "t0", TenantState::Open).await?;
    scene.cluster.finish_expecting(&["tenant_revoked", "kms_unreachable"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_survives_a_failover_during_an_outage_although_members_share_probes() -> anyhow::Result<()> {
    let mut scene = Scene::start(6, Duration::from_secs(3)).await?;
    scene.pass(2).await?;
    scene.cluster.ids().into_iter().for_each(|member| scene.aws.cut_off(member));
    until(&scene.cluster, "t0", |tenant| tenant.members.iter().all(|member| !member.problem.is_empty()))
        .await?;
    let leader = scene.cluster.leader().await?;
    scene.cluster.member_mut(leader).kill();
    for number in 0..scene.tenants {
        wait_for("a read on the new leader", SOON, async || {
            match count(&scene.cluster, &format!("t{number}")).await {
                Ok(Ok(1)) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await?;
    }
    scene.cluster.forget(leader);
    scene.cluster.finish_expecting(&["kms_unreachable"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_record_keeps_the_session_that_shows_a_revocation_during_an_outage_of_sts()
-> anyhow::Result<()> {
    let scene = Scene::start(1, Duration::from_secs(1)).await?;
    all_are(&scene.cluster, "t0", TenantState::Open).await?;
    scene.aws.fail_logins();
    run(&scene.cluster, &["tenant", "set", "t0", "--quota", "1GiB"]).await?;
    scene.pass(2).await?;
    scene.aws.disable(&AwsMock::key(0));
    all_are(&scene.cluster, "t0", TenantState::Revoked).await?;
    scene.cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_denial_of_a_member_that_is_cut_off_makes_no_later_outage_a_revocation() -> anyhow::Result<()>
{
    let scene = Scene::start(1, Duration::from_secs(1)).await?;
    let has_states = |states: [TenantState; 3]| {
        until(&scene.cluster, "t0", move |tenant| {
            tenant.members.iter().map(|member| member.state()).eq(states)
        })
    };
    let [open, revoked] = [TenantState::Open, TenantState::Revoked];
    has_states([open; 3]).await?;
    scene.aws.disable(&AwsMock::key(0));
    has_states([revoked; 3]).await?;
    // Member 3 needs three denials of its own before it reports a confirmed one.
    scene.pass(3).await?;
    scene.aws.cut_off(3);
    scene.aws.enable(&AwsMock::key(0));
    has_states([open, open, revoked]).await?;
    scene.pass(2).await?;
    scene.aws.fail_logins();
    scene.pass(4).await?;
    has_states([open, open, revoked]).await?;
    scene.cluster.finish_expecting(&["tenant_revoked", "kms_unreachable"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures for minutes: `make tenants`"]
async fn ten_thousand_tenants_need_at_most_400_logins_a_second_and_lock_within_a_minute() -> anyhow::Result<()>
{
    let tenants = std::env::var("COFFER_TEST_TENANTS").map_or(Ok(3000), |text| text.parse())?;
    let interval = Duration::from_secs(30);
    let began = Instant::now();
    let scene = Scene::start(tenants, interval).await?;
    eprintln!("{tenants} tenants after {:.0?}", began.elapsed());
    let [logins, to_kms] = scene.calls_over(3).await?;
    let scaled = logins * 10_000.0 / interval.as_secs_f64();
    eprintln!("for each tenant and interval: {logins:.2} logins, {to_kms:.2} calls to KMS");
    eprintln!("10,000 tenants would need {scaled:.0} logins a second");
    // So many revocations come at all points of the interval, also directly after a probe.
    let took = scene.revoke_and_cut_off(tenants.min(WITH_DATABASE) - 1).await?;
    eprintln!("all members, one of them cut off, have locked the revoked tenants after {took:.1?}");
    assert!(scaled <= 400.0 && took < Duration::from_secs(60));
    scene.cluster.finish_expecting(&["tenant_revoked", "kms_unreachable"])
}
