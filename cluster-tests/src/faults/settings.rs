//! The member settings that faults require.

use std::time::Duration;

use crate::config_file::QUICK_ELECTION_TIMEOUT;
use crate::dev_kms::{HOME_REGION, OTHER_REGION};
use crate::invariants::RevocationTimes;
use crate::settings::Settings;

/// The times that [`run_settings`] configures, which bound how long a revocation may take.
pub const REVOCATION_TIMES: RevocationTimes =
    RevocationTimes { interval: Duration::from_secs(1), confirm: Duration::from_secs(3) };

/// Settings that the faults need: fast failover between two Regions; permission to disable encryption; a log short
/// enough that a member that was down for long needs a snapshot; and time to confirm a denial. That time counts from
/// the start of the first denied probe: on a busy machine a probe takes a second, and concurrent probes would otherwise
/// confirm a temporary denial.
pub fn run_settings(settings: &mut Settings) {
    let millis = |time: Duration| format!("{}ms", time.as_millis());
    settings
        .raw("encryption.regions", format!("[\"{HOME_REGION}\", \"{OTHER_REGION}\"]"))
        .raw("encryption.allow_off", true)
        .text("health.failback_after", "1s")
        .text("health.interval", &millis(REVOCATION_TIMES.interval))
        .text("health.confirm", &millis(REVOCATION_TIMES.confirm))
        // Pauses and outages are meant to be shorter or longer than this timeout.
        .text("raft.election_timeout", QUICK_ELECTION_TIMEOUT)
        // Expiry must run several times while a clock is wrong.
        .text("storage.expiry_interval", "1s")
        // Only the scrub finds a flipped bit in data that nobody reads.
        .text("storage.scrub_interval", "10s")
        // The least that is taken.
        .text("storage.max_log_size", "32MiB")
        .text("storage.max_replay_size", "4MiB")
        .text("storage.write_buffers", "8MiB");
}
