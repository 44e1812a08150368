//! The commands that run on this member, and totals since its start, for `currentOp`, `top` and `serverStatus`.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coffer_replica::Interruption;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::command::Caller;
use crate::cursors::Client;
use crate::latency::Latencies;
use crate::spec::Spec;

/// The most collections that `top` reports; its reply stays below 16 MiB.
const MAX_NAMESPACES: usize = 10_000;

/// What runs on this member.
#[derive(Default)]
pub struct Activity {
    ledger: Mutex<Ledger>,
    /// Counted by the listener.
    pub traffic: Traffic,
}

/// Connections and messages of MongoDB clients.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Open connections.
    pub open: AtomicUsize,
    /// The limit of open connections.
    pub limit: AtomicUsize,
    /// Connections since the start.
    pub created: AtomicU64,
    /// Messages received.
    pub requests: AtomicU64,
    /// Bytes received.
    pub bytes_in: AtomicU64,
    /// Bytes sent.
    pub bytes_out: AtomicU64,
}

/// The number and duration of operations, indexed by [`OpClass`].
pub(crate) type Usage = [(u64, Duration); 6];

/// How often a command has ended.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outcomes {
    pub total: u64,
    pub failed: u64,
}

/// A running command.
pub(crate) struct RunningCommand {
    pub spec: &'static Spec,
    /// `database.collection`, or `database.$cmd`.
    pub namespace: String,
    pub body: Bytes,
    pub caller: Caller,
    pub client: Client,
    pub started: Instant,
    /// Notified by `killOp` and `killSessions`.
    pub killed: Notify,
    pub interruption: Interruption,
}

impl RunningCommand {
    /// Ends a read at once, and a write of documents after its present part.
    pub fn kill(&self) {
        self.interruption.set();
        self.killed.notify_one();
    }
}

#[derive(Default)]
struct Ledger {
    last_id: i32,
    running: BTreeMap<i32, Arc<RunningCommand>>,
    total: Usage,
    latencies: Latencies,
    by_command: BTreeMap<&'static str, Outcomes>,
    by_namespace: HashMap<String, (Usage, Box<Latencies>)>,
}

/// Lists a command until it is dropped.
pub(crate) struct Registration<'a> {
    activity: &'a Activity,
    id: i32,
    pub command: Arc<RunningCommand>,
    pub succeeded: bool,
}

impl Activity {
    pub(crate) fn register(&self, command: RunningCommand) -> Registration<'_> {
        let command = Arc::new(command);
        let mut ledger = self.ledger();
        let id = ledger.last_id.checked_add(1).unwrap_or(1);
        ledger.last_id = id;
        ledger.running.insert(id, command.clone());
        Registration { activity: self, id, command, succeeded: false }
    }

    /// The running commands by their ids.
    pub(crate) fn running(&self) -> BTreeMap<i32, Arc<RunningCommand>> {
        self.ledger().running.clone()
    }

    pub(crate) fn total(&self) -> Usage {
        self.ledger().total
    }

    pub(crate) fn total_latencies(&self) -> Latencies {
        self.ledger().latencies.clone()
    }

    pub(crate) fn by_command(&self) -> BTreeMap<&'static str, Outcomes> {
        self.ledger().by_command.clone()
    }

    pub(crate) fn by_namespace(&self) -> HashMap<String, Usage> {
        self.ledger().by_namespace.iter().map(|(namespace, (usage, _))| (namespace.clone(), *usage)).collect()
    }

    pub(crate) fn latencies(&self, namespace: &str) -> Box<Latencies> {
        self.ledger().by_namespace.get(namespace).map(|(_, latencies)| latencies.clone()).unwrap_or_default()
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let RunningCommand { spec, namespace, started, .. } = &*self.command;
        let elapsed = started.elapsed();
        let add = |usage: &mut Usage| {
            let (count, time) = &mut usage[spec.class as usize];
            *count += 1;
            *time += elapsed;
        };
        let mut ledger = self.activity.ledger();
        ledger.running.remove(&self.id);
        add(&mut ledger.total);
        ledger.latencies.add(spec, elapsed);
        let outcomes = ledger.by_command.entry(spec.name).or_default();
        outcomes.total += 1;
        outcomes.failed += u64::from(!self.succeeded);
        let usage = &mut ledger.by_namespace;
        match (spec.name, namespace.strip_suffix("$cmd")) {
            _ if !self.succeeded => {}
            ("dropDatabase", Some(database)) => usage.retain(|known, _| !known.starts_with(database)),
            (_, Some(_)) => {}
            ("drop", None) => _ = usage.remove(namespace),
            (_, None) => {
                if usage.len() < MAX_NAMESPACES && !usage.contains_key(namespace) {
                    usage.insert(namespace.clone(), Default::default());
                }
                if let Some((usage, latencies)) = usage.get_mut(namespace) {
                    add(usage);
                    latencies.add(spec, elapsed);
                }
            }
        }
    }
}
