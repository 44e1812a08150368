//! Compares this member with its peers once a second: their clocks, their disks, their priorities, and who leads.
//!
//! From each round of answers, the member updates the replica set's time (`time`), learns whether a majority confirms a leader, and as the
//! leader decides whether to step aside (`successor`). The answers also show whether a damaged member can leave for its repair (`damage`), and
//! which peers may belong to another founding (`foundings`).
//!
//! Invariant: a round never waits for this member's disk, because noticing a hung disk is one of its purposes.

mod clock_file;
mod damage;
mod foundings;
mod round;
mod successor;
mod time;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_proto::internal::v1::Vitals;
use coffer_replica::jobs::{Job, Next, Step};
use coffer_replica::{Ineligible, MIN_SLOW_DELAY, Member, Serving, hand_over, shortfalls};
use coffer_storage::Room;
use tokio::sync::{Notify, watch};

pub(crate) use self::clock_file::ClockFile;
use self::damage::DamageWatch;
use self::round::{Poller, Round};
use self::successor::{Candidate, Reason, Succession};
use self::time::TimeWatch;

/// The pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two rounds while the member lacks a leader or the time, so that the member notices their return quickly.
const QUICK_INTERVAL: Duration = Duration::from_millis(200);

/// A disk that takes this long raises an alert even if the other disks are no quicker.
const HUNG_AFTER: Duration = Duration::from_secs(5);

/// How long the possible successors get to fetch the keys of the leader's tenants. A voter that needs longer is asked again in the next round.
const COMPARISON_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a transfer of leadership may take. Rounds pause meanwhile, so this must be shorter than a confirmation of the leader lasts.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// The member should restart, so that its boot replaces the damaged databases.
pub(crate) struct NeedsRepair;

/// Starts the jobs. The returned future is ready when the member should restart. `repair_failure` says why a repair at this start has failed.
pub(crate) fn start(
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    clock_file: ClockFile,
    repair_failure: Option<String>,
) -> impl Future<Output = NeedsRepair> + use<> {
    let jobs = keys.member.runner().serving().clone();
    let needs_repair = Arc::new(Notify::new());
    let silent_peers = watch::Sender::default();
    foundings::start(&jobs, &keys, &serving, silent_peers.subscribe());
    let rounds = Rounds {
        keys,
        serving,
        poller: Poller::default(),
        time: TimeWatch::new(clock_file.start_writer(&jobs)),
        damage: DamageWatch::new(repair_failure),
        succession: Succession::default(),
        stalled_at: None,
        silent_peers,
        needs_repair: needs_repair.clone(),
    };
    jobs.start(Job::new("vitals"), rounds, |rounds| Box::pin(rounds.step()));
    async move {
        needs_repair.notified().await;
        NeedsRepair
    }
}

/// The state that the job keeps between rounds.
struct Rounds {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    poller: Poller,
    time: TimeWatch,
    damage: DamageWatch,
    succession: Succession,
    /// The applied index of the last round in which apply was behind.
    stalled_at: Option<u64>,
    /// The addresses of the peers that have not answered in the last round, by id.
    silent_peers: watch::Sender<BTreeMap<u64, String>>,
    needs_repair: Arc<Notify>,
}

impl Rounds {
    /// Runs one round.
    async fn step(&mut self) -> Step {
        let Self { keys, serving, succession, .. } = self;
        let round = self.poller.poll(keys, serving).await;
        self.time.take(keys, serving, &round);
        note_leader(serving, &round);
        probe_disk(serving, &mut self.stalled_at);
        let mut silent = keys.member.peers();
        silent.retain(|id, _| !round.vitals.contains_key(id));
        self.silent_peers.send_replace(silent);
        if self.damage.take(keys, serving, &round) {
            self.needs_repair.notify_one();
            return Ok(Next::Finished);
        }
        succession.observe(candidates(keys, serving, &round), round.voters.len(), Instant::now());
        if serving.is_leader() {
            alert_slow_disks(keys, &round, succession);
            step_aside(&keys.member, serving, succession).await;
        }
        let is_missing_something = serving.lacks_leader() || keys.member.time().belief().time_ms.is_none();
        Ok(Next::After(if is_missing_something { QUICK_INTERVAL } else { INTERVAL }))
    }
}

/// Has the log measure its disk if that was slow, or if apply stands still. An apply that waits for the disk holds up further writes, so the
/// log would get nothing to measure by. `stalled_at` is the applied index of the last round in which apply was behind.
fn probe_disk(serving: &Serving, stalled_at: &mut Option<u64>) {
    let applied = serving.engine.databases().published_index();
    let behind_at = serving.log.committed().is_some_and(|id| id.index > applied).then_some(applied);
    let stands_still = behind_at.is_some() && std::mem::replace(stalled_at, behind_at) == behind_at;
    serving.log.probe_disk(if stands_still { Duration::ZERO } else { MIN_SLOW_DELAY });
}

/// Records when a majority last confirmed the leader that this member follows.
fn note_leader(serving: &Serving, round: &Round) {
    let Some(leader) = serving.with_view(|view| view.leader().id) else { return };
    if let Some(silence_ms) = round.vitals.get(&leader).and_then(|vitals| vitals.majority_silence_ms) {
        serving.note_confirmed_leader(Duration::from_millis(silence_ms));
    }
}

/// The voters that have answered, by id, including this member.
fn candidates(keys: &Keys, serving: &Serving, round: &Round) -> BTreeMap<u64, Candidate> {
    let majority_ms = keys.member.time().majority_ms();
    let voters = round.vitals.iter().filter(|(id, _)| round.voters.contains(id));
    voters
        .map(|(id, vitals)| {
            let candidate = Candidate {
                priority: vitals.priority,
                disk_delay: Duration::from_millis(vitals.disk_delay_ms),
                has_wrong_clock: time::clock_error_ms(vitals, majority_ms).is_some(),
                has_damage: vitals.has_damage,
                is_short_of_space: match *id == keys.member.identity().member_id.0 {
                    true => serving.engine.databases().space().room() != Room::Enough,
                    false => serving.log.peer_memory().is_short_of_space(*id),
                },
                may_lead: vitals.may_lead,
            };
            (*id, candidate)
        })
        .collect()
}

/// The leader raises these alerts, because a member with a hung disk may be unable to report its own.
fn alert_slow_disks(keys: &Keys, round: &Round, succession: &Succession) {
    let mut subjects = Vec::new();
    let hangs = |vitals: &Vitals| Duration::from_millis(vitals.disk_delay_ms) >= HUNG_AFTER;
    for (id, vitals) in
        round.vitals.iter().filter(|(id, vitals)| succession.has_slow_disk(**id) || hangs(vitals))
    {
        let text = format!(
            "the disk of member {id}, with {}, hangs or is far slower than the others",
            vitals.data_dir
        );
        keys.alerts.raise_of_set(AlertKind::DiskSlow, &id.to_string(), text);
        subjects.push(id.to_string());
    }
    keys.alerts.retain_of_set(AlertKind::DiskSlow, &Vec::from_iter(subjects.iter().map(String::as_str)));
}

/// Transfers leadership if another voter should lead, and can serve every database that this member serves.
async fn step_aside(member: &Member, serving: &Serving, succession: &mut Succession) {
    let is_operators_choice = serving.is_operators_choice(serving.term());
    let choice = serving.with_view(|view| {
        let is_ready = |id| view.answers(id) && view.has_caught_up(id);
        succession.choose(view.id(), is_operators_choice, is_ready, Instant::now())
    });
    let Some((reason, voters)) = choice else { return };
    let shortfalls = shortfalls(member, &serving.engine, &voters, COMPARISON_TIMEOUT).await;
    let equal = voters.iter().find(|id| shortfalls[id].serves_as_much());
    // A leader whose disk hangs commits no write of any tenant, so even a voter that lacks some tenants serves more.
    let hangs = reason == Reason::SlowDisk && serving.log.disk_delay() >= HUNG_AFTER;
    let best = voters.iter().min_by_key(|id| shortfalls[id]).filter(|_| hangs);
    let Some(&successor) = equal.or(best) else { return };
    // An operator may have chosen this member during the comparison.
    if reason == Reason::Priority && serving.is_operators_choice(serving.term()) {
        return;
    }
    succession.note_transfer(Instant::now());
    match hand_over(&serving.raft, Some(successor), &Ineligible::stopping(&serving.log), HANDOVER_TIMEOUT)
        .await
    {
        Ok(leader) => tracing::info!(leader, "transferred leadership, because {reason}"),
        // A member whose disk hangs can't store its vote for the successor, so it also ends up here after a transfer that has worked.
        Err(error) => tracing::warn!(%error, successor, "tried to transfer leadership, because {reason}"),
    }
}
