//! Adjustable wall clocks for running members.
//!
//! A small preloaded library (`clock.c`) adds an offset, read from a file, to a member's wall clock. Monotonic clocks,
//! with which members measure intervals, and file times don't change, as on a machine whose clock is set. libfaketime
//! does the same, but allocates memory to tell the time, and jemalloc reads the time before it can allocate: a member
//! deadlocks.

mod epoch;

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;

pub use epoch::ClockEpoch;

/// The library, compiled by `build.rs`. Empty on unsupported systems.
const LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/clock.so"));

/// The library that adjusts clocks.
#[derive(Clone, Debug)]
pub struct Clocks {
    library: PathBuf,
}

impl Clocks {
    /// Writes the library into `folder`. `None` on other systems than Linux with the GNU C library.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn create(folder: &Path) -> anyhow::Result<Option<Self>> {
        if LIBRARY.is_empty() {
            return Ok(None);
        }
        let library = folder.join("clock.so");
        fs::write(&library, LIBRARY).with_context(|| format!("writing {}", library.display()))?;
        Ok(Some(Self { library }))
    }

    /// The environment variables of a process whose clock [`set_clock`] adjusts through `file`. Creates the file.
    ///
    /// # Errors
    /// If it can't be written.
    pub fn environment(&self, file: &Path) -> anyhow::Result<Vec<(String, String)>> {
        set_clock(file, 0)?;
        let variables = [("LD_PRELOAD", &*self.library), ("COFFER_CLOCK", file)];
        Ok(variables.map(|(name, path)| (name.to_owned(), path.display().to_string())).into())
    }
}

/// Sets the offset of the wall clock to `seconds` for the processes that use `file`, immediately.
///
/// # Errors
/// If the file can't be written.
pub fn set_clock(file: &Path, seconds: i64) -> anyhow::Result<()> {
    // Processes have mapped it: it must never be truncated or replaced.
    let opened = OpenOptions::new().create(true).write(true).truncate(false).open(file);
    opened
        .and_then(|opened| opened.write_all_at(&seconds.to_ne_bytes(), 0))
        .with_context(|| format!("writing {}", file.display()))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime, UNIX_EPOCH};

    use super::*;
    use crate::process::ChildProcess;
    use crate::wait::wait_for;

    #[tokio::test]
    async fn the_clock_of_a_process_that_runs_is_set() {
        let dir = tempfile::tempdir().unwrap();
        let Some(clocks) = Clocks::create(dir.path()).unwrap() else {
            eprintln!("skipped: there is no library for this system");
            return;
        };
        let file = dir.path().join("clock");
        let environment = clocks.environment(&file).unwrap();
        // One process, which reads the clock for each line.
        let script = "$| = 1; while (1) { print time, \"\\n\"; select undef, undef, undef, 0.1 }";
        let env = Path::new("/usr/bin/env");
        let process =
            ChildProcess::start_with(env, &["perl", "-e", script], &environment, dir.path().join("log"))
                .unwrap();
        for offset in [0, 86_400, -3_600, 20 * 365 * 86_400] {
            set_clock(&file, offset).unwrap();
            wait_for(&format!("a clock that differs by {offset} s"), Duration::from_secs(10), async || {
                let output = process.output();
                let last: i64 = output.lines().last().and_then(|line| line.parse().ok()).unwrap_or_default();
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
                let differs = last - i64::try_from(now).unwrap();
                if (differs - offset).abs() <= 3 {
                    Ok(())
                } else {
                    Err(format!("it differs by {differs} s: {output}"))
                }
            })
            .await
            .unwrap();
        }
    }
}
