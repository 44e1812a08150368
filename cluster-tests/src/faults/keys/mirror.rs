//! With a key server, faults are still noted in the local KMS, and the server is made to follow its home Region.

use coffer_keyring::kms::KeyState;
use coffer_keyring::kms::local::LocalFault;

use crate::cluster::Cluster;

/// Call it after each change of the local KMS.
pub(super) fn mirror(cluster: &Cluster) -> anyhow::Result<()> {
    let (Some(server), kms) = (cluster.key_server(), cluster.kms()) else { return Ok(()) };
    let is_disabled = kms.admin().list()?.iter().any(|key| key.state != KeyState::Enabled);
    let command = match kms.admin().faults()?.get(kms.cmk().region()) {
        _ if is_disabled => "delete_role",
        Some(LocalFault::Denied) => "revoke",
        Some(LocalFault::Outage) => "outage",
        Some(LocalFault::BlackHole) => "hang",
        Some(LocalFault::Throttled) => "throttle",
        Some(LocalFault::Error) => "seal",
        Some(LocalFault::Slow(_)) | None => "mend",
    };
    server.ask(command, "");
    Ok(())
}
