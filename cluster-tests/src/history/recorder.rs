//! Records the operations of clients.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::{Event, EventKind, History, Process, Value};

/// Most events per history: about 300 bytes each, so a run ends before it uses up the machine's memory.
pub const MAX_EVENTS: usize = 8_000_000;

/// Records the history of one workload. Cheap to clone; all clones write the same history.
#[derive(Clone, Debug)]
pub struct Recorder {
    shared: Arc<Mutex<Shared>>,
    start: Instant,
}

#[derive(Debug)]
struct Shared {
    history: History,
    next_process: u64,
}

impl Recorder {
    /// An empty history of `workload`, with times relative to `start`, that of the whole run.
    pub fn new(workload: &str, start: Instant) -> Self {
        let history = History { workload: workload.to_owned(), events: Vec::new() };
        Self { shared: Arc::new(Mutex::new(Shared { history, next_process: 0 })), start }
    }

    /// A new process.
    pub fn process(&self) -> Process {
        Process::new(self.clone(), self.next_process())
    }

    /// Whether the history is full.
    pub fn is_full(&self) -> bool {
        self.shared.lock().history.events.len() >= MAX_EVENTS
    }

    /// The events recorded so far.
    pub fn history(&self) -> History {
        self.shared.lock().history.clone()
    }

    /// Moves the recorded events out, without a copy.
    pub fn take(&self) -> History {
        let mut shared = self.shared.lock();
        let workload = shared.history.workload.clone();
        std::mem::replace(&mut shared.history, History { workload, events: Vec::new() })
    }

    pub(super) fn next_process(&self) -> u64 {
        let mut shared = self.shared.lock();
        shared.next_process += 1;
        shared.next_process - 1
    }

    pub(super) fn record(
        &self,
        process: u64,
        kind: EventKind,
        function: &str,
        value: Value,
        error: Option<String>,
    ) {
        let mut shared = self.shared.lock();
        // Under the lock, so that index and time have the same order.
        let time = u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let index = shared.history.events.len() as u64;
        let function = function.to_owned();
        shared.history.events.push(Event { index, time, process, kind, function, value, error });
    }
}
