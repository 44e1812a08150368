//! A member of a replica set: its identity, its state, and its services.
//!
//! Invariants:
//! - The state goes Starting → Sealed ⇄ retry → Recovering → Serving → Stopping, and never back to data without keys:
//!   [`Member::serving`] only returns in the state Serving.
//! - The progress reported to peers ([`Member::stamp`]) never decreases within one process.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use coffer_keyring::{ClusterId, Keyring, MemberId};
use coffer_proto::help::HelpCode;
use coffer_proto::internal::v1 as pb;
use coffer_proto::wire::MAX_CLIENT_MESSAGE_BYTES;
use coffer_storage::raft::{Raft, wire};
use coffer_storage::{Clock, Engine, FEATURE, LogStore};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::channels::PeerChannels;
use crate::condition::{Concern, Concerns, Condition, MemberState, NotServing};
use crate::freshness::Freshness;
use crate::log_clock::LogClock;
use crate::pause_points::{MemberPausePoints, PausePoint, PausePoints};
use crate::proposal_queue::ProposalQueue;
use crate::read_index::ReadIndex;
use crate::requests::Requests;
use crate::scheduler::Scheduler;
use crate::sequencers::Sequencers;
use crate::trust::{PeerTrust, Showing};

/// A member: shared by the boot, the services and the health loop.
pub struct Member {
    identity: MemberIdentity,
    limits: Limits,
    clock: Clock,
    pause_points: PausePoints,
    requests: Requests,
    started: Instant,
    condition: watch::Sender<Condition>,
    log: OnceLock<LogStore>,
    incarnation: AtomicU64,
    serving: RwLock<Option<Arc<Serving>>>,
    warnings: RwLock<Vec<String>>,
    concerns: Mutex<Concerns>,
    /// It is shutting down, and doesn't accept leadership.
    stopping: AtomicBool,
    draining: CancellationToken,
    configured: OnceLock<BTreeMap<u64, String>>,
    routes: OnceLock<BTreeMap<u64, String>>,
    peer_channels: PeerChannels,
    freshness: Freshness,
    stream_ended: Notify,
    trust: Arc<PeerTrust>,
}

impl Member {
    /// A member that is Starting.
    pub fn new(identity: MemberIdentity, limits: Limits) -> Arc<Self> {
        Self::with_clock(identity, limits, Clock::system(), PausePoints::default())
    }

    /// A member in the state Starting that reads the time from `clock`, and that a test can stop at `pause_points`.
    pub fn with_clock(
        identity: MemberIdentity,
        limits: Limits,
        clock: Clock,
        pause_points: PausePoints,
    ) -> Arc<Self> {
        let reason = "reading the configuration and opening the data directory".to_owned();
        let (condition, _) = watch::channel(Condition { state: MemberState::Starting, reason });
        Arc::new(Self {
            trust: PeerTrust::new(identity.clone()),
            identity,
            limits,
            clock,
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
            draining: CancellationToken::new(),
            configured: OnceLock::new(),
            routes: OnceLock::new(),
            peer_channels: PeerChannels::default(),
            freshness: Freshness::default(),
            stream_ended: Notify::new(),
        })
    }

    /// Who it is.
    pub fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    /// How much it takes on at once.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// The member's wall clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// The time on the member's wall clock, in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Runs the requests of clients.
    pub fn requests(&self) -> &Requests {
        &self.requests
    }

    /// Notified when a leader's stream to this member has ended.
    pub(crate) fn stream_ended(&self) -> &Notify {
        &self.stream_ended
    }

    /// How long the process runs.
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// The state and its reason.
    pub fn condition(&self) -> Condition {
        self.condition.borrow().clone()
    }

    /// The state.
    pub fn state(&self) -> MemberState {
        self.condition.borrow().state
    }

    /// The page that explains what is wrong with a member that serves; `None` in health.
    pub fn concern_help(&self) -> Option<HelpCode> {
        self.concerns.lock().help()
    }

    /// Follows the state.
    pub fn watch(&self) -> watch::Receiver<Condition> {
        self.condition.subscribe()
    }

    /// What it serves with.
    ///
    /// # Errors
    /// The member is not in the state Serving.
    pub fn serving(&self) -> Result<Arc<Serving>, NotServing> {
        let serving = self.serving.read().clone();
        serving.ok_or_else(|| {
            let Condition { state, reason } = self.condition();
            NotServing { state, reason }
        })
    }

    /// Ends when the member drains: the streams between members end with it, or a stop would wait for them.
    pub fn draining(&self) -> &CancellationToken {
        &self.draining
    }

    /// The other members, by id, with the address of each: those of the replica set, learners included, or, before this
    /// member knows it, those of its configuration.
    pub fn peers(&self) -> BTreeMap<u64, String> {
        let mut peers: BTreeMap<u64, String> = match self.log().and_then(LogStore::known_membership) {
            Some(stored) => stored.membership().nodes().map(|(id, node)| (*id, node.addr.clone())).collect(),
            None => self.configured.get().cloned().unwrap_or_default(),
        };
        peers.remove(&self.identity.member_id.0);
        peers
    }

    /// The members that the configuration names.
    pub fn set_configured(&self, members: BTreeMap<u64, String>) {
        // Set once, at the start; a second time would say the same.
        let _ = self.configured.set(members);
    }

    /// The address for calls to `peer`, which the replica set knows at `address`: that in this member's configuration,
    /// if set. Use this for every connection to a peer.
    pub fn dialled<'a>(&'a self, peer: u64, address: &'a str) -> &'a str {
        self.routes.get().and_then(|routes| routes.get(&peer)).map_or(address, String::as_str)
    }

    /// The peers that this member reaches elsewhere than at their addresses.
    pub fn set_routes(&self, routes: BTreeMap<u64, String>) {
        // Set once, at the start, before the first peer is called.
        let _ = self.routes.set(routes);
    }

    /// Which peers may send and get data.
    pub fn trust(&self) -> &Arc<PeerTrust> {
        &self.trust
    }

    /// The connection to `peer`, which the replica set knows at `address`, for calls with data other than Raft's.
    ///
    /// # Errors
    /// The address is invalid.
    pub fn peer_channel(&self, peer: u64, address: &str) -> Result<Channel, String> {
        self.peer_channels.get(self.trust.dial(peer, Showing::VerifiedKey), peer, self.dialled(peer, address))
    }

    /// How current its data is while it follows a leader.
    pub fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    /// The Raft log, from the moment that it is open: before Raft runs, and also in a member that is stopping.
    pub fn log(&self) -> Option<&LogStore> {
        self.log.get()
    }

    /// How often the member was started, this start included; 0 before it is known.
    pub fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Acquire)
    }

    /// What this member says of itself: incarnation, vote and feature version. `flushed` is filled in by who knows what was declared under
    /// that vote.
    pub fn stamp(&self) -> pb::PeerStamp {
        let vote = self.log().and_then(LogStore::vote);
        pb::PeerStamp {
            incarnation: self.incarnation(),
            vote: vote.as_ref().map(wire::vote_to_pb),
            flushed: None,
            feature: FEATURE,
        }
    }

    /// Remembers what `peer` says of itself; nothing before the log is open.
    pub fn note(&self, peer: u64, stamp: &pb::PeerStamp) {
        if let Some(log) = self.log() {
            log.peer_memory().note(peer, stamp);
        }
    }

    /// What this member remembers of `peer`.
    pub fn peer_record(&self, peer: u64) -> PeerRecord {
        match self.log() {
            Some(log) => match log.peer_memory().stamp_of(peer) {
                Some(stamp) => PeerRecord::Remembered(stamp),
                None => PeerRecord::NeverSeen { has_cluster: has_cluster(log) },
            },
            None => PeerRecord::NotOpen { reason: self.condition().reason },
        }
    }

    /// What a person should read.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.read().clone()
    }

    /// Adds a warning, once.
    pub fn warn(&self, warning: impl Into<String>) {
        let warning = warning.into();
        let mut warnings = self.warnings.write();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    /// Removes a warning that no longer holds.
    pub fn withdraw_warning(&self, warning: &str) {
        self.warnings.write().retain(|known| known != warning);
    }

    /// Goes to a state that has no data to answer from; answers whether that, or its reason, is new. Nothing follows Stopping.
    pub fn enter(&self, state: MemberState, reason: impl Into<String>) -> bool {
        debug_assert!(state != MemberState::Serving, "a member serves with something");
        let next = Condition { state, reason: reason.into() };
        let changed = self.replace(next.clone());
        if changed {
            tracing::info!(state = %next.state, reason = %next.reason, "state");
        }
        if state == MemberState::Stopping {
            drop(self.serving.write().take());
        }
        changed
    }

    /// Whether the state is another one now.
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

    /// The log is open: peers can be answered.
    pub fn set_log(&self, log: LogStore) {
        if self.log.set(log).is_err() {
            unreachable!("the boot opens the log once");
        }
    }

    /// The incarnation of this start.
    pub fn set_incarnation(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Ordering::Release);
    }

    /// Goes to Serving, unless the member is stopping already.
    pub fn serve(&self, serving: Serving) {
        let mut place = self.serving.write();
        let reason = self.concerns.lock().text();
        // The lock covers both, so that a concurrent shutdown finds what it must remove.
        if self.replace(Condition { state: MemberState::Serving, reason }) {
            *place = Some(Arc::new(serving));
            let Condition { state, reason } = self.condition();
            tracing::info!(%state, %reason, "state");
        }
    }

    /// Sets a concern, or with `None` clears it. It is the reason in the state Serving.
    pub fn concern(&self, concern: Concern, text: Option<String>) {
        let mut concerns = self.concerns.lock();
        if !concerns.set(concern, text) {
            return;
        }
        let reason = concerns.text();
        // Under the lock, so that the last change is the one that is shown.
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
            "" => tracing::info!(state = %MemberState::Serving, "healthy again"),
            reason => tracing::warn!(state = %MemberState::Serving, reason, "degraded"),
        }
    }

    /// It is shutting down, but still serves.
    pub fn begin_stopping(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    /// Whether it is shutting down.
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Ends the streams between members.
    pub fn drain(&self) {
        self.requests.memory().close();
        self.draining.cancel();
    }
}

/// Whether the log is that of a replica set that was started.
pub fn has_cluster(log: &LogStore) -> bool {
    log.vote().is_some() || log.last_log_id().is_some() || log.known_membership().is_some()
}

/// Who a member is. Fixed for the life of its directory, the address aside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The replica set.
    pub cluster_id: ClusterId,
    /// The member; its number is never used for another.
    pub member_id: MemberId,
    /// `host:port` where clients and peers reach it.
    pub address: String,
}

/// How much a member takes on at once: what is beyond it is refused with RESOURCE_EXHAUSTED, never queued without end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of memory for all requests together.
    pub request_memory: usize,
    /// Writes that are proposed and not yet answered.
    pub max_concurrent_writes: usize,
    /// Writes that wait for one of those places; the next one is refused.
    pub max_queued_writes: usize,
    /// Reads that run at once.
    pub max_concurrent_reads: usize,
    /// Reads that wait for one of those places; the next one is refused.
    pub max_queued_reads: usize,
    /// Cursors (answers to Find and to commands) that are open at once: beyond it the least recently used gives way.
    pub max_open_cursors: usize,
    /// Of those, cursors that one session or connection leaves open for getMore.
    pub max_client_cursors: usize,
    /// How long such a cursor waits for its next getMore.
    pub cursor_timeout: Duration,
    /// The deadline of a call whose client names none.
    pub default_deadline: Duration,
    /// The longest deadline: a later one is shortened to it.
    pub max_deadline: Duration,
    /// How long a transaction can stay open.
    pub transaction_lifetime: Duration,
    /// Transactions that are open at once; the next one is refused.
    pub max_open_transactions: usize,
}

impl Limits {
    /// Bytes of memory for the changes of all open transactions: always room for a large one.
    pub fn transaction_bytes(&self) -> usize {
        (self.request_memory / 4).clamp(2 * coffer_storage::transaction::MAX_BYTES, 256 << 20)
    }

    /// Bytes of the large messages that are received or processed at once: from one to five of the largest.
    pub fn message_bytes(&self) -> usize {
        (self.request_memory / 5).clamp(MAX_CLIENT_MESSAGE_BYTES, 5 * MAX_CLIENT_MESSAGE_BYTES)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_memory: 4 << 30,
            max_concurrent_writes: 256,
            max_queued_writes: 1024,
            max_concurrent_reads: 64,
            max_queued_reads: 1024,
            max_open_cursors: 10_000,
            max_client_cursors: 2000,
            cursor_timeout: Duration::from_secs(600),
            default_deadline: Duration::from_secs(30),
            max_deadline: Duration::from_secs(600),
            transaction_lifetime: Duration::from_secs(60),
            max_open_transactions: 10_000,
        }
    }
}

/// The services of a running member: available from the start of Raft until the member stops. A reference keeps the
/// databases open, so hold it only during one call.
pub struct Serving {
    /// The running Raft.
    pub raft: Raft,
    /// The databases.
    pub engine: Arc<Engine>,
    /// The Raft log.
    pub log: LogStore,
    /// The keys, with encryption off an empty keyring.
    pub keyring: Keyring,
    /// The time in commands.
    pub log_clock: LogClock,
    /// The start of Raft.
    pub since: Instant,
    /// Runs the background work for databases and tenants.
    pub scheduler: Scheduler,
    pub(crate) read_lease: Duration,
    pub(crate) read_index: ReadIndex,
    pub(crate) proposals: ProposalQueue,
    pub(crate) sequencers: Arc<Sequencers>,
    pause_points: MemberPausePoints,
}

impl Serving {
    /// For a Raft that starts now.
    pub fn new(
        member: Arc<Member>,
        raft: Raft,
        engine: Arc<Engine>,
        log: LogStore,
        keyring: Keyring,
    ) -> Self {
        let clock = member.clock.clone();
        let log_clock = LogClock::with_wall(move || clock.now_ms());
        let pause_points = member.pause_points.of_member(member.identity.member_id.0);
        let proposals = ProposalQueue::start(raft.clone());
        let sequencers = Sequencers::new(raft.clone(), engine.clone(), proposals.clone());
        let read_index = ReadIndex::start(member, raft.clone(), log.clone());
        Self {
            raft,
            engine,
            log,
            keyring,
            log_clock,
            since: Instant::now(),
            scheduler: Scheduler::default(),
            read_lease: Duration::ZERO,
            read_index,
            proposals,
            sequencers,
            pause_points,
        }
    }

    /// The time on the member's wall clock, in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.engine.now_ms()
    }

    /// Waits here if a test has asked the member to stop at `point`. In shipped programs, this function is empty.
    pub async fn reach(&self, point: PausePoint) {
        self.pause_points.reach(point).await;
    }

    /// Lets clients' reads rely for so long on a majority's confirmation of this leader.
    #[must_use]
    pub fn with_read_lease(self, read_lease: Duration) -> Self {
        Self { read_lease, ..self }
    }
}

/// What this member remembers of another one.
#[derive(Clone, Debug, PartialEq)]
pub enum PeerRecord {
    /// Nothing was ever heard of that member.
    NeverSeen {
        /// Whether this member belongs to an initialized replica set, which must not be initialized again.
        has_cluster: bool,
    },
    /// The highest that was heard.
    Remembered(pb::PeerStamp),
    /// The memory is in the log, which isn't open yet: the caller retries.
    NotOpen {
        /// Why it is not open, for a person.
        reason: String,
    },
}

impl From<PeerRecord> for pb::RecallResponse {
    fn from(record: PeerRecord) -> Self {
        use pb::recall_response::Answer;
        let answer = match record {
            PeerRecord::NeverSeen { has_cluster } => Answer::NeverSeen(pb::NeverSeen { has_cluster }),
            PeerRecord::Remembered(stamp) => Answer::Remembered(stamp),
            PeerRecord::NotOpen { reason } => Answer::StillSealed(pb::StillSealed { reason }),
        };
        Self { answer: Some(answer), feature: FEATURE }
    }
}

#[cfg(test)]
mod tests {
    use coffer_keyring::{ClusterId, MemberId};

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
        member.set_routes(BTreeMap::from([(2, "10.1.0.2:27101".to_owned())]));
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
