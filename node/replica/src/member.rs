//! A member of a replica set: its identity, its state, and its services.
//!
//! Invariants:
//! - The state goes Starting → Sealed ⇄ retry → Recovering → Serving → Stopping. Data is never reachable without keys,
//!   because [`Member::serving`] succeeds only in the state Serving.
//! - The progress reported to peers ([`Member::stamp`]) never decreases within one process.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use coffer_keyring::{ClusterId, MemberId};
use coffer_proto::help::HelpCode;
use coffer_proto::internal::v1 as pb;
use coffer_storage::raft::wire;
use coffer_storage::{Clock, Features, LogStore};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::address_book::AddressBook;
use crate::channels::PeerChannels;
use crate::condition::{Concern, Concerns, Condition, MemberState, NotServing};
use crate::early_election::LeaderStreams;
use crate::founding::Foundings;
use crate::freshness::Freshness;
use crate::jobs::Runner;
use crate::limits::Limits;
use crate::pause_points::{MemberPausePoints, PausePoints};
use crate::requests::Requests;
use crate::serving::Serving;
use crate::set_time::SetTime;
use crate::transport::Destination;
use crate::trust::{PeerTrust, Showing};

/// The process-wide state of one member, shared by the startup code, the network services and the health monitors. It
/// exists in every state, also while the member is sealed. What needs keys and a running Raft is in [`Serving`].
pub struct Member {
    identity: MemberIdentity,
    limits: Limits,
    time: SetTime,
    pause_points: PausePoints,
    requests: Requests,
    started: Instant,
    condition: watch::Sender<Condition>,
    log: OnceLock<LogStore>,
    incarnation: AtomicU64,
    /// `Some` only in the state Serving.
    serving: RwLock<Option<Arc<Serving>>>,
    warnings: RwLock<Vec<String>>,
    concerns: Mutex<Concerns>,
    /// Set when a shutdown begins, while the member still serves. From then on it refuses to take over leadership.
    stopping: AtomicBool,
    /// Why access to the customer key is revoked. Set at the confirmation, before the shutdown begins.
    revocation: OnceLock<String>,
    draining: CancellationToken,
    runner: Runner,
    addresses: AddressBook,
    peer_channels: PeerChannels,
    freshness: Freshness,
    leader_streams: LeaderStreams,
    trust: Arc<PeerTrust>,
    foundings: Foundings,
    /// `Some` while this member waits for a copy that it has requested because of damage.
    requested_copy: Mutex<Option<Destination>>,
}

impl Member {
    /// Creates a member in the state Starting.
    pub fn new(identity: MemberIdentity, limits: Limits) -> Arc<Self> {
        Self::with_clock(identity, limits, Clock::system(), PausePoints::default())
    }

    /// A member in the state Starting whose machine has the wall clock `clock`, and that a test can stop at `pause_points`.
    pub fn with_clock(
        identity: MemberIdentity,
        limits: Limits,
        clock: Clock,
        pause_points: PausePoints,
    ) -> Arc<Self> {
        let reason = "reading the configuration and opening the data directory".to_owned();
        let (condition, _) = watch::channel(Condition { state: MemberState::Starting, reason });
        let draining = CancellationToken::new();
        Arc::new(Self {
            trust: PeerTrust::new(identity.clone()),
            identity,
            limits,
            time: SetTime::new(clock),
            pause_points,
            requests: Requests::new(limits),
            started: Instant::now(),
            condition,
            log: OnceLock::new(),
            incarnation: AtomicU64::new(0),
            serving: RwLock::new(None),
            warnings: RwLock::new(Vec::new()),
            concerns: Mutex::default(),
            stopping: AtomicBool::new(false),
            revocation: OnceLock::new(),
            runner: Runner::new(&draining),
            draining,
            addresses: AddressBook::default(),
            peer_channels: PeerChannels::default(),
            freshness: Freshness::default(),
            leader_streams: LeaderStreams::default(),
            foundings: Foundings::default(),
            requested_copy: Mutex::default(),
        })
    }

    /// The ids of this member and its replica set, and the member's address.
    pub fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    /// The configured limits on requests, cursors and transactions.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// This member's view of the replica set's time.
    pub fn time(&self) -> &SetTime {
        &self.time
    }

    /// The places at which a test can stop this member.
    pub(crate) fn pause_points(&self) -> MemberPausePoints {
        self.pause_points.of_member(self.identity.member_id.0)
    }

    /// A clock that shows the replica set's time, for code that doesn't know the member.
    pub fn clock(&self) -> Clock {
        let time = self.time.clone();
        Clock::new(move || time.now_ms())
    }

    /// The replica set's time, in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.time.now_ms()
    }

    /// The runner of this member's background jobs.
    pub fn runner(&self) -> &Runner {
        &self.runner
    }

    /// The memory budget and the threads with which client requests run.
    pub fn requests(&self) -> &Requests {
        &self.requests
    }

    /// The open streams on which the leader sends appends to this member.
    pub(crate) fn leader_streams(&self) -> &LeaderStreams {
        &self.leader_streams
    }

    /// The time since this `Member` was created, at the start of the process.
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The current state, with the reason for it.
    pub fn condition(&self) -> Condition {
        self.condition.borrow().clone()
    }

    /// The current state, without the reason.
    pub fn state(&self) -> MemberState {
        self.condition.borrow().state
    }

    /// The help code of the first current [`Concern`] that has one. `None` if the member is healthy, or if the only
    /// concern is the customer key.
    pub fn concern_help(&self) -> Option<HelpCode> {
        self.concerns.lock().help()
    }

    /// Whether the member has this concern now.
    pub fn has_concern(&self, concern: Concern) -> bool {
        self.concerns.lock().has(concern)
    }

    /// Subscribes to changes of the state and its reason.
    pub fn watch(&self) -> watch::Receiver<Condition> {
        self.condition.subscribe()
    }

    /// Returns Raft, the databases and the other services of a running member.
    ///
    /// # Errors
    /// The member is not in the state Serving. The error contains the current state and its reason.
    pub fn serving(&self) -> Result<Arc<Serving>, NotServing> {
        let serving = self.serving.read().clone();
        serving.ok_or_else(|| {
            let Condition { state, reason } = self.condition();
            NotServing { state, reason }
        })
    }

    /// The token that [`Member::drain`] cancels. Long-lived streams, such as those between members, must end when it is
    /// cancelled, or the shutdown would wait for them.
    pub fn draining(&self) -> &CancellationToken {
        &self.draining
    }

    /// The known keys of peers, which decide whether a peer may send and receive data.
    pub fn trust(&self) -> &Arc<PeerTrust> {
        &self.trust
    }

    /// Returns the cached connection to `peer`, which the replica set knows at `address`. The connection is separate
    /// from those that replicate the log. Calls on it may carry data, so with TLS the peer must pass the key check of
    /// [`PeerTrust`].
    ///
    /// # Errors
    /// The address is not a valid `host:port`.
    pub fn peer_channel(&self, peer: u64, address: &str) -> Result<Channel, String> {
        self.peer_channels.get(self.trust.dial(peer, Showing::VerifiedKey), peer, self.dialled(peer, address))
    }

    pub(crate) fn addresses(&self) -> &AddressBook {
        &self.addresses
    }

    pub(crate) fn foundings(&self) -> &Foundings {
        &self.foundings
    }

    /// The receiver of the copy that this member has requested, if it is waiting for one.
    pub(crate) fn requested_copy(&self) -> Option<Destination> {
        self.requested_copy.lock().clone()
    }

    pub(crate) fn set_requested_copy(&self, destination: Option<Destination>) {
        *self.requested_copy.lock() = destination;
    }

    /// The features that this member lets come into force: those of its program, unless it holds an earlier release.
    pub fn offered_features(&self) -> Features {
        self.log().map_or(Features::OWN, |log| log.peer_memory().own_features())
    }

    /// Tracks how far this member's data is behind the leader's.
    pub fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    /// The Raft log; `None` until it is open. Unlike [`Member::serving`], this is also available before Raft runs and
    /// while the member is stopping.
    pub fn log(&self) -> Option<&LogStore> {
        self.log.get()
    }

    /// How often the member has been started, including this start; 0 until startup has determined the number.
    pub fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    /// The progress that this member reports to its peers: its incarnation, stored vote and feature version. Peers
    /// record it so that they can detect a rollback of this member's data directory.
    ///
    /// `flushed` is left empty for the transport to fill in, which knows what was acknowledged under that vote.
    pub fn stamp(&self) -> pb::PeerStamp {
        let vote = self.log().and_then(LogStore::vote);
        pb::PeerStamp {
            incarnation: self.incarnation(),
            vote: vote.as_ref().map(wire::vote_to_pb),
            flushed: None,
            feature: self.offered_features().version(),
        }
    }

    /// Records the progress that `peer` has reported, for that peer's later rollback checks. Does nothing before the
    /// log is open.
    pub fn note(&self, peer: u64, stamp: &pb::PeerStamp) {
        if let Some(log) = self.log() {
            log.peer_memory().note(peer, stamp);
        }
    }

    /// What this member has recorded about `peer`. This answers the `Recall` call of the peer's rollback check.
    pub fn peer_record(&self, peer: u64) -> PeerRecord {
        match self.log() {
            Some(log) => match log.peer_memory().stamp_of(peer) {
                Some(stamp) => PeerRecord::Remembered(stamp),
                None => PeerRecord::NeverSeen { has_cluster: has_cluster(log) },
            },
            None => PeerRecord::NotOpen { reason: self.condition().reason },
        }
    }

    /// The current warnings for the operator, oldest first.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.read().clone()
    }

    /// Adds a warning for the operator, unless the same text is already listed.
    pub fn warn(&self, warning: impl Into<String>) {
        let warning = warning.into();
        let mut warnings = self.warnings.write();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    /// Removes the warning with exactly this text, once it no longer applies.
    pub fn withdraw_warning(&self, warning: &str) {
        self.warnings.write().retain(|known| known != warning);
    }

    /// Changes to any state except Serving, for which there is [`Member::serve`]. Returns whether the state or its
    /// reason has changed.
    ///
    /// Stopping is final: later changes to other states are ignored. Entering it drops the member's reference to
    /// [`Serving`], so that no new call can reach the databases.
    pub fn enter(&self, state: MemberState, reason: impl Into<String>) -> bool {
        debug_assert!(state != MemberState::Serving, "only `serve` enters the state Serving");
        let next = Condition { state, reason: reason.into() };
        let changed = self.replace(next.clone());
        if changed {
            tracing::info!(state = %next.state, reason = %next.reason, "the member changed its state");
        }
        if state == MemberState::Stopping {
            drop(self.serving.write().take());
        }
        changed
    }

    /// Publishes `next`, unless that would leave the state Stopping. Returns whether the state or its reason has
    /// changed.
    fn replace(&self, next: Condition) -> bool {
        self.condition.send_if_modified(|condition| {
            let stopping = condition.state == MemberState::Stopping && next.state != MemberState::Stopping;
            let changed = !stopping && *condition != next;
            if changed {
                *condition = next;
            }
            changed
        })
    }

    /// Stores the opened Raft log. From now on the member can answer the rollback checks of its peers.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn set_log(&self, log: LogStore) {
        // The founding comes first, so that no peer of another founding gets an answer from this member's records.
        self.foundings.load(&log);
        if self.log.set(log).is_err() {
            unreachable!("the boot opens the log once");
        }
    }

    /// Stores the number of this start, which [`Member::incarnation`] returns.
    pub fn set_incarnation(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Ordering::Release);
    }

    /// Changes to the state Serving and makes `serving` available to calls. If the member is already stopping,
    /// `serving` is dropped instead.
    pub fn serve(&self, serving: Serving) {
        let mut place = self.serving.write();
        let reason = self.concerns.lock().text();
        // The write lock is held from the change of state until `serving` is stored. Otherwise a concurrent change to
        // Stopping could find nothing to remove, and the databases would stay reachable.
        if self.replace(Condition { state: MemberState::Serving, reason }) {
            *place = Some(Arc::new(serving));
            let Condition { state, reason } = self.condition();
            tracing::info!(%state, %reason, "the member changed its state");
        }
    }

    /// Sets the text of a concern, or clears the concern if `text` is `None`. In the state Serving, the texts of all
    /// concerns form the reason of the [`Condition`], and each change is logged. In other states they are only stored.
    pub fn concern(&self, concern: Concern, text: Option<String>) {
        let mut concerns = self.concerns.lock();
        if !concerns.set(concern, text) {
            return;
        }
        let reason = concerns.text();
        // Published while `concerns` is locked, so that an older reason can't overwrite a newer one.
        let shown = self.condition.send_if_modified(|condition| {
            let shown = condition.state == MemberState::Serving && condition.reason != reason;
            if shown {
                condition.reason.clone_from(&reason);
            }
            shown
        });
        if !shown {
            return;
        }
        match reason.as_str() {
            "" => tracing::info!(state = %MemberState::Serving, "the member is healthy again"),
            reason => tracing::warn!(state = %MemberState::Serving, reason, "the member is degraded"),
        }
    }

    /// Records that access to the customer key is revoked. From this moment the port sends clients no data, whatever the state
    /// is. Takes no lock, so that no other thread can delay the call.
    pub fn note_revocation(&self, reason: String) {
        self.revocation.get_or_init(|| reason);
    }

    /// Checks that [`Member::note_revocation`] has not been called.
    ///
    /// # Errors
    /// The refusal for clients, with the reason of the revocation.
    pub fn check_not_revoked(&self) -> Result<(), NotServing> {
        let refusal = |reason: &String| NotServing { state: MemberState::Stopping, reason: reason.clone() };
        self.revocation.get().map(refusal).map_or(Ok(()), Err)
    }

    /// Marks the start of a shutdown. The member still serves, but no longer accepts a transfer of leadership.
    pub fn begin_stopping(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    /// Whether [`Member::begin_stopping`] was called. The state may still be Serving.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Ends what a shutdown would otherwise wait for: requests stop waiting for memory, and the streams that watch
    /// [`Member::draining`] end.
    pub fn drain(&self) {
        self.requests.memory().close();
        self.draining.cancel();
    }
}

/// Whether `log` belongs to an initialized replica set, which means that it has a vote, an entry or a membership.
pub fn has_cluster(log: &LogStore) -> bool {
    log.vote().is_some() || log.last_log_id().is_some() || log.known_membership().is_some()
}

/// Identifies a member. The ids never change for a data directory; the address can.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The id of the replica set.
    pub cluster_id: ClusterId,
    /// The id of the member, which is never reused for another member of the replica set.
    pub member_id: MemberId,
    /// The `host:port` at which clients and peers reach the member.
    pub address: String,
}

/// What this member has recorded about a peer. A starting peer compares it with its own state to detect a rollback.
#[derive(Clone, Debug, PartialEq)]
pub enum PeerRecord {
    /// The peer has never reported its progress to this member.
    NeverSeen {
        /// Whether this member belongs to an initialized replica set, which must not be initialized again.
        has_cluster: bool,
    },
    /// The highest progress that the peer has reported.
    Remembered(pb::PeerStamp),
    /// The records are stored with the Raft log, which isn't open yet. The caller should retry.
    NotOpen {
        /// Why the log is not open, as text for an operator.
        reason: String,
    },
}

impl From<PeerRecord> for pb::recall_response::Answer {
    fn from(record: PeerRecord) -> Self {
        match record {
            PeerRecord::NeverSeen { has_cluster } => Self::NeverSeen(pb::NeverSeen { has_cluster }),
            PeerRecord::Remembered(stamp) => Self::Remembered(stamp),
            PeerRecord::NotOpen { reason } => Self::StillSealed(pb::StillSealed { reason }),
        }
    }
}

#[cfg(test)]
mod tests {
    use coffer_keyring::{ClusterId, MemberId};
    use coffer_storage::FEATURE;

    use super::*;

    fn member() -> Arc<Member> {
        let identity = MemberIdentity {
            cluster_id: ClusterId::generate(),
            member_id: MemberId(1),
            address: "127.0.0.1:27101".to_owned(),
        };
        Member::new(identity, Limits::default())
    }

    #[test]
    fn a_member_that_does_not_serve_says_why() {
        let member = member();
        assert_eq!(member.serving().err().map(|refusal| refusal.state), Some(MemberState::Starting));
        member.enter(MemberState::Sealed, "no key");
        let refusal = member.serving().err().unwrap();
        assert_eq!(refusal.to_string(), "this member is sealed: no key");
        assert_eq!(member.peer_record(2), PeerRecord::NotOpen { reason: "no key".to_owned() });
        assert_eq!(member.stamp(), pb::PeerStamp { feature: FEATURE, ..pb::PeerStamp::default() });
    }

    #[test]
    fn a_peer_is_called_where_the_configuration_says() {
        let member = member();
        assert_eq!(member.dialled(2, "10.0.0.2:27101"), "10.0.0.2:27101");
        member.set_routes([(2, "10.1.0.2:27101".to_owned())].into());
        assert_eq!(member.dialled(2, "10.0.0.2:27101"), "10.1.0.2:27101");
        assert_eq!(member.dialled(3, "10.0.0.3:27101"), "10.0.0.3:27101");
    }

    #[test]
    fn nothing_follows_stopping() {
        let member = member();
        let mut watched = member.watch();
        member.enter(MemberState::Stopping, "asked");
        member.enter(MemberState::Recovering, "a step that did not know");
        assert_eq!(member.state(), MemberState::Stopping);
        assert!(watched.has_changed().unwrap());
        assert_eq!(watched.borrow_and_update().reason, "asked");
    }

    #[test]
    fn what_is_wrong_is_shown_by_a_member_that_serves_and_warnings_once() {
        let member = member();
        member.enter(MemberState::Sealed, "no key");
        member.concern(Concern::Leader, Some("nobody leads".to_owned()));
        assert_eq!(member.condition().reason, "no key");
        member.warn("look");
        member.warn("look");
        assert_eq!(member.warnings(), ["look"]);
        member.withdraw_warning("look");
        assert!(member.warnings().is_empty());
    }
}
