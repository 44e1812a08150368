//! A customer key is revoked while disks hang, are very slow or are full. The revocation must take effect all the same.

use std::ops::RangeInclusive;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use coffer_keyring::kms::Region;
use coffer_keyring::kms::local::LocalFault;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::calls::operator;
use super::super::disk::{SICK_DISK_ERRORS, obstacle, recover};
use super::super::tenants::REVOKED_REGION;
use super::super::{ClusterUnderTest, Fault, Injection, usually_leader};
use super::denial::{DENIAL_ERRORS, Way, Withdrawal};
use super::reactions::Canary;
use crate::invariants::{KeyLoss, Revocation, RevokedKey};
use crate::member::Member;
use crate::wait::POLL;

/// How long a member that is restarting itself may take to accept commands for its disk again.
const RESTARTED: Duration = Duration::from_secs(20);

/// Parts of the ERROR lines of a member whose disk doesn't respond while it stops.
const STALLED_DISK_ERRORS: &[&str] = &["its disk is not responding"];

/// What is wrong with the disks during a revocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    Hung,
    Slow,
    Full,
}

impl Trouble {
    /// The command to the chaos build.
    fn command(self, rng: &mut ChaCha8Rng) -> &'static str {
        match self {
            Self::Hung => "disk hang",
            // One sync takes longer than the whole revocation may.
            Self::Slow => "disk slow-sync 20000ms",
            // Without inodes, the Raft log can go on, so the member usually lives to see that it can't record the denial.
            Self::Full if rng.random_ratio(2, 3) => "disk no-inodes",
            Self::Full => "disk enospc",
        }
    }
}

/// Revokes the replica set's key or a tenant's key beside a disk fault, and records how the members react.
#[derive(Debug)]
pub struct RevocationBesideDisk {
    key: RevokedKey,
    trouble: Trouble,
    /// How the replica set's key was revoked, until access is restored.
    withdrawal: Option<Withdrawal>,
    /// The Region that denies the tenant's key, until access is restored.
    denied_region: Option<Region>,
    /// The members whose running process may have the disk fault.
    victims: Vec<u64>,
}

impl RevocationBesideDisk {
    /// One fault for each kind of disk trouble. Those of a tenant's key need [`create_first`](crate::faults::tenants::create_first).
    pub fn all(key: RevokedKey) -> Vec<Box<dyn Fault>> {
        let new = |trouble| Self { key, trouble, withdrawal: None, denied_region: None, victims: Vec::new() };
        [Trouble::Hung, Trouble::Slow, Trouble::Full].map(|trouble| Box::new(new(trouble)) as _).into()
    }

    /// Selects all members or one, usually the leader. Beside a tenant's revocation it is always one, because only a working
    /// majority can report the tenant's state.
    async fn choose_victims(&self, field: &mut ClusterUnderTest, rng: &mut ChaCha8Rng) -> Vec<u64> {
        match self.key {
            RevokedKey::OfReplicaSet if rng.random_bool(0.5) => field.cluster.ids(),
            RevokedKey::OfTenant if field.expendable() == 0 => Vec::new(),
            _ => Vec::from_iter(usually_leader(field, rng).await),
        }
    }

    fn revoke(&mut self, field: &ClusterUnderTest, rng: &mut ChaCha8Rng) -> anyhow::Result<()> {
        match self.key {
            RevokedKey::OfReplicaSet => {
                let way = if rng.random() { Way::Disabled } else { Way::Denied };
                self.withdrawal.insert(Withdrawal::new(way)).take(&field.cluster)
            }
            RevokedKey::OfTenant => {
                let region = self.denied_region.insert(Region::parse(REVOKED_REGION)?);
                Ok(field.cluster.kms().admin().set_fault(region, Some(LocalFault::Denied))?)
            }
        }
    }
}

/// Ends the disk fault of a member, which may be restarting itself.
async fn heal(member: &Member) -> anyhow::Result<()> {
    let until = Instant::now() + RESTARTED;
    loop {
        match member.chaos("disk heal").await {
            Err(_) if Instant::now() < until => tokio::time::sleep(POLL).await,
            answer => return answer.map(drop),
        }
    }
}

#[async_trait]
impl Fault for RevocationBesideDisk {
    fn name(&self) -> &'static str {
        match (self.key, self.trouble) {
            (RevokedKey::OfReplicaSet, Trouble::Hung) => "revoked-disk-hung",
            (RevokedKey::OfReplicaSet, Trouble::Slow) => "revoked-disk-slow",
            (RevokedKey::OfReplicaSet, Trouble::Full) => "revoked-disk-full",
            (RevokedKey::OfTenant, Trouble::Hung) => "tenant-revoked-disk-hung",
            (RevokedKey::OfTenant, Trouble::Slow) => "tenant-revoked-disk-slow",
            (RevokedKey::OfTenant, Trouble::Full) => "tenant-revoked-disk-full",
        }
    }

    fn summary(&self) -> &'static str {
        match self.trouble {
            Trouble::Hung => "the customer key is revoked while disks hang",
            Trouble::Slow => "the customer key is revoked while each sync takes 20 s",
            Trouble::Full => "the customer key is revoked while disks are full",
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::from_secs(3)
    }

    fn runs_alone(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(obstacle) = obstacle(field) {
            return Ok(obstacle);
        }
        for member in field.cluster.members() {
            if !member.key().await.is_ok_and(|key| key.enabled) {
                return Ok(Injection::Skipped(format!("member {} reports no encryption", member.id())));
            }
        }
        let canary = match Canary::place(&field.cluster, &operator(field)?, self.key).await {
            Ok(canary) => canary,
            Err(error) => return Ok(Injection::Skipped(format!("{error:#}"))),
        };
        let victims = self.choose_victims(field, rng).await;
        if victims.is_empty() || !field.hold_everybody(self.name()) {
            return Ok(Injection::Skipped("no member is available".to_owned()));
        }
        let command = self.trouble.command(rng);
        for id in &victims {
            self.victims.push(*id);
            field.cluster.member(*id).chaos(command).await?;
        }
        self.revoke(field, rng)?;
        let since = Instant::now();
        let mut reactions = canary.watch(&mut field.cluster, since).await?;
        for reaction in &mut reactions {
            reaction.has_full_disk = self.trouble == Trouble::Full && victims.contains(&reaction.member);
            // An overdue member is a finding of the checker. The run goes on with a new process.
            if reaction.end.is_none() {
                let member = field.cluster.member_mut(reaction.member);
                member.kill();
                member.start()?;
            }
            if !matches!(reaction.end, Some((_, KeyLoss::Lock))) {
                self.victims.retain(|id| *id != reaction.member);
            }
        }
        let ends = Vec::from_iter(reactions.iter().map(|reaction| reaction.end));
        field.revocations.push(Revocation { fault: self.name(), key: self.key, reactions });
        Ok(Injection::Installed(format!(
            "{command} on members {victims:?}; the key was lost after {ends:.1?}"
        )))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(mut withdrawal) = self.withdrawal.take() {
            withdrawal.give_back(&field.cluster)?;
        }
        if let Some(region) = self.denied_region.take() {
            field.cluster.kms().admin().restore(&region)?;
        }
        for id in std::mem::take(&mut self.victims) {
            match self.trouble {
                Trouble::Hung | Trouble::Slow => heal(field.cluster.member(id)).await?,
                Trouble::Full => drop(recover(&mut field.cluster, id).await?),
            }
        }
        field.release(self.name());
        Ok(())
    }

    fn expected_errors(&self) -> &'static [&'static str] {
        static FULL: LazyLock<Vec<&str>> = LazyLock::new(|| [DENIAL_ERRORS, SICK_DISK_ERRORS].concat());
        static STALLED: LazyLock<Vec<&str>> = LazyLock::new(|| [DENIAL_ERRORS, STALLED_DISK_ERRORS].concat());
        if self.trouble == Trouble::Full { &FULL } else { &STALLED }
    }
}
