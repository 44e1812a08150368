//! The environment of a replica set under test.

use crate::binaries::Binaries;
use crate::clocks::Clocks;
use crate::dev_kms::DevKms;
use crate::folder::TestFolder;
use crate::kms::{AwsKmsService, KeyServer};
use crate::machine_lock::MachineLock;
use crate::network::Network;

/// Programs, directory, KMS, network between members, and the machine lock.
#[derive(Debug)]
pub(crate) struct Ground {
    pub(crate) binaries: Binaries,
    /// Whether members run the chaos build.
    pub(crate) chaos: bool,
    pub(crate) folder: TestFolder,
    pub(crate) kms: DevKms,
    pub(crate) aws: Option<AwsKmsService>,
    pub(crate) key_server: Option<KeyServer>,
    pub(crate) network: Option<Network>,
    pub(crate) clocks: Option<Clocks>,
    /// `None` if the caller holds it.
    pub(crate) lock: Option<MachineLock>,
    /// Whether members use the daemon's default times for heartbeats and elections.
    pub(crate) default_elections: bool,
    /// Whether members probe the CMK at the daemon's default times.
    pub(crate) default_probes: bool,
}
