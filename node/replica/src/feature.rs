//! The feature version that commands may use, and the leader's work to raise it.

use std::convert::Infallible;
use std::time::Duration;

use coffer_document::ErrorCode;
use coffer_storage::{Feature, Features, SystemKind};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{sleep, timeout};

use crate::member::Serving;
use crate::refusal::{Refusal, RefusalKind};
use crate::system_records::{self, Expect};
use crate::time::Deadline;

/// How often a member looks whether all have told a higher version, and how long it waits after a failed record.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a record may take.
const RECORD_LIMIT: Duration = Duration::from_secs(5);

impl Serving {
    /// The features in force: no command that needs more may be proposed.
    pub fn features(&self) -> Features {
        // The membership in the log, which may not be applied yet: its members receive what is proposed now.
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.engine.system().features_in_force(metrics.id, metrics.membership_config.membership())
    }

    /// As [`Serving::features`], for what proposes nothing. Until the log has a record, members that this one has not heard from
    /// don't count.
    pub fn reported_features(&self) -> Features {
        self.engine.system().recorded_features().unwrap_or_else(|| {
            let metrics = self.raft.metrics();
            self.log.peer_memory().reported_features(metrics.borrow_watched().membership_config.membership())
        })
    }
}

/// Refuses what needs a `feature` that is not `in_force`.
///
/// # Errors
/// `CommandNotSupported`.
pub fn require(in_force: Features, feature: Feature) -> Result<(), Refusal> {
    require_version(in_force, feature.since())
}

/// As [`require`], for all features of a `version`.
pub(crate) fn require_version(in_force: Features, version: u32) -> Result<(), Refusal> {
    if in_force.covers(version) {
        return Ok(());
    }
    let message = "a member of this replica set runs an older version that does not support this: upgrade all members first";
    Err(Refusal { kind: RefusalKind::State, ..Refusal::new(ErrorCode::CommandNotSupported, message) })
}

/// Whenever all members have told their leader a higher version than the one in force, puts that into the log.
pub async fn raise_features(serving: &Serving) -> Infallible {
    loop {
        let recorded = serving.engine.system().recorded_features();
        if recorded == Some(Features::OWN) {
            return std::future::pending().await;
        }
        let mut metrics = serving.raft.metrics();
        let heard = {
            let metrics = metrics.borrow_and_update();
            serving.log.peer_memory().shared_features(metrics.id, metrics.membership_config.membership())
        };
        if recorded.is_some_and(|recorded| recorded.covers(heard.version())) {
            drop(timeout(POLL_INTERVAL, metrics.changed()).await);
        } else if !record(serving, heard, RECORD_LIMIT).await {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Before a write: gives a new replica set its first record, so that no acknowledged write has used a version that a later leader
/// doesn't know of. What keeps the record from being written is left for the write to meet.
pub(crate) async fn record_first_feature(serving: &Serving, deadline: &Deadline) {
    if serving.engine.system().recorded_features().is_none() {
        record(serving, serving.features(), deadline.left()).await;
    }
}

/// Returns whether it has added the record of `features`.
async fn record(serving: &Serving, features: Features, limit: Duration) -> bool {
    let (Some(id), kind) = (features.record_id(), SystemKind::Parameter.number()) else { return false };
    let put = system_records::put(&serving.raft, kind, &id, Expect::Absent, Vec::new(), limit).await;
    match &put {
        Ok(_) => tracing::info!(
            feature = features.version(),
            release = features.release(),
            "all members know a higher feature version, which is now in force"
        ),
        Err(error) => tracing::debug!(%error, "the feature version was not recorded"),
    }
    put.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_needs_more_than_all_members_know() {
        assert_eq!(require(Features::of(5), Feature::Users), Ok(()));
        assert_eq!(require(Features::OLDEST, Feature::Users).map_err(|refusal| refusal.code), Err(115));
    }
}
