//! The feature version in force, which limits what commands may use during a rolling upgrade, and the job that raises
//! it once all members support a higher version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_document::ErrorCode;
use coffer_storage::{Feature, Features, SystemKind};
use openraft::async_runtime::watch::WatchReceiver;

use crate::error::{ServiceError, Uncertainty};
use crate::jobs::{Job, Jobs, Next, Step};
use crate::member::Member;
use crate::membership::{leading, probe, refused};
use crate::refusal::{Refusal, RefusalKind};
use crate::serving::Serving;
use crate::system_records::{self, Expect, PutError};
use crate::time::Deadline;

/// How often [`raise_features`] checks the versions that members have reported, until this program's version is in force.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The pause after a failure to write the record.
const RETRY: Duration = Duration::from_millis(200);

/// How often the leader looks for members that run an older program than the release in force.
const DOWNGRADE_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for writing the system record of a feature version.
const RECORD_LIMIT: Duration = Duration::from_secs(5);

impl Serving {
    /// The features in force; no command that needs others may be proposed. This is the highest version with a system
    /// record. Until there is a record, it is the lowest version among the members, where a member that has not
    /// reported its version counts as the oldest.
    pub fn features(&self) -> Features {
        // Use the last membership in the log even if it isn't applied yet: its members receive what is proposed now.
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.engine.system().features_in_force(metrics.id, metrics.membership_config.membership())
    }

    /// Like [`Serving::features`], for operations that propose nothing. Until a version is recorded, members that have
    /// not reported their version to this member are ignored, instead of counting as the oldest.
    pub fn reported_features(&self) -> Features {
        self.engine.system().recorded_features().unwrap_or_else(|| {
            let metrics = self.raft.metrics();
            self.log.peer_memory().reported_features(metrics.borrow_watched().membership_config.membership())
        })
    }
}

/// Checks that `feature` is among the features `in_force`.
///
/// # Errors
/// `CommandNotSupported`, with the advice to upgrade all members.
pub fn require(in_force: Features, feature: Feature) -> Result<(), Refusal> {
    require_version(in_force, feature.since())
}

/// Like [`require`], but checks that the feature version `in_force` is at least `version`.
pub(crate) fn require_version(in_force: Features, version: u32) -> Result<(), Refusal> {
    if in_force.covers(version) {
        return Ok(());
    }
    let message = "a member of this replica set runs an older version that does not support this: upgrade all members first";
    Err(Refusal { kind: RefusalKind::State, ..Refusal::new(ErrorCode::CommandNotSupported, message) })
}

/// Starts the leader's job that raises the feature version in force, by writing a system record whenever all members have reported a
/// higher version than the recorded one.
pub fn raise_features(jobs: &Jobs, serving: &Arc<Serving>) {
    let job = Job::new("feature_version").retry_after(RETRY);
    jobs.start(job, (serving.clone(), BTreeMap::new()), |(serving, told)| Box::pin(step(serving, told)));
}

/// `told` has the incarnation of each downgraded member for which the record was repeated.
async fn step(serving: &Serving, told: &mut BTreeMap<u64, u64>) -> Step {
    let recorded = serving.engine.system().recorded_features();
    if recorded == Some(Features::OWN) {
        stop_downgraded_members(serving, told).await?;
        return Ok(Next::After(DOWNGRADE_INTERVAL));
    }
    let heard =
        serving.with_view(|view| serving.log.peer_memory().shared_features(view.id(), view.membership()));
    if recorded.is_none_or(|recorded| !recorded.covers(heard.version())) {
        record(serving, heard, RECORD_LIMIT).await?;
    }
    Ok(Next::After(POLL_INTERVAL))
}

/// Repeats the record of this program's features for each start of a member that reports earlier ones. The write changes nothing, but an
/// older program can't apply it, and exits. Without it, a downgraded member would serve until some later command needs a new feature.
async fn stop_downgraded_members(serving: &Serving, told: &mut BTreeMap<u64, u64>) -> Result<(), PutError> {
    let members: Vec<u64> = serving.with_view(|view| view.membership().nodes().map(|(id, _)| *id).collect());
    for id in members {
        let stamp = serving
            .log
            .peer_memory()
            .stamp_of(id)
            .filter(|stamp| Features::of(stamp.feature) < Features::OWN);
        if let Some(stamp) = stamp.filter(|stamp| told.get(&id) != Some(&stamp.incarnation)) {
            match record(serving, Features::OWN, RECORD_LIMIT).await {
                Ok(()) | Err(PutError::Conflict { .. }) => told.insert(id, stamp.incarnation),
                Err(error) => return Err(error),
            };
        }
    }
    Ok(())
}

/// Puts this program's features in force, although members hold an earlier release. Returns false if they were in force already.
///
/// # Errors
/// `Membership` if a member doesn't answer or runs an older version. Otherwise, this member can't confirm that it leads, or the outcome of the
/// change is unknown.
pub async fn finish_upgrade(
    member: &Member,
    serving: &Serving,
    deadline: &Deadline,
) -> Result<bool, ServiceError> {
    let metrics = leading(&serving.raft, deadline).await?;
    let is_in_force = || serving.engine.system().recorded_features() == Some(Features::OWN);
    if is_in_force() {
        return Ok(false);
    }
    for (id, node) in metrics.membership_config.membership().nodes().filter(|(id, _)| **id != metrics.id) {
        let answer = probe(member, *id, &node.addr, deadline).await?;
        if !Features::of(answer.program_feature).covers(Features::OWN.version()) {
            return Err(refused(format!(
                "member {id} runs an older version than the leader: upgrade it first"
            )));
        }
    }
    if record(serving, Features::OWN, deadline.left()).await.is_ok() || is_in_force() {
        return Ok(true);
    }
    Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline))
}

/// Records the feature version in force if the replica set has no such record yet. Called before each write, so that no
/// acknowledged write uses a version that a later leader doesn't know to be in force.
///
/// A failure is ignored, because the write that follows runs into the same cause and reports it.
pub(crate) async fn record_first_feature(serving: &Serving, deadline: &Deadline) {
    if serving.engine.system().recorded_features().is_none() {
        drop(record(serving, serving.features(), deadline.left()).await);
    }
}

/// Writes the system record that puts `features` in force, unless the version is too old to have such a record. Fails with a conflict if
/// the record already exists.
async fn record(serving: &Serving, features: Features, limit: Duration) -> Result<(), PutError> {
    let (Some(id), kind) = (features.record_id(), SystemKind::Parameter.number()) else { return Ok(()) };
    system_records::put(&serving.raft, kind, &id, Expect::Absent, Vec::new(), limit).await?;
    tracing::info!(
        feature = features.version(),
        release = features.release(),
        "all members know a higher feature version, which is now in force"
    );
    Ok(())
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
