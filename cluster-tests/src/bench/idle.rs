//! Waits for the background work of all systems, which would otherwise count against whichever is measured next.

use std::time::{Duration, Instant};

use anyhow::Context as _;

/// The time over which the load is taken.
const WINDOW: Duration = Duration::from_millis(500);

/// A fifth of one CPU in that time, in hundredths of a second.
const IDLE_TICKS: u64 = 10;

/// Compactions and checkpoints end sooner; then something else is running.
const LIMIT: Duration = Duration::from_secs(90);

/// Returns when this machine is idle, or with a warning if it stays busy.
pub(super) async fn wait() -> anyhow::Result<()> {
    let ticks = || busy_ticks(&std::fs::read_to_string("/proc/stat")?).context("reading /proc/stat");
    let begun = Instant::now();
    while begun.elapsed() < LIMIT {
        let before = ticks()?;
        tokio::time::sleep(WINDOW).await;
        if ticks()? <= before + IDLE_TICKS {
            return Ok(());
        }
    }
    eprintln!("this machine is still busy after {LIMIT:?}: stop other programs for reliable results");
    Ok(())
}

/// The sum of `user`, `nice` and `system`; see proc_stat(5).
fn busy_ticks(stat: &str) -> Option<u64> {
    stat.strip_prefix("cpu ")?.split_whitespace().take(3).map(|ticks| ticks.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_of_any_priority_counts_and_waiting_does_not() {
        assert_eq!(busy_ticks("cpu  100 20 3 4000 50000 0 0 0 0 0\ncpu0 1 1 1"), Some(123));
        assert_eq!(busy_ticks(""), None);
    }
}
