//! The replica set as this member describes it to MongoDB's drivers.
//!
//! Invariants:
//! - Every change increases the counter of `topologyVersion`, which never decreases within a process. Drivers ignore a
//!   "not primary" error whose version is no newer than the `hello` they know, so errors take theirs from
//!   [`Topology::current`] ("Server Discovery And Monitoring" in the drivers' specifications).
//! - A member calls itself primary only while it can take writes, because drivers retry only once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bson::oid::ObjectId;
use bson::{Document, doc};
use coffer_replica::RaftView;
use coffer_replica::jobs::{Job, Next};
use coffer_replica::membership::members;
use coffer_replica::tags::Tags;
use coffer_replica::{Member, Serving};
use tokio::sync::watch;

/// The interval of checks for changes without an event, such as a majority that became silent.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The same between an election and the start of its term, while clients wait.
const ELECTED_INTERVAL: Duration = Duration::from_millis(2);

/// The names that clients know the replica set and its members by.
#[derive(Clone, Debug, Default)]
pub struct SetNames {
    /// The name of the replica set; empty for the cluster id.
    pub set: String,
    /// For each horizon, the addresses of the members by their ids.
    pub horizons: Vec<BTreeMap<u64, String>>,
}

/// What a member offers to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// Nothing: it is starting, sealed, stopping, or not in the replica set.
    #[default]
    Unavailable,
    /// Local reads: it follows, or has lost contact with its majority.
    Secondary,
    /// It has won an election, but its term has not begun yet.
    Elected,
    /// Everything.
    Primary,
}

impl Standing {
    /// Whether no other member is expected to take writes.
    pub fn leads(self) -> bool {
        matches!(self, Self::Elected | Self::Primary)
    }
}

/// One version of the topology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetView {
    /// The number of changes since the process started.
    pub counter: i64,
    /// That of this member.
    pub standing: Standing,
    /// The current term.
    pub term: u64,
    /// The id of the primary, if known.
    pub primary: Option<u64>,
    /// All members, by their ids.
    pub hosts: BTreeMap<u64, SetHost>,
}

/// A member in the topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetHost {
    /// Its address in the membership.
    pub address: String,
    /// False for a learner.
    pub votes: bool,
    /// The tags by which drivers select the member.
    pub tags: Tags,
}

impl SetHost {
    /// Whether drivers don't learn of this member. A learner has no tags while it is being added.
    pub fn is_hidden(&self) -> bool {
        !self.votes && self.tags.is_empty()
    }

    /// The tags in the form of MongoDB's replies.
    pub fn tags_document(&self) -> Document {
        self.tags.iter().map(|(name, value)| (name.clone(), value.into())).collect()
    }
}

/// The topology and its changes.
pub struct Topology {
    member: Arc<Member>,
    names: SetNames,
    process_id: ObjectId,
    view: watch::Sender<SetView>,
}

impl Topology {
    /// Follows `member` until it drains.
    pub(crate) fn start(member: Arc<Member>, names: SetNames) -> Arc<Self> {
        let view = watch::Sender::new(SetView::default());
        let topology = Arc::new(Self { member, names, process_id: ObjectId::new(), view });
        let member = &topology.member;
        let job = Job::new("topology").wake_on(member.watch()).wake_on_roles(member);
        member
            .runner()
            .process()
            .start(job, Follower(topology.clone()), |follower| Box::pin(async { Ok(follower.step()) }));
        topology
    }

    /// The topology at this moment.
    pub fn current(&self) -> SetView {
        // Observed under the lock, so that an older observation can't replace a newer one.
        self.view.send_if_modified(|view| {
            let observed = self
                .member
                .serving()
                .map(|serving| serving.with_view(|raft| observe(&serving, raft)))
                .unwrap_or_default();
            let observed = SetView { counter: view.counter, ..observed };
            let changed = observed != *view;
            if changed {
                *view = SetView { counter: view.counter + 1, ..observed };
            }
            changed
        });
        self.view.borrow().clone()
    }

    /// Reads the last observed topology, which can be a moment older than [`Topology::current`]. This is cheap enough for
    /// every call.
    pub fn peek<T>(&self, read: impl FnOnce(&SetView) -> T) -> T {
        read(&self.view.borrow())
    }

    /// Subscribes to the changes of the topology.
    pub fn changes(&self) -> watch::Receiver<SetView> {
        self.view.subscribe()
    }

    /// Waits until the topology meets a condition.
    pub async fn until(&self, condition: impl FnMut(&SetView) -> bool) {
        // The sender lives as long as `self`.
        drop(self.view.subscribe().wait_for(condition).await);
    }

    /// `topologyVersion` of a view.
    pub fn version(&self, view: &SetView) -> Document {
        doc! { "processId": self.process_id, "counter": view.counter }
    }

    /// The name of the replica set.
    pub fn set_name(&self) -> &str {
        if self.names.set.is_empty() { self.member.identity().cluster_id.as_str() } else { &self.names.set }
    }

    /// The address of member `id` for clients of a horizon; `None` if they can't reach it.
    pub fn address<'a>(&'a self, view: &'a SetView, horizon: Option<usize>, id: u64) -> Option<&'a str> {
        match horizon {
            Some(horizon) => self.names.horizons.get(horizon)?.get(&id).map(String::as_str),
            None => view.hosts.get(&id).map(|host| host.address.as_str()),
        }
    }
}

/// The state of the job that keeps the topology up to date.
struct Follower(Arc<Topology>);

impl Follower {
    fn step(&self) -> Next {
        let member = &self.0.member;
        if let Ok(serving) = member.serving() {
            member.freshness().current_at_ms(serving.engine.databases().published_index());
        }
        let standing = self.0.current().standing;
        if standing == Standing::Primary {
            // So that it is not considered stale when it becomes a follower.
            member.freshness().committed(0, member.now_ms());
        }
        Next::After(if standing == Standing::Elected { ELECTED_INTERVAL } else { CHECK_INTERVAL })
    }
}

/// Publishes the last topology, in which the member is unavailable.
impl Drop for Follower {
    fn drop(&mut self) {
        self.0.current();
    }
}

/// The standing of a member that serves.
pub(crate) fn standing(serving: &Serving) -> Standing {
    serving.with_view(|raft| standing_in(serving, raft))
}

fn standing_in(serving: &Serving, raft: &RaftView<'_>) -> Standing {
    match raft.majority_silence() {
        _ if raft.membership().get_node(&raft.id()).is_none() => Standing::Unavailable,
        _ if !raft.is_leader() => Standing::Secondary,
        Some(elapsed) if elapsed > serving.election_silence() => Standing::Secondary,
        Some(_) if raft.has_term_begun() => Standing::Primary,
        Some(_) | None => Standing::Elected,
    }
}

fn observe(serving: &Serving, raft: &RaftView<'_>) -> SetView {
    let standing = standing_in(serving, raft);
    let hosts = members(raft.membership()).into_iter();
    let tags = serving.tags();
    SetView {
        counter: 0,
        standing,
        term: raft.term(),
        primary: raft.leader().id.filter(|id| *id != raft.id() || standing == Standing::Primary),
        hosts: hosts
            .map(|host| {
                (host.id, SetHost { address: host.address, votes: host.voter, tags: tags.of(host.id) })
            })
            .collect(),
    }
}
