//! The owner denies access to the key: temporarily, which must stop no member, or permanently, which must stop all.

use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use async_trait::async_trait;
use coffer_keyring::kms::local::LocalFault;
use coffer_keyring::kms::{KeyName, KeyState, Region};
use coffer_proto::v1::MemberState;
use rand_chacha::ChaCha8Rng;

use super::super::tenants::is_spared;
use super::super::{ClusterUnderTest, Fault, Injection};
use super::mirror::mirror;
use crate::cluster::Cluster;
use crate::supervisor::REVOKED;

/// The duration of a denial that must stop no member: a run sets `health.confirm` to 3 s, and a denial is confirmed
/// over at least that time, less the duration of the first probe.
const MOMENT: Duration = Duration::from_millis(600);

/// If a temporary denial lasted longer than this, it may have been confirmed.
const CONFIRMED: Duration = Duration::from_millis(950);

/// From a confirmed denial to the exit of a member: its last probe and its drain, which rarely take a second.
const DRAINED: Duration = Duration::from_secs(6);

/// From a denial to the exit of the last member: an interval, `confirm`, a probe, and a drain of at most 5 s each.
const STOPPED: Duration = Duration::from_secs(20);

/// Between two looks.
const POLL: Duration = Duration::from_millis(20);

/// Parts of the ERROR lines that a denial causes.
pub(super) const DENIAL_ERRORS: &[&str] =
    &["customer key", "denial_pending", "\"kind\":\"revoked\"", "CK0030", "this member shuts down"];

/// How access is revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// The key is disabled, in every Region: a state that members share with each other.
    Disabled,
    /// No policy allows its use, in any Region.
    Denied,
}

/// Takes access to all keys away, except those of the tenants that faults spare, and remembers what to give back.
#[derive(Debug)]
pub(super) struct Withdrawal {
    way: Way,
    disabled: Vec<KeyName>,
    denied: Vec<Region>,
}

impl Withdrawal {
    pub(super) fn new(way: Way) -> Self {
        Self { way, disabled: Vec::new(), denied: Vec::new() }
    }

    /// Revokes access.
    pub(super) fn take(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let admin = cluster.kms().admin();
        for key in admin.list()?.into_iter().filter(|key| !is_spared(key.arn.region())) {
            match self.way {
                // The old keys too: a member may not have switched to the new one yet.
                Way::Disabled if key.state == KeyState::Enabled => {
                    admin.disable(&key.arn)?;
                    self.disabled.push(key.arn);
                }
                Way::Denied if !self.denied.contains(key.arn.region()) => {
                    admin.set_fault(key.arn.region(), Some(LocalFault::Denied))?;
                    self.denied.push(key.arn.region().clone());
                }
                Way::Disabled | Way::Denied => {}
            }
        }
        mirror(cluster)
    }

    /// Restores the access that `take` has revoked.
    pub(super) fn give_back(&mut self, cluster: &Cluster) -> anyhow::Result<()> {
        let admin = cluster.kms().admin();
        for arn in self.disabled.drain(..) {
            admin.enable(&arn)?;
        }
        for region in self.denied.drain(..) {
            admin.restore(&region)?;
        }
        mirror(cluster)
    }
}

/// Revokes access, temporarily or until that is confirmed.
#[derive(Debug)]
pub struct Denial {
    withdrawal: Withdrawal,
    long: bool,
}

impl Denial {
    /// One of each.
    pub fn all() -> Vec<Self> {
        [(Way::Disabled, false), (Way::Disabled, true), (Way::Denied, false), (Way::Denied, true)]
            .map(|(way, long)| Self { withdrawal: Withdrawal::new(way), long })
            .into()
    }

    /// Revokes access, and restores it before that can be confirmed.
    async fn a_moment(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<Injection> {
        let running = field.free();
        let since = Instant::now();
        self.withdrawal.take(&field.cluster)?;
        tokio::time::sleep(MOMENT.saturating_sub(since.elapsed())).await;
        self.withdrawal.give_back(&field.cluster)?;
        let lasted = since.elapsed();
        if lasted < CONFIRMED {
            return Ok(Injection::Installed(format!("{:?} for {lasted:.1?}", self.withdrawal.way)));
        }
        // On a busy machine, members that have confirmed it stop, which is correct.
        let mut ended = Vec::new();
        while since.elapsed() < lasted + DRAINED {
            for id in running.clone() {
                if !field.is_held(id) && ended_revoked(field, id).await? {
                    ended.push(id);
                }
            }
            tokio::time::sleep(POLL).await;
        }
        let text = format!(
            "{:?} for {lasted:.1?}, which was too long: members {ended:?} had stopped",
            self.withdrawal.way
        );
        Ok(Injection::Unknown(text))
    }

    /// Revokes access until all members have stopped; their supervisor restarts each, which is then sealed.
    async fn for_good(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<Injection> {
        if !field.hold_everybody(self.name()) {
            return Ok(Injection::Skipped("a fault is using members".into()));
        }
        if let Some(id) = not_serving(field).await {
            field.release(self.name());
            return Ok(Injection::Skipped(format!("member {id} is not serving")));
        }
        let since = Instant::now();
        self.withdrawal.take(&field.cluster)?;
        let mut left = field.cluster.ids();
        while !left.is_empty() {
            for id in left.clone() {
                if !ended_revoked(field, id).await? {
                    continue;
                }
                left.retain(|other| *other != id);
            }
            ensure!(
                since.elapsed() < STOPPED,
                "{STOPPED:?} after the revocation, members {left:?} are still running\n{}",
                field.cluster.log_tails()
            );
            tokio::time::sleep(POLL).await;
        }
        Ok(Injection::Installed(format!(
            "{:?}: all had stopped after {:.1?}",
            self.withdrawal.way,
            since.elapsed()
        )))
    }
}

/// Whether this member has exited, which must be because of the key; it is then restarted.
async fn ended_revoked(field: &mut ClusterUnderTest, id: u64) -> anyhow::Result<bool> {
    let member = field.cluster.member_mut(id);
    if member.is_running() {
        return Ok(false);
    }
    let status = member.take_exit().with_context(|| format!("member {id} has no process"))?;
    ensure!(
        status.code() == Some(REVOKED),
        "member {id} exited with {status} after the revocation\n{}",
        member.log_tail()
    );
    member.start()?;
    Ok(true)
}

async fn not_serving(field: &ClusterUnderTest) -> Option<u64> {
    for member in field.cluster.members() {
        let serves = member.status().await.is_ok_and(|status| status.state() == MemberState::Serving);
        if !serves {
            return Some(member.id());
        }
    }
    None
}

#[async_trait]
impl Fault for Denial {
    fn name(&self) -> &'static str {
        match (self.withdrawal.way, self.long) {
            (Way::Disabled, false) => "kms-disabled-short",
            (Way::Disabled, true) => "kms-disabled-long",
            (Way::Denied, false) => "kms-denied-short",
            (Way::Denied, true) => "kms-denied-long",
        }
    }

    fn summary(&self) -> &'static str {
        match (self.withdrawal.way, self.long) {
            (Way::Disabled, false) => "the customer key is disabled briefly, and no member stops",
            (Way::Disabled, true) => {
                "the customer key is disabled until all members have exited with status 77"
            }
            (Way::Denied, false) => "policies deny access to the customer key briefly, and no member stops",
            (Way::Denied, true) => {
                "policies deny access to the customer key until all members have exited with status 77"
            }
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        if self.long { Duration::ZERO..=Duration::from_secs(3) } else { Duration::ZERO..=Duration::ZERO }
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if field.holds_everybody() {
            return Ok(Injection::Skipped("a fault is using all members".into()));
        }
        // An unreachable Region can't deny access, which is the point of this fault.
        if !field.cluster.kms().admin().faults()?.is_empty() {
            return Ok(Injection::Skipped("a Region of KMS is already failing".into()));
        }
        let done = if self.long { self.for_good(field).await } else { self.a_moment(field).await };
        if done.is_err() {
            self.withdrawal.give_back(&field.cluster)?;
        }
        done
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        self.withdrawal.give_back(&field.cluster)?;
        field.release(self.name());
        Ok(())
    }

    fn expected_errors(&self) -> &'static [&'static str] {
        DENIAL_ERRORS
    }
}
