//! The queue between the threads that log and the one thread that writes the log.
//!
//! Invariant: logging never waits for the log's destination. A line for which the queue has no room is dropped whole, and counted.

use std::io::{self, Write};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Lines of the log that wait to be written.
pub(super) struct LineQueue {
    /// The most bytes that may wait, besides those that are being written.
    capacity: usize,
    state: Mutex<State>,
    has_lines: Condvar,
    is_written: Condvar,
}

struct State {
    waiting: Vec<u8>,
    is_writing: bool,
    /// The number of lines that were dropped since the start.
    dropped: u64,
    /// The part of `dropped` that [`LineQueue::write_next`] has returned.
    reported: u64,
}

impl LineQueue {
    pub(super) const fn new(capacity: usize) -> Self {
        let state = State { waiting: Vec::new(), is_writing: false, dropped: 0, reported: 0 };
        Self { capacity, state: Mutex::new(state), has_lines: Condvar::new(), is_written: Condvar::new() }
    }

    /// Waits for lines, and writes them to `destination`, however long that takes. Returns how many lines were dropped since
    /// the last such report, once a line that says so would itself get through. Until then, returns 0.
    pub(super) fn write_next(&self, destination: &mut impl Write) -> u64 {
        let mut state = self.state.lock();
        self.has_lines.wait_while(&mut state, |state| state.waiting.is_empty());
        let lines = std::mem::take(&mut state.waiting);
        state.is_writing = true;
        drop(state);
        // One call for each line: a pipe that several processes share keeps only short writes in one piece.
        let lines = lines.split_inclusive(|byte| *byte == b'\n');
        let failed = lines.filter(|line| destination.write_all(line).is_err()).count() as u64;
        let state = &mut *self.state.lock();
        state.is_writing = false;
        state.dropped += failed;
        self.is_written.notify_all();
        if failed > 0 || state.waiting.len() > self.capacity / 2 {
            return 0;
        }
        state.dropped - std::mem::replace(&mut state.reported, state.dropped)
    }

    /// Waits until no line is left to write, for `limit` at most.
    pub(super) fn flush(&self, limit: Duration) {
        let is_pending = |state: &mut State| state.is_writing || !state.waiting.is_empty();
        self.is_written.wait_while_for(&mut self.state.lock(), is_pending, limit);
    }

    /// The number of lines that were dropped since the start.
    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }
}

impl Write for &LineQueue {
    /// Queues or drops one line. The formatter of `tracing-subscriber` passes each event in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        if state.waiting.len() + line.len() <= self.capacity {
            state.waiting.extend_from_slice(line);
            self.has_lines.notify_one();
        } else {
            state.dropped += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(mut queue: &LineQueue, line: &str) {
        queue.write_all(line.as_bytes()).unwrap();
    }

    #[test]
    fn lines_that_nobody_takes_are_dropped_whole_and_reported_once() {
        let queue = LineQueue::new(10);
        for line in ["one\n", "two\n", "three\n", "four\n"] {
            log(&queue, line);
        }
        queue.flush(Duration::from_millis(1));
        let mut written = Vec::new();
        assert_eq!(queue.write_next(&mut written), 2);
        log(&queue, "five\n");
        assert_eq!(queue.write_next(&mut written), 0);
        assert_eq!((&written[..], queue.dropped()), (&b"one\ntwo\nfive\n"[..], 2));
    }

    #[test]
    fn a_loss_is_reported_only_when_the_queue_has_room_for_the_report() {
        /// A destination during whose write the queue overflows.
        struct Stalled<'a>(&'a LineQueue);
        impl Write for Stalled<'_> {
            fn write(&mut self, line: &[u8]) -> io::Result<usize> {
                (0..5).for_each(|_| log(self.0, "line\n"));
                Ok(line.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let queue = LineQueue::new(10);
        log(&queue, "one\n");
        assert_eq!(queue.write_next(&mut Stalled(&queue)), 0);
        assert_eq!(queue.write_next(&mut Vec::new()), 3);
    }

    #[test]
    fn lines_that_the_destination_refuses_are_reported_when_it_works_again() {
        let queue = LineQueue::new(10);
        log(&queue, "one\n");
        let mut full: &mut [u8] = &mut [];
        assert_eq!(queue.write_next(&mut full), 0);
        log(&queue, "two\n");
        assert_eq!(queue.write_next(&mut Vec::new()), 1);
    }
}
