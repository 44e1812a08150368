//! Logs to standard error.
//!
//! Invariant: libraries stay at `warn`, whatever level is set, since lower levels print data: openraft's entries, h2's
//! frames, hyper's headers. openraft stays at `error`, because it warns about every attempt to reach an unreachable
//! peer, which the leader's status and metrics show. Its client API is silent: it reports calls that end with Raft,
//! whose callers get the error anyway, also in a clean shutdown. The same applies to its heartbeat senders, which
//! outlive it by a moment.

mod queue;

use std::io::IsTerminal;
use std::time::Duration;
use std::{io, thread};

use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, reload};

use self::queue::LineQueue;
use crate::config::{LogFormat, LogLevel, LogSection};

/// The lines that wait for standard error. A megabyte holds thousands of lines, so only a reader that has stalled loses any.
static QUEUE: LineQueue = LineQueue::new(1 << 20);

/// Targets are matched by prefix, so `coffer` covers all of our crates.
fn filter(level: &str) -> EnvFilter {
    // `error` must not be raised by the general rule.
    let others = if level == "error" { "error" } else { "warn" };
    EnvFilter::new(format!(
        "{others},openraft=error,openraft::raft::raft_inner=off,openraft::core::heartbeat=off,coffer={level}"
    ))
}

/// Starts the logs, once in a process; a second call changes nothing.
///
/// # Errors
/// The thread that writes the lines can't be started.
pub fn start(log: &LogSection) -> io::Result<()> {
    let (own, handle) = reload::Layer::new(filter(log.level.name()));
    let registry = tracing_subscriber::registry().with(own);
    let lines = tracing_subscriber::fmt::layer().with_writer(|| &QUEUE);
    let started = match log.format {
        LogFormat::Text => {
            registry.with(lines.with_ansi(io::stderr().is_terminal()).with_target(false)).try_init()
        }
        LogFormat::Json => {
            registry.with(lines.json().with_current_span(false).with_span_list(false)).try_init()
        }
    };
    if let Err(error) = started {
        tracing::debug!(%error, "logging is already initialized");
        return Ok(());
    }
    thread::Builder::new().name("log-writer".to_owned()).spawn(|| {
        loop {
            let dropped = QUEUE.write_next(&mut io::stderr());
            if dropped > 0 {
                tracing::warn!(
                    dropped,
                    "lines are missing from this log, because standard error did not take them"
                );
            }
        }
    })?;
    let (number, normal) = match log.level {
        LogLevel::Trace => (2, LogLevel::Info),
        LogLevel::Debug => (1, LogLevel::Info),
        level => (0, level),
    };
    coffer_commands::log_level::offer(number, move |number| {
        let level = [normal, LogLevel::Debug, LogLevel::Trace][number.clamp(0, 2) as usize].name();
        if handle.reload(filter(level)).is_ok() {
            tracing::info!(to = level, "the log level was changed");
        }
    });
    Ok(())
}

/// Waits until all lines so far are written, for `limit` at most. The process must call this before it ends.
pub(crate) fn flush(limit: Duration) {
    QUEUE.flush(limit);
}

/// How many lines this process has dropped.
pub(crate) fn dropped_lines() -> u64 {
    QUEUE.dropped()
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    #[test]
    fn the_level_applies_to_our_crates_and_not_to_libraries() {
        let subscriber = tracing_subscriber::fmt().with_env_filter(super::filter("info")).finish();
        tracing::subscriber::with_default(subscriber, || {
            assert!(enabled!(target: "coffer_replica::member", Level::INFO));
            assert!(enabled!(target: "coffer_keys::cmk", Level::INFO));
            assert!(!enabled!(target: "coffer_keys::cmk", Level::DEBUG));
            assert!(!enabled!(target: "h2::codec", Level::INFO));
        });
    }
}
