//! What a fault is.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::ClusterUnderTest;

/// A fault that can be injected into a replica set, and lifted.
#[async_trait]
pub trait Fault: Send {
    /// Its name on the command line, in kebab case, with its family first: `process-kill`, `network-cut-one-way`, `kms-throttled`.
    fn name(&self) -> &'static str;

    /// One line for `--help`.
    fn summary(&self) -> &'static str;

    /// Its duration. Zero for a momentary fault.
    fn hold(&self) -> RangeInclusive<Duration>;

    /// Whether a majority of the voters stays up, unsealed, connected with each other and with clients, and on working
    /// disks, if this is the only fault in a replica set of at least three members. Such a replica set must go on taking
    /// writes, so return `false` if in doubt.
    fn leaves_healthy_majority(&self) -> bool {
        false
    }

    /// Whether the replica set must recover from all earlier faults before this fault begins. No other fault begins
    /// until this fault is lifted.
    fn runs_alone(&self) -> bool {
        false
    }

    /// Injects the fault into a victim that `rng` selects. Returns within half a minute, whatever the members do; a
    /// fault that runs alone may take some minutes.
    ///
    /// # Errors
    /// Only if the harness itself failed, or a member visibly violated an invariant (it exited with a status that the
    /// fault doesn't explain); both end the run as failed.
    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection>;

    /// Lifts the fault. Called once after [`Injection::Installed`] and [`Injection::Unknown`], also for momentary
    /// faults. Need not wait until the members have recovered.
    ///
    /// # Errors
    /// As for [`Fault::install`].
    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()>;

    /// Parts of ERROR lines that members can log because of it.
    fn expected_errors(&self) -> &'static [&'static str] {
        &[]
    }
}

/// The result of [`super::Fault::install`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Injection {
    /// The fault is active (or, for a momentary one such as a leadership transfer, it happened); with a description.
    Installed(String),
    /// It was skipped or had no effect; with the reason.
    Skipped(String),
    /// It may be active: the call that should activate it ended without an answer.
    Unknown(String),
}
