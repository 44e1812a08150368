//! The feature version that commands may use, and the leader's work to raise it.

use std::convert::Infallible;
use std::time::Duration;

use coffer_storage::{FEATURE, SystemKind, record_of_feature};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{sleep, timeout};
use coffer_document::ErrorCode;

use crate::leadership::leads;
use crate::member::{Member, Serving};
use crate::refusal::{Refusal, RefusalKind};
use crate::system_records::{self, Expect};
use crate::time::Deadline;

/// How often a member looks whether all have told a higher version, and how long it waits after a failed record.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a record may take.
const RECORD_LIMIT: Duration = Duration::from_secs(5);

/// The feature version in force: no command that needs more may be proposed.
pub fn shared_feature(serving: &Serving) -> u32 {
    // The membership in the log, which may not be applied yet: its members receive what is proposed now.
    let metrics = serving.raft.metrics();
    let metrics = metrics.borrow_watched();
    serving.engine.system().feature_in_force(metrics.id, metrics.membership_config.membership())
}

/// As [`shared_feature`], for what proposes nothing. Until the log has a record, members that this one has not heard from
/// don't count.
pub fn reported_feature(serving: &Serving) -> u32 {
    serving.engine.system().recorded_feature().unwrap_or_else(|| {
        let metrics = serving.raft.metrics();
        serving.log.peer_memory().reported_feature(metrics.borrow_watched().membership_config.membership())
    })
}

/// The feature version of a command that needs at least version `needed`, where all members know `shared`.
///
/// # Errors
/// `CommandNotSupported`.
pub fn agreed(needed: u32, shared: u32) -> Result<u32, Refusal> {
    if needed > shared {
        let message = "a member of this replica set runs an older version that does not support this: upgrade all \
             members first";
        return Err(Refusal {
            kind: RefusalKind::State,
            ..Refusal::new(ErrorCode::CommandNotSupported, message)
        });
    }
    Ok(shared)
}

/// Whenever `member` leads and all members have told it a higher version than the one in force, puts that into the log.
pub async fn raise_feature(member: &Member) -> Infallible {
    loop {
        let Ok(serving) = member.serving() else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        let recorded = serving.engine.system().recorded_feature();
        if recorded == Some(FEATURE) {
            drop(serving);
            return std::future::pending().await;
        }
        let mut metrics = serving.raft.metrics();
        let heard = {
            let metrics = metrics.borrow_and_update();
            let peers = serving.log.peer_memory();
            leads(&metrics).then(|| peers.shared_feature(metrics.id, metrics.membership_config.membership()))
        };
        match heard.filter(|heard| Some(*heard) > recorded) {
            Some(feature) if record(&serving, feature, RECORD_LIMIT).await => {}
            Some(_) => sleep(POLL_INTERVAL).await,
            None => drop(timeout(POLL_INTERVAL, metrics.changed()).await),
        }
    }
}

/// Before a write: gives a new replica set its first record, so that no acknowledged write has used a version that a later leader
/// doesn't know of. What keeps the record from being written is left for the write to meet.
pub(crate) async fn record_first_feature(serving: &Serving, deadline: &Deadline) {
    if serving.engine.system().recorded_feature().is_none() {
        record(serving, shared_feature(serving), deadline.left()).await;
    }
}

/// Returns whether it has added the record of `feature`.
async fn record(serving: &Serving, feature: u32, limit: Duration) -> bool {
    let (Some(id), kind) = (record_of_feature(feature), SystemKind::Parameter.number()) else { return false };
    let put = system_records::put(&serving.raft, kind, &id, Expect::Absent, Vec::new(), limit).await;
    match &put {
        Ok(_) => tracing::info!(feature, "all members know a higher feature version, which is now in force"),
        Err(error) => tracing::debug!(%error, "the feature version was not recorded"),
    }
    put.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_needs_more_than_all_members_know() {
        assert_eq!(agreed(1, 4), Ok(4));
        assert_eq!(agreed(5, 5), Ok(5));
        assert_eq!(agreed(5, 4).map_err(|refusal| refusal.code), Err(115));
    }
}
