//! Captures the log messages of a test.

use std::fmt::{Debug, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};

/// A subscriber that stores the messages of one target; clones share them.
#[derive(Clone, Debug)]
pub struct LogCapture {
    target: &'static str,
    heard: Arc<Mutex<Vec<(Level, String)>>>,
}

impl LogCapture {
    /// Captures the messages of `target`.
    #[must_use]
    pub fn new(target: &'static str) -> Self {
        Self { target, heard: Arc::default() }
    }

    /// All messages so far, each with its fields.
    #[must_use]
    pub fn heard(&self) -> Vec<(Level, String)> {
        self.heard.lock().clone()
    }
}

struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, _: &Field, value: &dyn Debug) {
        let _ = write!(self.0, "{value:?}");
    }
}

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == self.target
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut text = Text(String::new());
        event.record(&mut text);
        self.heard.lock().push((*event.metadata().level(), text.0));
    }

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
