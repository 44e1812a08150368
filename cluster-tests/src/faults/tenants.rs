//! Tenants in a chaos run: their keys are revoked, hang, flap and rotate, and one of them converts its databases meanwhile.
//!
//! Each tenant has a Region of its own in the local KMS. Transactions of the workloads span both tenants and a plain database.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use coffer_client::tenants::{CreateTenantRequest, SetTenantKeyRequest};
use coffer_keyring::kms::local::LocalFault;
use coffer_keyring::kms::{KeyName, Region};
use rand::seq::IndexedRandom;
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinHandle;

use super::calls::{called, operator};
use super::{Battlefield, Fault, Injection};
use crate::cluster::Cluster;
use crate::wait::wait_for;

/// A name, a Region, and databases of workloads.
type Tenant = (&'static str, &'static str, &'static str);

/// It exists before its databases do.
const EARLY: Tenant =
    ("acme", "ap-south-1", "register set retries scan txn-transfers-0 txn-snapshot-0 streams-0 drops*");

/// A fault creates it while its databases are written.
const LATE: Tenant = (
    "globex",
    "ap-south-2",
    "append transfers causal session multi-writes txn-transfers-1 txn-serializable-1",
);

/// Parts of the ERROR lines of a locked tenant. Any outage with a restart causes them.
pub const EXPECTED_ERRORS: &[&str] = &["CK0096"];

/// How long each state of a flapping key lasts at most: long enough to lock.
const FLAP_MS: u64 = 4500;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Convert,
    Rotate,
    Fail(LocalFault),
    Flap,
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
    [
        ("tenant-convert", "databases that are being written become a tenant's", Kind::Convert),
        ("tenant-rotate", "a tenant's key gets a new version", Kind::Rotate),
        ("tenant-revoked", "a tenant's service denies its key", Kind::Fail(LocalFault::Denied)),
        ("tenant-hangs", "a tenant's service does not answer", Kind::Fail(LocalFault::BlackHole)),
        ("tenant-flaps", "a tenant's service denies and allows its key in turn", Kind::Flap),
    ]
    .map(|(name, summary, kind)| {
        Box::new(TenantFault { name, summary, kind, region: None, flapping: None }) as _
    })
    .into()
}

/// Whether only tenants have keys there.
pub(super) fn is_of_a_tenant(region: &Region) -> bool {
    [EARLY, LATE].iter().any(|(_, own, _)| *own == region.as_str())
}

/// Creates the tenant that is there from the start.
///
/// # Errors
/// If the replica set refuses that for `deadline`.
pub async fn create_first(cluster: &Cluster, deadline: Duration) -> anyhow::Result<()> {
    let (request, tenants) = (request(cluster, EARLY)?, cluster.client()?.tenants());
    let create = async || tenants.create(request.clone()).await.map(drop).map_err(|error| error.to_string());
    wait_for("the first tenant", deadline, create).await
}

/// The same each time, so that it can be repeated.
fn request(cluster: &Cluster, (name, region, workloads): Tenant) -> anyhow::Result<CreateTenantRequest> {
    let (admin, region) = (cluster.kms().admin(), Region::parse(region)?);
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
            Kind::Fail(_) | Kind::Flap => Duration::from_secs(5)..=Duration::from_secs(15),
        }
    }

    async fn install(&mut self, field: &mut Battlefield, rng: &mut ChaCha8Rng) -> anyhow::Result<Injection> {
        let (name, region, _) = *[EARLY, LATE].choose(rng).expect("there are two");
        let (admin, region) = (field.cluster.kms().admin().clone(), Region::parse(region)?);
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
            Kind::Fail(fault) => admin.set_fault(&region, Some(fault))?,
            Kind::Flap => {
                admin.set_fault(&region, Some(LocalFault::Denied))?;
                let (region, pauses): (_, [u64; 8]) = (region.clone(), rand::RngExt::random(rng));
                // A delay of nothing works, and keeps other faults off the Region.
                let states = [LocalFault::Slow(0), LocalFault::Denied].into_iter().cycle();
                self.flapping = Some(tokio::spawn(async move {
                    for (pause, state) in pauses.into_iter().zip(states) {
                        tokio::time::sleep(Duration::from_millis(pause % FLAP_MS)).await;
                        drop(admin.set_fault(&region, Some(state)));
                    }
                }));
            }
        }
        self.region = Some(region);
        Ok(Injection::Installed(name.to_owned()))
    }

    async fn lift(&mut self, field: &mut Battlefield) -> anyhow::Result<()> {
        if let Some(flapping) = self.flapping.take() {
            flapping.abort();
            drop(flapping.await);
        }
        Ok(self.region.take().map_or(Ok(()), |region| field.cluster.kms().admin().restore(&region))?)
    }
}
