//! Delivers key events to a listener.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::audit::{AuditAction, AuditEvent, AuditSink};

/// Most events buffered for a listener: unsealing and the start cause a few.
const MAX_WAITING: usize = 1024;

/// Forwards events, and buffers those before there is a listener.
#[derive(Default)]
pub(super) struct Audience {
    state: Mutex<PendingEvents>,
}

#[derive(Default)]
struct PendingEvents {
    sink: Option<Arc<dyn AuditSink>>,
    waiting: Vec<AuditEvent>,
    lost: u64,
}

impl Audience {
    pub(super) fn notify(&self, events: Vec<AuditEvent>) {
        if events.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        match &state.sink {
            Some(sink) => sink.record(events),
            None => {
                let room = MAX_WAITING.saturating_sub(state.waiting.len());
                state.lost += events.len().saturating_sub(room) as u64;
                state.waiting.extend(events.into_iter().take(room));
            }
        }
    }

    /// Sends `sink` all buffered and future events.
    pub(super) fn listen(&self, sink: Arc<dyn AuditSink>) {
        let mut state = self.state.lock();
        let mut events = std::mem::take(&mut state.waiting);
        let lost = std::mem::take(&mut state.lost);
        if lost > 0 {
            events.push(AuditEvent::new(AuditAction::EventsLost { count: lost }));
        }
        if !events.is_empty() {
            sink.record(events);
        }
        state.sink = Some(sink);
    }
}
