//! The configuration of a member under test: the daemon's defaults, with times that suit tests.

use std::path::Path;

use crate::dev_kms::DevKms;
use crate::kms::AwsKmsService;
use crate::settings::Settings;

/// The election timeout of most tests. A member that other tests starve of processor time for a few seconds causes no election. The first
/// election, a transfer of leadership and the start of a single member don't wait for this timeout.
pub(crate) const ELECTION_TIMEOUT: &str = "5s";

/// The election timeout of tests that are about elections: fifteen heartbeats, since other members use the machine too.
pub(crate) const QUICK_ELECTION_TIMEOUT: &str = "1500ms";

/// Who holds the CMK.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeySource<'a> {
    /// None: encryption is off.
    None,
    /// A directory.
    Dev(&'a DevKms),
    /// An emulator of AWS.
    Aws(&'a AwsKmsService),
}

/// Turns off the work that members start by the clock: comparisons of members, scrubs, and the expiry of documents.
pub(crate) fn turn_off_scheduled_work(settings: &mut Settings) {
    settings
        .text("storage.compare_interval", "0s")
        .text("storage.scrub_interval", "0s")
        // No value turns expiry off, but a leader waits for a whole interval before its first pass.
        .text("storage.expiry_interval", "24h");
}

/// The settings of member `id` of the replica set `cluster_id`, whose first members are `first`.
pub(crate) fn settings(
    cluster_id: &str,
    id: u64,
    address: &str,
    first: &[(u64, String)],
    data_dir: &Path,
    kms: KeySource<'_>,
) -> Settings {
    let members: Vec<String> =
        first.iter().map(|(id, address)| format!("{{ id = {id}, address = \"{address}\" }}")).collect();
    let mut settings = Settings::default();
    settings
        .text("cluster.id", cluster_id)
        .raw("cluster.member_id", id)
        .raw("cluster.members", format!("[{}]", members.join(", ")))
        .text("listen.address", address)
        .text("storage.data_dir", &data_dir.display().to_string())
        .text("raft.heartbeat_interval", "100ms")
        .text("raft.election_timeout", ELECTION_TIMEOUT)
        .text("log.format", "json")
        .text("log.level", "info");
    match kms {
        KeySource::Dev(kms) => {
            settings
                .text("encryption.provider", "local")
                .text("encryption.cmk_arn", &kms.cmk().to_string())
                .text("encryption.local_dir", &kms.dir().display().to_string());
        }
        KeySource::Aws(kms) => {
            settings.merge(&kms.settings());
            // One Python process emulates KMS, STS and S3, and takes seconds to answer while the processors are busy.
            settings
                .text("encryption.connect_timeout", "10s")
                .text("encryption.attempt_timeout", "10s")
                .text("encryption.total_timeout", "20s");
        }
        KeySource::None => {
            settings.raw("encryption.enabled", false);
            return settings;
        }
    }
    // From a revocation to a stopped member in some seconds.
    settings
        .text("health.interval", "1s")
        .text("health.confirm", "1s")
        .text("health.retry_min", "100ms")
        .text("health.retry_max", "500ms");
    settings
}
