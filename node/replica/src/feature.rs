//! The feature version in force, which limits what commands may use during a rolling upgrade, and the job that raises
//! it once all members support a higher version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_storage::{Features, SystemKind};
use openraft::async_runtime::watch::WatchReceiver;

use crate::error::{ServiceError, Uncertainty};
use crate::jobs::{Job, Jobs, Next, Step};
use crate::member::Member;
use crate::membership::{leading, probe, refused};
use crate::serving::Serving;
use crate::system_records::{self, Expect, PutError};
use crate::time::Deadline;
use crate::transport::PeerAnswer;

/// How often [`raise_features`] checks the versions that members have reported, until this program's version is in force.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The pause after a failure to write the record.
const RETRY: Duration = Duration::from_millis(200);

/// How often the leader looks for members that run an older program than the release in force.
const DOWNGRADE_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout for writing the system record of a feature version.
const RECORD_LIMIT: Duration = Duration::from_secs(5);

impl Serving {
    /// The features in force; no command that needs others may be proposed. The version in force is the highest version
    /// with a system record, or the lowest version among the members if no record exists yet. The version in force is never lower than
    /// the previous release's version.
    pub fn features(&self) -> Features {
        // Use the last membership in the log even if it isn't applied yet: its members receive what is proposed now.
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        self.engine.system().features_in_force(metrics.id, metrics.membership_config.membership())
    }
}

impl PeerAnswer {
    /// Why this program can't be in a replica set with member `peer`, which has given this answer, and what to do; `None` if it can.
    pub fn incompatibility(&self, peer: u64) -> Option<String> {
        let is_supported = |version| Features::of(version) >= Features::PREVIOUS;
        if !is_supported(self.program_feature) {
            return Some(too_old(peer));
        }
        (!is_supported(self.feature)).then(|| {
            format!(
                "member {peer} holds release {}, which release {} can't work with. Run `coffer member finish-upgrade`, then remove \
                 cluster.hold_release from the configuration of member {peer} and restart that member",
                Features::of(self.feature).release(),
                Features::OWN.release()
            )
        })
    }
}

/// The refusal of member `peer`, whose program is older than the previous release.
pub(crate) fn too_old(peer: u64) -> String {
    let [previous, own] = Features::SUPPORTED.map(Features::release);
    format!(
        "member {peer} runs a release before {previous}, which release {own} can't work with. Stop all such members and start \
         {own} on their data directories. To upgrade without downtime, upgrade all members to {previous} first"
    )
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

/// Records the feature version in force if the replica set has no record of a supported version yet. Called before each write, so that no
/// acknowledged write uses a version that a later leader doesn't know to be in force.
///
/// A failure is ignored, because the write that follows runs into the same cause and reports it.
pub(crate) async fn record_first_feature(serving: &Serving, deadline: &Deadline) {
    if serving.engine.system().recorded_features().is_none_or(|recorded| recorded < Features::PREVIOUS) {
        drop(record(serving, serving.features(), deadline.left()).await);
    }
}

/// Writes the system record that puts `features` in force. Fails with a conflict if the record already exists.
async fn record(serving: &Serving, features: Features, limit: Duration) -> Result<(), PutError> {
    let kind = SystemKind::Parameter.number();
    system_records::put(&serving.raft, kind, &features.record_id(), Expect::Absent, Vec::new(), limit)
        .await?;
    tracing::info!(
        feature = features.version(),
        release = features.release(),
        "all members know a higher feature version, which is now in force"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{NeverSeen, recall_response::Answer};

    use super::*;

    #[test]
    fn only_this_release_and_the_previous_one_are_peers() {
        let advice = |feature, program_feature| {
            let answer = PeerAnswer {
                record: Answer::NeverSeen(NeverSeen::default()),
                feature,
                program_feature,
                was_recovered: false,
                other_founding: None,
                standing: None,
            };
            answer.incompatibility(2)
        };
        let [previous, own] = Features::SUPPORTED.map(Features::version);
        for (feature, program) in [(previous, previous), (previous, own), (own, own), (own, own + 1)] {
            assert_eq!(advice(feature, program), None, "{feature} {program}");
        }
        for feature in [0, 5, 11, 12, 13] {
            let advice = advice(feature, 0).unwrap();
            assert!(advice.starts_with("member 2 runs a release before 0.4.0"), "{advice}");
        }
        let advice = advice(13, previous).unwrap();
        assert!(
            advice.starts_with("member 2 holds release 0.3.0") && advice.contains("finish-upgrade"),
            "{advice}"
        );
    }
}
