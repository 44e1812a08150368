//! The handle through which all parts of a member write to the audit log.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use coffer_keyring::audit::{AuditAction, AuditEvent, AuditHead, AuditKey, AuditLog, AuditSink};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::alerts::{AlertKind, Alerts};

/// The capacity of the writer's queue. Further events are lost, which raises an alert. A quiet member has a few events
/// a day.
const MAX_WAITING: usize = 1_024;

/// The directory of the access log, next to the directory of the key log.
pub(super) const ACCESS_DIR: &str = "audit-access";

/// The audit log of this member. Cheap to clone: clones share the log.
#[derive(Clone)]
pub struct Audit {
    inner: Arc<Inner>,
    /// The access log. Logins and refusals are logged separately, so that a flood of them can't push out key events.
    access: Arc<Inner>,
}

struct Inner {
    alerts: Arc<Alerts>,
    /// The subject of the alert that is raised if this log can't be written.
    subject: &'static str,
    log: OnceLock<AuditLog>,
    queue: Mutex<Option<SyncSender<Vec<AuditEvent>>>>,
    writer: Mutex<Option<JoinHandle<()>>>,
    /// The number of events that were lost to a full queue, and that the log doesn't mention yet.
    lost: AtomicU64,
}

impl Audit {
    /// A log that is not open yet.
    pub fn new(alerts: Arc<Alerts>) -> Self {
        let log = |subject| {
            Arc::new(Inner {
                alerts: alerts.clone(),
                subject,
                log: OnceLock::new(),
                queue: Mutex::default(),
                writer: Mutex::default(),
                lost: AtomicU64::new(0),
            })
        };
        Self { inner: log("write"), access: log("write access") }
    }

    /// Opens the key log in `dir`, and the access log next to `dir`. Lines are hash-chained, and also authenticated
    /// after [`Audit::set_key`]. If a log can't be opened, an alert is raised and that log's events are lost.
    pub fn open(&self, dir: &Path) {
        self.inner.open(dir);
        self.access.open(&dir.with_file_name(ACCESS_DIR));
    }

    /// Authenticates lines under this key from now on. Waits for a running write.
    pub fn set_key(&self, key: Option<AuditKey>) {
        for log in self.log().into_iter().chain(self.access_log()) {
            log.set_key(key.clone());
        }
    }

    /// Queues an event, which a separate thread writes in order.
    pub fn record(&self, event: AuditEvent) {
        self.inner.enqueue(vec![event]);
    }

    /// Queues an event for the access log.
    pub fn record_access(&self, event: AuditEvent) {
        self.access.enqueue(vec![event]);
    }

    pub(super) fn access_log(&self) -> Option<&AuditLog> {
        self.access.log.get()
    }

    /// Returns the head of the key log; the empty head if the log is not open. Never waits.
    pub fn head(&self) -> AuditHead {
        self.inner.log.get().map(AuditLog::head).unwrap_or_default()
    }

    /// The numbers of the last lines of the key log and of the access log. Never waits.
    pub fn lines(&self) -> [u64; 2] {
        [&self.inner, &self.access].map(|log| log.log.get().map_or(0, |log| log.head().lines))
    }

    /// Returns the sink for the keyring's events. The sink bypasses the queue, and writes events before returning.
    pub fn sink(&self) -> Arc<dyn AuditSink> {
        self.inner.clone()
    }

    /// Returns the key log, if open.
    pub(super) fn log(&self) -> Option<&AuditLog> {
        self.inner.log.get()
    }

    pub(super) fn alerts(&self) -> &Alerts {
        &self.inner.alerts
    }

    /// Waits up to `limit` for the queued events to be written, and then removes the audit key from both logs. Events
    /// that are queued later are lost.
    pub async fn close(&self, limit: Duration) {
        let writers = [&self.inner, &self.access].map(|log| {
            drop(lock(&log.queue).take());
            lock(&log.writer).take()
        });
        let written = tokio::task::spawn_blocking(move || writers.map(|writer| writer.map(JoinHandle::join)));
        if timeout(limit, written).await.is_err() {
            tracing::warn!("writing the audit log timed out");
        }
        self.set_key(None);
    }
}

impl Inner {
    fn open(self: &Arc<Self>, dir: &Path) {
        let log = match AuditLog::open(dir, None) {
            Ok(log) => log,
            Err(error) => return self.alerts.raise(AlertKind::Audit, self.subject, error.to_string()),
        };
        if self.log.set(log).is_err() {
            unreachable!("the boot opens the audit log once");
        }
        let (queue, events) = sync_channel(MAX_WAITING);
        let inner = self.clone();
        match std::thread::Builder::new().name("audit".to_owned()).spawn(move || inner.write_all(&events)) {
            Ok(writer) => {
                *lock(&self.writer) = Some(writer);
                *lock(&self.queue) = Some(queue);
            }
            Err(error) => self.alerts.raise(AlertKind::Audit, self.subject, error.to_string()),
        }
    }

    fn enqueue(&self, events: Vec<AuditEvent>) {
        let queue = lock(&self.queue);
        let sent = match queue.as_ref() {
            Some(queue) => queue.try_send(events),
            None => Err(TrySendError::Disconnected(events)),
        };
        let lost = match sent {
            Ok(()) => return,
            Err(TrySendError::Full(lost)) => {
                self.lost.fetch_add(lost.len() as u64, Ordering::Relaxed);
                let text = "the audit log can't keep up with events: its disk is not responding";
                self.alerts.raise(AlertKind::Audit, self.subject, text);
                lost
            }
            Err(TrySendError::Disconnected(lost)) => lost,
        };
        for event in lost {
            tracing::error!(action = ?event.action, "an event is missing in the audit log, which can't be written");
        }
    }

    fn write_all(&self, events: &Receiver<Vec<AuditEvent>>) {
        while let Ok(events) = events.recv() {
            self.record(events);
        }
    }
}

impl AuditSink for Inner {
    fn record(&self, events: Vec<AuditEvent>) {
        let Some(log) = self.log.get() else { return };
        let lost = match self.lost.swap(0, Ordering::Relaxed) {
            0 => None,
            count => Some(AuditEvent::new(AuditAction::EventsLost { count })),
        };
        for event in lost.into_iter().chain(events) {
            let action = format!("{:?}", event.action);
            match log.append(event) {
                Ok(_) => self.alerts.resolve(AlertKind::Audit, self.subject),
                Err(error) => {
                    tracing::error!(action, %error, "an event is missing in the audit log");
                    self.alerts.raise(AlertKind::Audit, self.subject, error.to_string());
                }
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> parking_lot::MutexGuard<'_, T> {
    mutex.lock()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn started() -> AuditEvent {
        AuditEvent::new(AuditAction::Started { version: "1".to_owned() })
    }

    #[tokio::test]
    async fn events_are_written_in_order_and_all_of_them_before_it_closes() {
        let dir = tempfile::tempdir().unwrap();
        let alerts = Arc::new(Alerts::new(1, coffer_storage::Clock::system()));
        let audit = Audit::new(alerts.clone());
        assert_eq!(audit.head(), AuditHead::default());
        audit.open(&dir.path().join("audit"));
        for _ in 0..10 {
            audit.record(started());
        }
        audit.sink().record(vec![AuditEvent::new(AuditAction::Unsealed { region: "r".to_owned() })]);
        audit.close(Duration::from_secs(30)).await;
        assert_eq!(audit.head().lines, 11);
        assert!(audit.log().unwrap().verify(&[]).unwrap().is_valid());
        audit.record(started());
        assert_eq!(audit.head().lines, 11, "closed");
        assert!(alerts.open().is_empty());
    }

    #[tokio::test]
    async fn events_for_which_there_is_no_room_are_counted_in_the_log() {
        let dir = tempfile::tempdir().unwrap();
        let alerts = Arc::new(Alerts::new(1, coffer_storage::Clock::system()));
        let audit = Audit::new(alerts.clone());
        audit.open(&dir.path().join("audit"));
        audit.close(Duration::from_secs(30)).await;
        // Simulate a writer that hangs.
        let (queue, waiting) = sync_channel(1);
        *lock(&audit.inner.queue) = Some(queue);
        for _ in 0..3 {
            audit.record(started());
        }
        assert_eq!(alerts.open()[0].kind, "audit");
        audit.sink().record(waiting.recv().unwrap());
        assert_eq!(audit.head().lines, 2);
        let written = fs::read_to_string(dir.path().join("audit/audit-00000001.jsonl")).unwrap();
        assert!(written.contains(r#""what":"events_lost","count":2"#), "{written}");
        assert!(alerts.open().is_empty());
    }

    #[tokio::test]
    async fn a_log_that_cannot_be_written_is_an_alert_and_stops_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let alerts = Arc::new(Alerts::new(1, coffer_storage::Clock::system()));
        let audit = Audit::new(alerts.clone());
        fs::write(dir.path().join("audit"), "in its way").unwrap();
        audit.open(&dir.path().join("audit"));
        audit.record(started());
        audit.close(Duration::from_secs(30)).await;
        assert_eq!(alerts.open()[0].kind, "audit");
        assert_eq!(alerts.open()[0].help_code, "CK0053");
    }
}
