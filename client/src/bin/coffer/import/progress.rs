//! Progress of a long command on standard error, if that is a terminal.

use std::time::Instant;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::table::grouped;

/// A progress bar, or a spinner if the size is unknown.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    started: Instant,
}

impl Progress {
    /// `total`: size of the file in bytes, if known.
    pub fn new(total: Option<u64>) -> Self {
        let (bar, template) = match total {
            Some(total) => (ProgressBar::new(total), "{bar:30} {percent:>3}%  {msg}  {elapsed}, {eta} left"),
            None => (ProgressBar::new_spinner(), "{spinner} {msg}  {elapsed}"),
        };
        // Drawn ten times a second, and hidden without a terminal.
        bar.set_draw_target(ProgressDrawTarget::stderr_with_hz(10));
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        Self { bar, started: Instant::now() }
    }

    /// Sets the number of bytes read.
    pub fn read(&self, bytes: u64) {
        self.bar.set_position(bytes);
    }

    /// Sets the number of documents processed.
    pub fn documents(&self, documents: u64) {
        // Formats only what is drawn.
        if !self.bar.is_hidden() && (documents.is_multiple_of(100) || documents < 100) {
            self.bar.set_message(format!(
                "{} documents, {}/s",
                grouped(documents),
                grouped(self.rate(documents))
            ));
        }
    }

    /// Sets the number of documents processed, and their total.
    pub fn documents_of(&self, documents: u64, total: u64) {
        let total = total.max(documents);
        self.bar.set_length(total);
        self.bar.set_position(documents);
        self.bar.set_message(format!("{} of {} documents", grouped(documents), grouped(total)));
    }

    /// Documents per second since the start.
    pub fn rate(&self, documents: u64) -> u64 {
        (documents as f64 / self.started.elapsed().as_secs_f64().max(0.001)) as u64
    }

    /// Clears the progress bar.
    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
