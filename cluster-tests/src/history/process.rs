//! One client in a history.

use super::{EventKind, Recorder, Value};

/// `TenantKeyRevoked` and `TenantKeyUnavailable` as reasons.
const KEY_ERRORS: [&str; 2] = ["code-770000001", "code-770000002"];

/// What a history keeps of an error: its kind, or the code of a tenant's key. A message may contain too much.
pub fn reason_of(error: &coffer_client::Error) -> String {
    let of_key = error.code().map(|code| format!("code-{code}")).filter(|reason| is_key_error(reason));
    of_key.unwrap_or_else(|| format!("{:?}", error.kind()))
}

/// Whether the reason of a failed operation is a tenant's key.
pub fn is_key_error(reason: &str) -> bool {
    KEY_ERRORS.contains(&reason)
}

/// Records the operations of one client, one at a time. After an operation of unknown outcome it continues under a new
/// number.
#[derive(Debug)]
pub struct Process {
    recorder: Recorder,
    id: u64,
    open: Option<(String, Value)>,
}

impl Process {
    pub(super) fn new(recorder: Recorder, id: u64) -> Self {
        Self { recorder, id, open: None }
    }

    /// Its number now.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Another process of the same history, for an operation that overlaps one of this.
    pub fn sibling(&self) -> Self {
        self.recorder.process()
    }

    /// Records the invocation of `function` with `value`. Call it directly before the call is sent.
    pub fn invoke(&mut self, function: &str, value: Value) {
        assert!(self.open.is_none(), "a process has one operation at a time");
        self.recorder.record(self.id, EventKind::Invoke, function, value.clone(), None);
        self.open = Some((function.to_owned(), value));
    }

    /// Records the acknowledgement, with `value` in Jepsen's format: the arguments, or the result of a read.
    pub fn ok(&mut self, value: Value) {
        let (function, _) = self.take();
        self.recorder.record(self.id, EventKind::Ok, &function, value, None);
    }

    /// Records that it ended with a driver error. `writes` says whether it could have changed anything.
    pub fn failed(&mut self, error: &coffer_client::Error, writes: bool) -> EventKind {
        let kind = EventKind::of_error(error, writes);
        self.end(kind, &reason_of(error));
        kind
    }

    /// Records that it ended as `kind`, which is not [`EventKind::Ok`], with a reason.
    pub fn end(&mut self, kind: EventKind, why: &str) {
        let (function, value) = self.take();
        self.recorder.record(self.id, kind, &function, value, Some(why.to_owned()));
        if kind == EventKind::Info {
            self.id = self.recorder.next_process();
        }
    }

    fn take(&mut self) -> (String, Value) {
        self.open.take().expect("a completion follows an invocation")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // A client that is cancelled during a call leaves the operation open: its outcome is unknown.
        if self.open.is_some() {
            self.end(EventKind::Info, "Cancelled");
        }
    }
}
