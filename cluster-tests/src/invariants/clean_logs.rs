//! No member panicked, logged an unexpected ERROR (which requires an operator's attention), or flooded its log, the
//! first sign of a busy loop.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context, bail};

/// Most bytes that a member may log per start in a test of some minutes, also at level debug.
const MAX_LOG_BYTES: u64 = 32 << 20;

/// ERROR lines that a fault explains, but only in the lines that one member has logged during that fault.
#[derive(Clone, Debug)]
pub(crate) struct ErrorWindow {
    /// The log of one start of the member.
    pub(crate) log: PathBuf,
    /// The lines that were logged during the fault, counted from 0.
    pub(crate) lines: Range<usize>,
    /// Parts of the expected ERROR lines.
    pub(crate) expected: &'static [&'static str],
}

/// Reads the logs.
///
/// # Errors
/// A log that is far too long; else the first line with a panic, or at level ERROR without any of `expected`.
pub fn clean_logs(logs: &[PathBuf], expected: &[&str]) -> anyhow::Result<()> {
    clean_logs_outside(logs, expected, &[])
}

/// Checks the logs as [`clean_logs`] does, and also accepts the ERROR lines that one of `windows` explains.
pub(crate) fn clean_logs_outside(
    logs: &[PathBuf],
    expected: &[&str],
    windows: &[ErrorWindow],
) -> anyhow::Result<()> {
    for log in logs {
        let bytes = fs::metadata(log).with_context(|| format!("reading {}", log.display()))?.len();
        if bytes > MAX_LOG_BYTES {
            bail!("{} has {} MiB: the member floods its log", log.display(), bytes >> 20);
        }
        let text = fs::read(log).with_context(|| format!("reading {}", log.display()))?;
        let text = String::from_utf8_lossy(&text);
        for (number, line) in text.lines().enumerate() {
            let place = || format!("{}:{}", log.display(), number + 1);
            if line.contains("panicked at") {
                bail!("a panic in {}: {line}", place());
            }
            let is_error = line.contains("\"level\":\"ERROR\"") || line.starts_with("ERROR");
            let has_one_of = |parts: &[&str]| parts.iter().any(|part| line.contains(part));
            let explains = |window: &ErrorWindow| {
                window.log == *log && window.lines.contains(&number) && has_one_of(window.expected)
            };
            if is_error && !has_one_of(expected) && !windows.iter().any(explains) {
                bail!("an unexpected ERROR in {}: {line}", place());
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_explains_only_its_own_errors_in_its_own_lines() {
        let dir = tempfile::tempdir().unwrap();
        let logs = [dir.path().join("log")];
        let check = |text: &str, log: &str| {
            fs::write(&logs[0], text).unwrap();
            let window = ErrorWindow { log: dir.path().join(log), lines: 1..2, expected: &["damaged"] };
            clean_logs_outside(&logs, &[], &[window]).is_ok()
        };
        assert!(check("INFO\nERROR damaged\nINFO\n", "log"));
        assert!(!check("INFO\nERROR damaged\nINFO\n", "another log"));
        assert!(!check("INFO\nERROR full\nINFO\n", "log"));
        assert!(!check("ERROR damaged\nINFO\nINFO\n", "log"));
        assert!(!check("INFO\nINFO\nERROR damaged\n", "log"));
    }

    #[test]
    fn panics_and_unexpected_errors_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let check = |text: &str, expected: &[&str]| {
            let log = dir.path().join("log");
            fs::write(&log, text).unwrap();
            clean_logs(&[log], expected)
        };
        let error =
            "{\"timestamp\":\"t\",\"level\":\"ERROR\",\"fields\":{\"message\":\"the disk is full\"}}\n";
        check("{\"level\":\"WARN\",\"message\":\"an ERROR of others\"}\n", &[]).unwrap();
        check(error, &["disk is full"]).unwrap();
        assert!(check(error, &[]).unwrap_err().to_string().contains("log:1"));
        assert!(check("thread 'main' panicked at src/x.rs:1:1:\n", &["panicked"]).is_err());

        let flood = dir.path().join("flood");
        fs::File::create(&flood).unwrap().set_len(MAX_LOG_BYTES + 1).unwrap();
        assert!(clean_logs(&[flood], &[]).unwrap_err().to_string().contains("floods its log"));
    }
}
