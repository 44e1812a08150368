//! What a workload is.

use async_trait::async_trait;
use coffer_client::{Client, ClientOptions};
use rand_chacha::ChaCha8Rng;

use super::MemberClients;
use crate::checkers::Checker;
use crate::clocks::ClockEpoch;
use crate::history::Process;

/// The environment of a workload's client.
#[derive(Clone, Debug)]
pub struct WorkloadContext {
    /// A separate driver for each client, connected to all members.
    pub client: Client,
    /// A driver for each single member: for local reads.
    pub members: MemberClients,
    /// Whether the members' wall clocks are right.
    pub clocks: ClockEpoch,
    /// The workload's own database, or the prefix of its databases.
    pub database: String,
}

/// Operations that clients repeat and record.
#[async_trait]
pub trait Workload: Send + Sync {
    /// Its name on the command line and in files, in kebab case.
    fn name(&self) -> &'static str;

    /// One line for `--help`.
    fn summary(&self) -> &'static str;

    /// The options of its clients' drivers, if the workload tests them. Called for each client, with the client's own
    /// `rng`.
    fn client_options(&self, options: ClientOptions, _rng: &mut ChaCha8Rng) -> ClientOptions {
        options
    }

    /// Creates the initial data. Called once, before any fault.
    ///
    /// # Errors
    /// If the healthy replica set fails to do it.
    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()>;

    /// Executes one operation of a client (or a few related ones), recorded through `process`. Never fails: errors are
    /// in the history. All random choices come from `rng`.
    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng);

    /// The final reads of one client, after all faults are lifted and the replica set serves: they reveal losses.
    async fn finish(&self, context: &WorkloadContext, process: &mut Process);

    /// Who judges its history.
    fn checkers(&self) -> Vec<Box<dyn Checker>>;
}
