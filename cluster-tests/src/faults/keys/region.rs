//! A Region of KMS, or all of them, fail without denying access: no member may stop.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::ensure;
use async_trait::async_trait;
use coffer_keyring::kms::Region;
use coffer_keyring::kms::local::LocalFault;
use rand_chacha::ChaCha8Rng;

use super::super::tenants::is_spared;
use super::super::{ClusterUnderTest, Fault, Injection};
use super::mirror::mirror;
use super::settings::settings;

/// Which Regions fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Which {
    Home,
    Others,
    All,
}

/// An outage of the service, or a similar failure.
#[derive(Debug)]
pub struct RegionFault {
    name: &'static str,
    summary: &'static str,
    which: Which,
    fault: LocalFault,
    /// The affected Regions.
    regions: Vec<Region>,
    /// The members that ran when it started.
    running: Vec<u64>,
}

impl RegionFault {
    /// One of each.
    pub fn all() -> Vec<Self> {
        use LocalFault::{BlackHole, Error, Outage, Slow, Throttled};
        use Which::{All, Home, Others};
        [
            ("kms-out-home", "the home Region of KMS refuses connections", Home, Outage),
            ("kms-out-other", "the other Regions of KMS refuse connections", Others, Outage),
            ("kms-out-all", "every Region of KMS refuses connections", All, Outage),
            ("kms-black-hole-home", "the home Region of KMS does not answer", Home, BlackHole),
            ("kms-black-hole-all", "no Region of KMS answers", All, BlackHole),
            ("kms-throttled", "the home Region of KMS throttles requests", Home, Throttled),
            // Shorter than a probe's timeout for its three calls.
            ("kms-slow", "every Region of KMS takes a second for each answer", All, Slow(1000)),
            ("kms-error-500", "the home Region of KMS returns internal errors", Home, Error),
        ]
        .map(|(name, summary, which, fault)| Self {
            name,
            summary,
            which,
            fault,
            regions: Vec::new(),
            running: Vec::new(),
        })
        .into()
    }

    /// The Regions to affect now: the home Region is a setting of the replica set.
    async fn regions(&self, field: &mut ClusterUnderTest) -> anyhow::Result<Vec<Region>> {
        let mut regions: Vec<Region> =
            field.cluster.kms().admin().list()?.into_iter().map(|key| key.arn.region().clone()).collect();
        regions.sort();
        regions.dedup();
        regions.retain(|region| !is_spared(region));
        let known = settings(field).await?.and_then(|settings| settings.regions.into_iter().next());
        let known = known.filter(|_| field.cluster.key_server().is_none());
        let home = known.unwrap_or_else(|| field.cluster.kms().cmk().region().clone());
        regions.retain(|region| match self.which {
            Which::Home => *region == home,
            Which::Others => *region != home,
            Which::All => true,
        });
        Ok(regions)
    }
}

#[async_trait]
impl Fault for RegionFault {
    fn name(&self) -> &'static str {
        self.name
    }

    fn summary(&self) -> &'static str {
        self.summary
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        // Several probe intervals, which a run sets to one second.
        Duration::from_secs(2)..=Duration::from_secs(12)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if field.holds_everybody() {
            return Ok(Injection::Skipped("a fault is using all members".into()));
        }
        let needs_local = self.which == Which::Others || matches!(self.fault, LocalFault::Slow(_));
        if needs_local && field.cluster.key_server().is_some() {
            return Ok(Injection::Skipped("the key server has no such fault".into()));
        }
        let regions = self.regions(field).await?;
        let admin = field.cluster.kms().admin().clone();
        let faults = admin.faults()?;
        if let Some(region) = regions.iter().find(|region| faults.contains_key(region)) {
            return Ok(Injection::Skipped(format!("{region} is already failing")));
        }
        let set =
            |fault: Option<LocalFault>| regions.iter().try_for_each(|region| admin.set_fault(region, fault));
        set(Some(self.fault))?;
        // Members that are down would restart while no key can be unwrapped, and correctly stay sealed: an outage of
        // the replica set, not only of KMS.
        if !field.may_start() && !field.all_run() {
            set(None)?;
            return Ok(Injection::Skipped(
                "a member is down and could not be started during this fault".into(),
            ));
        }
        mirror(&field.cluster)?;
        self.running = field.free();
        let names: Vec<&str> = regions.iter().map(Region::as_str).collect();
        let installed = Injection::Installed(format!("{}: {:?}", names.join(", "), self.fault));
        self.regions = regions;
        Ok(installed)
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        for region in self.regions.drain(..) {
            field.cluster.kms().admin().restore(&region)?;
        }
        mirror(&field.cluster)?;
        let stopped: Vec<u64> = self.running.drain(..).filter(|id| field.has_stopped(*id)).collect();
        ensure!(stopped.is_empty(), "during {} members {stopped:?} stopped", self.name);
        Ok(())
    }

    fn expected_errors(&self) -> &'static [&'static str] {
        // An outage requires an operator's attention.
        &["kms_unreachable"]
    }
}
