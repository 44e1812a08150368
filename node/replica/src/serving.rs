//! What a member has only while its Raft runs. Other modules of this crate add their own methods to [`Serving`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keyring::Keyring;
use coffer_storage::raft::Raft;
use coffer_storage::{Engine, LogStore};
use parking_lot::Mutex;

use crate::log_clock::LogClock;
use crate::member::Member;
use crate::pause_points::{MemberPausePoints, PausePoint};
use crate::proposal_queue::ProposalQueue;
use crate::quiet_periods::QuietPeriods;
use crate::read_index::ReadIndex;
use crate::scheduler::Scheduler;
use crate::sequencers::Sequencers;
use crate::set_time::SetTime;
use crate::tags::MemberTags;

/// The `raft.priority` of a member whose configuration names none.
pub const DEFAULT_PRIORITY: u32 = 1;

/// The services of a running member: available from the start of Raft until the member stops. A reference keeps the
/// databases open, so hold it only during one call.
pub struct Serving {
    /// The running Raft.
    pub raft: Raft,
    /// The storage engine, which holds the databases.
    pub engine: Arc<Engine>,
    /// The Raft log.
    pub log: LogStore,
    /// The member's encryption keys. The keyring is empty if encryption is off.
    pub keyring: Keyring,
    /// The source of log time, by which the retry records of idle sessions expire.
    pub log_clock: LogClock,
    /// When Raft was started.
    pub since: Instant,
    /// Runs the background work for databases and tenants.
    pub scheduler: Scheduler,
    /// How long a majority's confirmation of this leader stays valid for client reads. Zero disables the lease.
    pub(crate) read_lease: Duration,
    pub(crate) read_index: ReadIndex,
    pub(crate) proposals: ProposalQueue,
    pub(crate) sequencers: Arc<Sequencers>,
    /// This member's `raft.priority`.
    pub priority: u32,
    /// When a majority last confirmed a leader, as far as this member knows. Until the member has heard of any, the start of Raft.
    pub(crate) leader_confirmed_at: Mutex<tokio::time::Instant>,
    pub(crate) quiet_periods: QuietPeriods,
    /// The term whose leader an operator has chosen, and when the operator did so.
    pub(crate) operators_choice: Mutex<Option<(u64, Instant)>>,
    pub(crate) tags: Mutex<Arc<MemberTags>>,
    pub(crate) refreshing_tags: Mutex<()>,
    time: SetTime,
    pause_points: MemberPausePoints,
}

impl Serving {
    /// Bundles the services for a Raft that has just been started, and spawns the tasks that queue proposals and
    /// confirm reads. The read lease is off until [`Serving::with_read_lease`] sets it.
    pub fn new(
        member: Arc<Member>,
        raft: Raft,
        engine: Arc<Engine>,
        log: LogStore,
        keyring: Keyring,
    ) -> Self {
        let clock = member.clock();
        let time = member.time().clone();
        let log_clock = LogClock::with_wall(move || clock.now_ms());
        let pause_points = member.pause_points();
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
            priority: DEFAULT_PRIORITY,
            leader_confirmed_at: Mutex::new(tokio::time::Instant::now()),
            quiet_periods: QuietPeriods::default(),
            operators_choice: Mutex::default(),
            tags: Mutex::default(),
            refreshing_tags: Mutex::default(),
            time,
            pause_points,
        }
    }

    /// The replica set's time, in milliseconds since 1970, for dates and schedules.
    pub fn now_ms(&self) -> i64 {
        self.time.now_ms()
    }

    /// The replica set's time for work that deletes or erases because time has passed. `None` while the time is in doubt, and such work
    /// must wait.
    pub fn trusted_now_ms(&self) -> Option<i64> {
        self.time.trusted_now_ms()
    }

    /// openraft's *leader lease*, which is about half of the election timeout. For this long after a leader's message, a follower grants no
    /// vote. For this long after a majority's answer, a leader accepts writes.
    pub(crate) fn leader_lease(&self) -> Duration {
        Duration::from_millis(self.raft.config().election_timeout_max)
    }

    /// Sets this member's `raft.priority`.
    #[must_use]
    pub fn with_priority(self, priority: u32) -> Self {
        Self { priority, ..self }
    }

    /// Waits here if a test has asked the member to stop at `point`. In shipped programs, this function is empty.
    pub async fn reach(&self, point: PausePoint) {
        self.pause_points.reach(point).await;
    }

    /// Sets the read lease: for this long after a majority has confirmed this leader, the linearizable reads of clients
    /// need no new confirmation.
    #[must_use]
    pub fn with_read_lease(self, read_lease: Duration) -> Self {
        Self { read_lease, ..self }
    }
}
