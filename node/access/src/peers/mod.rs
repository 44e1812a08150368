//! Members verify each other's keys; [`coffer_replica::PeerTrust`] keeps and applies the result.
//!
//! A key is verified once, by a challenge under the customer key (`challenges`, `exchange`). After that, its successors
//! and the keys of new members travel in signed statements, which need no KMS. Each member sends its statement to each
//! peer after its start and after each change, until that has succeeded.

mod challenges;
mod exchange;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_replica::jobs::{Failures, Job, JobError, Jobs, Next, Step, blocking};
use coffer_replica::{KnownKeys, Member};
use tokio::sync::watch;
use tokio::time::Instant;

pub(crate) use challenges::Challenges;
use challenges::{Cause, Failure};

use crate::Access;

/// How often the members are looked up.
const INTERVAL: Duration = Duration::from_millis(250);

/// Pauses between attempts at one peer. A peer that starts introduces itself, so the longest delays only the end of an
/// outage of KMS.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// A peer that is unverified for longer is a warning.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the jobs that keep this member and its peers acquainted, until the member drains.
pub fn verify_peers(access: &Arc<Access>) {
    let member = &access.member;
    let mut wraps = access.keys.access.changes();
    let job =
        Job::new("peer_keys").wake_on(member.watch()).wake_on(member.trust().watch()).wake_on(wraps.clone());
    wraps.mark_changed();
    let follower = Follower { access: access.clone(), wraps, attended: BTreeMap::new() };
    member.runner().process().start(job, follower, |follower| Box::pin(follower.step()));
}

/// The state of the job that follows this member's own key and the list of its peers.
struct Follower {
    access: Arc<Access>,
    /// Changes when the master key may have been replaced.
    wraps: watch::Receiver<u64>,
    /// The job of each peer, by the peer's id and address.
    attended: BTreeMap<(u64, String), Jobs>,
}

impl Follower {
    async fn step(&mut self) -> Step {
        let access = &self.access;
        let member = &access.member;
        let trust = member.trust();
        let Ok(keyring) = member.serving().map(|serving| serving.keyring.clone()) else {
            return Ok(Next::OnWake);
        };
        let has_tls = access.settings.tls.is_some();
        let mut failures = Failures::default();
        if self.wraps.has_changed().unwrap_or_default() {
            self.wraps.mark_unchanged();
            let trust = trust.clone();
            let derived = blocking(move || trust.follow_master_key(&keyring).map_err(JobError::new)).await;
            let what = "can't derive the key for peers, so the earlier key stays in use";
            if failures.note(derived.map_err(|error| error.context(what))).is_none() {
                self.wraps.mark_changed();
            }
        }
        let known = trust.watch();
        let peers = member.peers();
        if has_tls && is_member(member) && peers.keys().all(|peer| known.borrow().knows(*peer)) {
            trust.require();
        }
        if let Some(log) = member.log().filter(|_| has_tls) {
            trust.note_members(log);
        }
        let now = known.borrow().clone();
        failures.note(store(member, &now).await);
        if !has_tls {
            return failures.then(Next::Finished);
        }
        self.attended
            .extract_if(.., |(id, address), _| peers.get(id) != Some(address))
            .for_each(|(_, job)| job.stop());
        for peer in peers.into_iter().filter(|_| trust.calls_with_tls()) {
            self.attended.entry(peer.clone()).or_insert_with(|| Attendant::start(access, peer));
        }
        failures.then(Next::After(INTERVAL))
    }
}

/// Whether the member's list of peers is the replica set's. The list of a new member may lack a peer that is not verified yet.
fn is_member(member: &Member) -> bool {
    let stored = member.log().and_then(|log| log.known_membership());
    stored.is_some_and(|stored| stored.membership().get_node(&member.identity().member_id.0).is_some())
}

async fn store(member: &Member, known: &KnownKeys) -> Result<(), JobError> {
    let keys = known.stored();
    let Some(log) = member.log().filter(|log| log.peer_keys() != keys).cloned() else { return Ok(()) };
    if keys.required && !log.peer_keys().required {
        tracing::info!("from now on, peers must show that they can use the customer key");
    }
    blocking(move || log.write_peer_keys(keys)).await
}

/// The state of the job that sends one peer the keys that this member knows, whenever they change.
struct Attendant {
    access: Arc<Access>,
    peer: u64,
    address: String,
    /// When the first attempt after the last success began.
    trying_since: Option<Instant>,
    warning: Warning,
}

impl Attendant {
    /// Starts the job, and returns the group that stops it.
    fn start(access: &Arc<Access>, (peer, address): (u64, String)) -> Jobs {
        let member = &access.member;
        // A wake-up also ends a backoff, because the peer may have introduced itself.
        let job = Job::new(format!("peer_keys_{peer}"))
            .wake_on(member.trust().watch())
            .backoff(FIRST_PAUSE, LONGEST_PAUSE);
        let warning = Warning { member: member.clone(), text: None };
        let attendant = Self { access: access.clone(), peer, address, trying_since: None, warning };
        let jobs = member.runner().process().subgroup();
        jobs.start(job, attendant, |attendant| Box::pin(attendant.step()));
        jobs
    }

    async fn step(&mut self) -> Step {
        let since = *self.trying_since.get_or_insert_with(Instant::now);
        let Err(failure) = self.access.meet(self.peer, &self.address).await else {
            self.trying_since = None;
            self.warning.set(None);
            return Ok(Next::OnWake);
        };
        let text = describe(self.peer, &self.access.member.trust().watch().borrow(), &failure);
        self.warning.set(text.filter(|_| since.elapsed() > TIMEOUT));
        Err(match &self.warning.text {
            Some(text) => JobError::new(text).alerted_elsewhere(),
            // The peer is down, or is only just starting.
            None => JobError::interruption(failure.reason),
        })
    }
}

/// What an operator should know of a failure. That a verified member is down is reported elsewhere.
fn describe(peer: u64, known: &KnownKeys, failure: &Failure) -> Option<String> {
    let Failure { reason, cause } = failure;
    if *cause == Cause::Silence && (known.knows(peer) || !known.verifies()) {
        return None;
    }
    let consequence = match known.verifies() && !known.is_required() {
        true => "until it is verified or removed, a member's certificate alone gives access to the data",
        false => "it exchanges no data with this member",
    };
    Some(format!("member {peer} is not verified, so {consequence} ({reason}); see docs/tls.md"))
}

/// A warning in the member's status, for as long as this lives.
struct Warning {
    member: Arc<Member>,
    text: Option<String>,
}

impl Warning {
    fn set(&mut self, text: Option<String>) {
        self.text.iter().for_each(|earlier| self.member.withdraw_warning(earlier));
        text.iter().for_each(|text| self.member.warn(text));
        self.text = text;
    }
}

impl Drop for Warning {
    fn drop(&mut self) {
        self.set(None);
    }
}
