//! Tenants in a chaos run: their keys are revoked, hang and flap, for one member or all, and rotate. One tenant converts its
//! databases meanwhile, and the key of a third never fails.
//!
//! Each tenant has a Region of its own in the local KMS. Transactions of the workloads span both tenants and a plain database.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::ensure;
use async_trait::async_trait;
use coffer_client::tenants::{CreateTenantRequest, SetTenantKeyRequest, TenantOnMember, TenantState};
use coffer_keyring::MemberId;
use coffer_keyring::kms::local::{LocalFault, LocalKmsAdmin};
use coffer_keyring::kms::{KeyName, Region};
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinHandle;

use super::calls::{called, operator};
use super::{ClusterUnderTest, Fault, Injection};
use crate::cluster::Cluster;
use crate::history::{History, is_key_error};
use crate::wait::wait_for;

/// A name, a Region, and databases of workloads.
type Tenant = (&'static str, &'static str, &'static str);

/// The tenant whose key is revoked beside disk faults.
pub(super) const REVOKED_NAME: &str = "acme";

/// The Region of the key that is revoked beside disk faults.
pub(super) const REVOKED_REGION: &str = "ap-south-1";

/// A database of the tenant [`REVOKED_NAME`] that no workload uses.
pub(super) const REVOKED_DATABASE: &str = "chaos-tenant-canary";

/// It exists before its databases do.
const EARLY: Tenant = (
    REVOKED_NAME,
    REVOKED_REGION,
    "register set retries scan txn-transfers-0 txn-snapshot-0 streams-0 drops* ledger* tenant-canary",
);

/// A fault creates it while its databases are written.
const LATE: Tenant = (
    "globex",
    "ap-south-2",
    "append transfers causal session multi-writes txn-transfers-1 txn-serializable-1",
);

/// No fault touches its key.
const BYSTANDER: Tenant = ("initech", "ap-southeast-1", "insert-race txn-predicates");

/// The name of the tenant whose erasure waits throughout the run.
pub(crate) const DEPARTING_NAME: &str = "hooli";

/// The only database of the tenant whose erasure waits.
pub(crate) const DEPARTING_DATABASE: &str = "chaos-departing";

/// The tenant whose erasure waits. No fault touches its key or its files.
const DEPARTING: Tenant = (DEPARTING_NAME, "ap-southeast-2", "departing");

/// Parts of the ERROR lines that faults of all families can cause in a run with tenants: a tenant is locked, a database is out of
/// service while a disk fails, a backup is delayed, or the key of a backup is disabled.
pub const EXPECTED_ERRORS: &[&str] = &["CK0096", "CK0097", "CK0080", "CK0083"];

/// How long each state of a flapping key lasts at most: long enough to lock.
const FLAP_MS: u64 = 4500;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Convert,
    Rotate,
    Fail(LocalFault, Victims),
    Flap(Victims),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victims {
    One,
    All,
}

/// A fault of one tenant's key.
#[derive(Debug)]
pub struct TenantFault {
    name: &'static str,
    summary: &'static str,
    kind: Kind,
    region: Option<Region>,
    flapping: Option<JoinHandle<()>>,
}

/// A new instance of each fault of this family. They need [`create_first`].
pub fn tenant_faults() -> Vec<Box<dyn Fault>> {
    use LocalFault::{BlackHole, Denied};
    use Victims::{All, One};
    [
        ("tenant-convert", "databases that are being written become a tenant's", Kind::Convert),
        ("tenant-rotate", "a tenant's key gets a new version", Kind::Rotate),
        ("tenant-revoked", "a tenant's service denies its key", Kind::Fail(Denied, All)),
        ("tenant-revoked-one", "a tenant's service denies its key to one member", Kind::Fail(Denied, One)),
        ("tenant-hangs", "a tenant's service does not answer", Kind::Fail(BlackHole, All)),
        ("tenant-hangs-one", "a tenant's service does not answer one member", Kind::Fail(BlackHole, One)),
        ("tenant-flaps", "a tenant's service denies and allows its key in turn", Kind::Flap(All)),
        ("tenant-flaps-one", "a tenant's service denies and allows one member in turn", Kind::Flap(One)),
    ]
    .map(|(name, summary, kind)| {
        Box::new(TenantFault { name, summary, kind, region: None, flapping: None }) as _
    })
    .into()
}

/// Whether only tenants have keys there.
pub(super) fn is_of_a_tenant(region: &Region) -> bool {
    [EARLY, LATE, BYSTANDER, DEPARTING].iter().any(|(_, own, _)| *own == region.as_str())
}

/// Whether faults of all Regions leave this one out.
pub(super) fn is_spared(region: &Region) -> bool {
    [BYSTANDER.1, DEPARTING.1].contains(&region.as_str())
}

/// Whether no fault may disturb this database's tenant.
pub(super) fn is_of_bystander(database: &str) -> bool {
    database == DEPARTING_DATABASE
        || BYSTANDER.2.split(' ').any(|workload| database.strip_prefix("chaos-") == Some(workload))
}

/// Creates the tenants that are there from the start.
///
/// # Errors
/// If the replica set refuses that for `deadline`.
pub async fn create_first(cluster: &Cluster, deadline: Duration) -> anyhow::Result<()> {
    for tenant in [EARLY, BYSTANDER, DEPARTING] {
        let request = request(cluster, tenant)?;
        let tenants = cluster.client()?.tenants();
        let create =
            async || tenants.create(request.clone()).await.map(drop).map_err(|error| error.to_string());
        wait_for("the first tenants", deadline, create).await?;
    }
    Ok(())
}

/// Waits until every member serves the databases of every tenant, except the tenant whose erasure waits.
///
/// # Errors
/// After `deadline`.
pub async fn all_open(cluster: &Cluster, deadline: Duration) -> anyhow::Result<()> {
    let tenants = cluster.client()?.tenants();
    wait_for("all tenants to be open", deadline, async || {
        for tenant in tenants.list("").await.map_err(|error| error.to_string())? {
            if tenant.name == DEPARTING_NAME {
                continue;
            }
            let serves = |member: &TenantOnMember| {
                member.key_version > 0
                    && matches!(member.state(), TenantState::Open | TenantState::Converting)
            };
            if let Some(member) = tenant.members.iter().find(|member| !serves(member)) {
                return Err(format!("{}: {member:?}", tenant.name));
            }
        }
        Ok(())
    })
    .await
}

/// Checks the histories of workloads without a database whose key can fail. Returns the number of their events.
///
/// # Errors
/// One was refused because of a key.
pub fn others_undisturbed(histories: &[History]) -> anyhow::Result<u64> {
    let is_exposed = |history: &History| {
        let mut databases = [EARLY, LATE].into_iter().flat_map(|(_, _, databases)| databases.split(' '));
        databases.any(|name| name.trim_end_matches(|c: char| !c.is_alphabetic()) == history.workload)
    };
    let mut events = 0;
    for history in histories.iter().filter(|history| !is_exposed(history)) {
        let refused = history.events.iter().find(|event| event.error.as_deref().is_some_and(is_key_error));
        ensure!(refused.is_none(), "{} was refused because of a key: {refused:?}", history.workload);
        events += history.events.len() as u64;
    }
    Ok(events)
}

/// Sets the fault of a Region for one member, or for all.
fn fail(
    admin: &LocalKmsAdmin,
    region: &Region,
    fault: LocalFault,
    victim: Option<u64>,
) -> anyhow::Result<()> {
    match victim {
        Some(member) => admin.set_fault_for(MemberId(member), region, fault)?,
        None => admin.set_fault(region, Some(fault))?,
    }
    Ok(())
}

/// The same each time, so that it can be retried.
fn request(cluster: &Cluster, (name, region, workloads): Tenant) -> anyhow::Result<CreateTenantRequest> {
    let admin = cluster.kms().admin();
    let region = Region::parse(region)?;
    let known = admin.list()?.into_iter().map(|key| key.arn).find(|key| *key.region() == region);
    let key: KeyName = known.map_or_else(|| admin.create(&region, false), Ok)?;
    let databases = workloads.split(' ').map(|workload| format!("chaos-{workload}")).collect();
    Ok(CreateTenantRequest { name: name.to_owned(), key: key.to_string(), databases, login: None })
}

#[async_trait]
impl Fault for TenantFault {
    fn name(&self) -> &'static str {
        self.name
    }

    fn summary(&self) -> &'static str {
        self.summary
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        match self.kind {
            Kind::Convert | Kind::Rotate => Duration::ZERO..=Duration::ZERO,
            Kind::Fail(..) | Kind::Flap(_) => Duration::from_secs(5)..=Duration::from_secs(15),
        }
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let (name, region, _) = *[EARLY, LATE].choose(rng).expect("there are two");
        let admin = field.cluster.kms().admin().clone();
        let region = Region::parse(region)?;
        let is_for_one = matches!(self.kind, Kind::Fail(_, Victims::One) | Kind::Flap(Victims::One));
        let victim = field.cluster.ids().choose(rng).copied().filter(|_| is_for_one);
        match self.kind {
            Kind::Convert => {
                let created = operator(field)?.tenants().create(request(&field.cluster, LATE)?).await;
                return Ok(called(created, |tenant| format!("{} has {:?}", tenant.name, tenant.databases)));
            }
            Kind::Rotate => {
                let rotation =
                    SetTenantKeyRequest { name: name.to_owned(), ..SetTenantKeyRequest::default() };
                let rotated = operator(field)?.tenants().set_key(rotation).await;
                return Ok(called(rotated, |tenant| format!("{name} has version {}", tenant.key_version)));
            }
            _ if admin.faults()?.contains_key(&region) => {
                return Ok(Injection::Skipped(format!("{region} is already failing")));
            }
            Kind::Fail(fault, _) => fail(&admin, &region, fault, victim)?,
            Kind::Flap(_) => {
                fail(&admin, &region, LocalFault::Denied, victim)?;
                let region = region.clone();
                let pauses: [u64; 8] = rand::RngExt::random(rng);
                // A delay of nothing works, and keeps other faults off the Region.
                let states = [LocalFault::Slow(0), LocalFault::Denied].into_iter().cycle();
                self.flapping = Some(tokio::spawn(async move {
                    for (pause, state) in pauses.into_iter().zip(states) {
                        tokio::time::sleep(Duration::from_millis(pause % FLAP_MS)).await;
                        drop(fail(&admin, &region, state, victim));
                    }
                }));
            }
        }
        self.region = Some(region);
        Ok(Injection::Installed(
            victim.map_or_else(|| name.to_owned(), |id| format!("{name}, for member {id}")),
        ))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(flapping) = self.flapping.take() {
            flapping.abort();
            drop(flapping.await);
        }
        Ok(self.region.take().map_or(Ok(()), |region| field.cluster.kms().admin().restore(&region))?)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use coffer_client::Error;

    use super::*;
    use crate::history::{Recorder, Value};

    #[test]
    fn only_workloads_of_a_failing_key_may_meet_its_errors() {
        let refused = |workload, code| {
            let recorder = Recorder::new(workload, Instant::now());
            let mut process = recorder.process();
            process.invoke("read", Value::Nil);
            let error =
                Error::Refused { code, code_name: String::new(), message: String::new(), help_code: None };
            process.failed(&error, false);
            others_undisturbed(&[recorder.history()]).ok()
        };
        for workload in ["register", "txn-transfers", "drops"] {
            assert_eq!(refused(workload, 770_000_001), Some(0), "{workload}");
        }
        for workload in ["insert-race", "stream-times"] {
            assert_eq!(
                [11000, 770_000_001, 770_000_002].map(|code| refused(workload, code)),
                [Some(2), None, None]
            );
        }
    }
}
