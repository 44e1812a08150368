//! The leader's side of key operations: reads the state of all members, stores their reports, and orders the next
//! operation.
//!
//! Invariants:
//! - Before each order the leader confirms its leadership. The order contains the leader's term, and a member that
//!   knows a later term refuses the order.
//! - The recipient of an order is recorded before the order is sent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::internal::v1 as pb;
use coffer_replica::jobs::{Failures, Job, JobError, Jobs, Next, Step};
use coffer_replica::system_records::{Expect, PutError, put, remove};
use coffer_replica::{PausePoint, PeerCall, PeerCallError, Serving, hand_over_to_best};
use coffer_storage::SystemKind;
use coffer_storage::raft::Raft;
use prost::Message;

use super::Rotator;
use super::do_work::do_key_work;
use super::observe::{ONLY, Observation, observe};
use super::plan::{Decision, Work, decide, notices};
use super::raise::raise;
use super::report::kept;
use crate::{alerts, audit};

/// The pause between two cycles of the leader while a key operation is pending.
const BUSY_PERIOD: Duration = Duration::from_secs(1);
/// The pause between two cycles while no key operation is pending.
pub(super) const IDLE_PERIOD: Duration = Duration::from_secs(10);

/// The shortest pause between two cycles, however often the system records change.
pub(super) const MIN_PERIOD: Duration = Duration::from_millis(50);

/// The timeout for writing a system record.
const WRITE_LIMIT: Duration = Duration::from_secs(5);

/// The timeout for a member's answer to an order. Longer than the member's own timeout for the operation.
const ORDER_LIMIT: Duration = Duration::from_secs(40);

/// The timeout for the leadership transfer that precedes a restart of the leader.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(5);

/// An unchanged report is stored again after this time, so that the stored report's age is meaningful.
const REPORT_AGE_MS: i64 = 3600 * 1000;

/// Starts the job that coordinates key operations during one term of this leader. Drop the returned guard when the term's jobs have ended.
#[must_use]
pub fn coordinate(jobs: &Jobs, rotator: &Arc<Rotator>, serving: &Arc<Serving>) -> impl Send + use<> {
    let changes = serving.engine.system().changes();
    let job = Job::new("key_operations").wake_on(changes).rest(MIN_PERIOD).retry_after(BUSY_PERIOD);
    jobs.start(job, (rotator.clone(), serving.clone()), |(rotator, serving)| {
        Box::pin(run_cycle(rotator, serving))
    });
    LeaderTermGuard(rotator.clone())
}

/// A guard that clears the leader's notices and the replica set's alerts when the term ends. The next leader takes over
/// both.
struct LeaderTermGuard(Arc<Rotator>);

impl Drop for LeaderTermGuard {
    fn drop(&mut self) {
        self.0.show(Vec::new());
        self.0.keys.alerts.forget_set();
    }
}

/// Runs one cycle: observes all members, updates the alerts and records, and executes one decision.
async fn run_cycle(rotator: &Arc<Rotator>, serving: &Arc<Serving>) -> Step {
    let Some(observation) = observe(rotator, serving).await? else { return Ok(Next::After(BUSY_PERIOD)) };
    let mut failures = Failures::default();
    raise(rotator, &observation.situation);
    store_reports(&serving.raft, &observation, &mut failures).await;
    failures.note(audit::record_heads(serving, &rotator.keys.alerts, &observation.reports).await);
    failures.note(store_alerts(rotator, serving, &observation).await);
    let decision = decide(&observation.situation);
    rotator.show(notices(&observation.situation));
    match decision {
        Decision::Finished => {
            serving.reach(PausePoint::KeyWorkFinished).await;
            return failures.then(Next::After(IDLE_PERIOD));
        }
        Decision::Wait => {}
        Decision::Store { targets, why } => {
            tracing::info!(why, "key operations changed");
            failures.note(store(&serving.raft, observation.targets, &targets).await);
        }
        Decision::HandOver => {
            tracing::info!("transferring leadership, so that this member can restart");
            failures.note(
                hand_over_to_best(
                    &rotator.member,
                    &serving.raft,
                    &serving.engine,
                    &serving.log,
                    HAND_OVER_LIMIT,
                )
                .await,
            );
        }
        Decision::Order { member: id, work } => {
            failures.note(order(rotator, serving, &observation, id, work).await);
            // The member may be done already, so the next order can follow at once.
            return failures.then(Next::After(MIN_PERIOD));
        }
    }
    failures.then(Next::After(BUSY_PERIOD))
}

/// Replaces the stored targets, unless they have changed since the revision `seen` was read.
async fn store(raft: &Raft, seen: Expect, targets: &crate::rotation::KeyTargets) -> Result<u64, PutError> {
    put(raft, SystemKind::Targets.number(), ONLY, seen, targets.encode(), WRITE_LIMIT).await
}

/// Stores the members' changed reports, and deletes the reports of removed members.
async fn store_reports(raft: &Raft, observation: &Observation, failures: &mut Failures) {
    let kind = SystemKind::MemberKeys.number();
    for report in &observation.reports {
        let report = kept(report);
        let stored = observation.stored.get(&report.member_id);
        let same = stored.is_some_and(|stored| {
            let age = report.reported_ms.saturating_sub(stored.reported_ms);
            age < REPORT_AGE_MS
                && *stored == pb::MemberKeysRecord { reported_ms: stored.reported_ms, ..report.clone() }
        });
        if same {
            continue;
        }
        let id = report.member_id.to_string();
        failures.note(put(raft, kind, &id, Expect::Anything, report.encode_to_vec(), WRITE_LIMIT).await);
    }
    let members: BTreeSet<u64> = observation.situation.members.iter().map(|member| member.id).collect();
    for gone in observation.stored.keys().filter(|id| !members.contains(id)) {
        failures.note(remove(raft, kind, &gone.to_string(), Expect::Anything, WRITE_LIMIT).await);
    }
}

/// Updates the records of alerts from the members' reports.
async fn store_alerts(
    rotator: &Rotator,
    serving: &Serving,
    observation: &Observation,
) -> Result<(), PutError> {
    let situation = &observation.situation;
    let mut reports = observation.reports.clone();
    // The leader's report predates the alerts that this cycle has raised, so read the leader's alerts again.
    for own in reports.iter_mut().filter(|report| report.member_id == situation.leader) {
        own.alerts = rotator.keys.alerts.open();
    }
    let members: BTreeSet<u64> = situation.members.iter().map(|member| member.id).collect();
    alerts::keep(serving, situation.leader, &members, &reports).await
}

/// Records in the targets that the member `id` gets an order, and then sends the order. Sends nothing if the write
/// fails.
async fn order(
    rotator: &Arc<Rotator>,
    serving: &Arc<Serving>,
    observation: &Observation,
    id: u64,
    work: Work,
) -> Result<(), JobError> {
    let situation = &observation.situation;
    let mut targets = situation.targets.clone();
    targets.record_order(id, matches!(work, Work::Encryption { .. }));
    if targets != situation.targets {
        store(&serving.raft, observation.targets, &targets).await?;
    }
    let order = pb::KeyWorkOrder {
        term: observation.term,
        settings: Some(situation.settings.clone()),
        work: Some(message(work)),
    };
    tracing::info!(member = id, ?work, "instructing a member to update its keys");
    let answer = if id == situation.leader {
        Ok(do_key_work(rotator, serving, order).await)
    } else {
        send_order(rotator, id, order).await
    };
    match answer {
        Ok(result) if result.accepted => {
            rotator.memory().accepted(id);
        }
        Ok(result) => refused(rotator, id, format!("{} ({})", result.refusal, result.help_code)),
        Err(PeerCallError::Refused(status)) => refused(rotator, id, status.message().to_owned()),
        // The outcome is unknown. The member's next report shows whether the order was executed.
        Err(error) => {
            return Err(JobError::new(format_args!(
                "member {id} did not answer an order to update its keys: {error}"
            )));
        }
    }
    Ok(())
}

fn refused(rotator: &Rotator, id: u64, text: String) {
    tracing::warn!(member = id, reason = %text, "a member refused an order to update its keys");
    rotator.memory().refused(id, text, Instant::now());
}

async fn send_order(
    rotator: &Rotator,
    id: u64,
    order: pb::KeyWorkOrder,
) -> Result<pb::KeyWorkResult, PeerCallError> {
    PeerCall::new(&rotator.member, id, ORDER_LIMIT)?.do_key_work(order).await
}

fn message(work: Work) -> pb::key_work_order::Work {
    use pb::key_work_order::Work as Message;
    match work {
        Work::Master { round } => Message::Master(pb::MasterWork { round }),
        Work::Database { database_id, round } => Message::Database(pb::DatabaseWork { database_id, round }),
        Work::Encryption { enabled, round } => Message::Encryption(pb::EncryptionWork { enabled, round }),
        Work::Rewrap => Message::Rewrap(pb::RewrapWork {}),
    }
}
