//! What all commands of a member share.

use std::sync::Arc;

use coffer_access::Access;
use coffer_replica::{Gate, Limits};
use coffer_storage::Observer;

use crate::activity::Activity;
use crate::cursors::{CursorLimits, Cursors};
use crate::index_builds::IndexBuilds;
use crate::monitor::{Monitor, MonitorOptions};
use crate::read::KeptSnapshots;
use crate::services::Services;
use crate::staged_users::StagedUsers;
use crate::topology::{SetNames, Topology};
use crate::transactions::Transactions;

/// Bytes that writes may have beyond the large messages, so that bulk loads wait for room instead of being refused.
const SMALL_WRITES_BYTES: usize = 64 << 20;

/// Forwarded commands at once. They share a connection with the calls about keys, which must find a free stream.
const MAX_FORWARDS: usize = 32;

/// What all commands of a member share.
#[derive(Clone)]
pub struct Context {
    services: Services,
    /// The way out for commands that the leader runs for this member.
    pub forwards: Gate,
    /// The cursors that wait for their clients.
    pub open_cursors: Arc<Cursors>,
    /// The transactions of sessions.
    pub transactions: Arc<Transactions>,
    /// The snapshots of snapshot sessions.
    pub snapshots: Arc<KeptSnapshots>,
    /// Index builds that clients wait for.
    pub index_builds: Arc<IndexBuilds>,
    /// The replica set as drivers see it.
    pub topology: Arc<Topology>,
    /// Running commands, and totals.
    pub activity: Arc<Activity>,
    /// What operations cost.
    pub monitor: Arc<Monitor>,
    pub(crate) staged_users: Arc<StagedUsers>,
    observer: Arc<MemberObserver>,
}

struct MemberObserver {
    host: String,
    activity: Arc<Activity>,
}

impl Observer for MemberObserver {
    fn host(&self) -> &str {
        &self.host
    }

    fn latencies(&self, namespace: &str, with_histograms: bool) -> bson::Document {
        self.activity.latencies(namespace).to_document(with_histograms)
    }
}

impl Context {
    /// The context for commands to the member of `access`. Idle cursors are closed until the member drains.
    pub fn new(access: Arc<Access>, names: SetNames) -> Self {
        let member = access.member.clone();
        let Limits {
            max_concurrent_writes, max_queued_writes, max_concurrent_reads, max_queued_reads, ..
        } = *member.limits();
        let write_bytes = member.limits().message_bytes() + SMALL_WRITES_BYTES;
        let open_cursors =
            Arc::new(Cursors::new(CursorLimits::from(member.limits()), member.requests().memory()));
        open_cursors.start_reaper(member.runner().process());
        let transactions = Arc::new(Transactions::new(member.limits(), member.requests().memory()));
        transactions.start_reaper(&member);
        let snapshots = Arc::<KeptSnapshots>::default();
        snapshots.start_reaper(member.runner().process());
        let activity = Arc::<Activity>::default();
        let host = member.identity().address.clone();
        Self {
            observer: Arc::new(MemberObserver { host, activity: activity.clone() }),
            topology: Topology::start(member.clone(), names),
            activity,
            monitor: Arc::new(Monitor::new(member.clone(), MonitorOptions::default())),
            services: Services {
                member,
                access,
                writes: Gate::new("writes", max_concurrent_writes, max_queued_writes).with_bytes(write_bytes),
                reads: Gate::new("reads", max_concurrent_reads, max_queued_reads),
                new_databases: Arc::default(),
                abandoned: Arc::default(),
                clock: Arc::default(),
            },
            forwards: Gate::new("forwarded_commands", MAX_FORWARDS, max_queued_writes),
            open_cursors,
            transactions,
            snapshots,
            index_builds: Arc::default(),
            staged_users: Arc::default(),
        }
    }

    /// With other options than the default ones; before it is cloned.
    #[must_use]
    pub fn monitored(self, options: MonitorOptions) -> Self {
        Self { monitor: Arc::new(Monitor::new(self.member.clone(), options)), ..self }
    }

    /// What pipelines need for statistics.
    pub fn observer(&self) -> Option<Arc<dyn Observer>> {
        Some(self.observer.clone())
    }
}

impl std::ops::Deref for Context {
    type Target = Services;

    fn deref(&self) -> &Services {
        &self.services
    }
}
