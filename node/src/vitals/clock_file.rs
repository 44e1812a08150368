//! The file `clock.json`, with the last time that the member has trusted. A replica set that was stopped as a whole compares its clocks with
//! that time when it starts.

use std::path::Path;
use std::time::Duration;

use coffer_keys::cmk::SmallFile;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step, blocking};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    #[serde(flatten)]
    times: StoredTimes,
}

/// What a member knew of the time when it last wrote the file, in milliseconds since 1970.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StoredTimes {
    pub(crate) trusted_ms: i64,
    /// What this member's clock or those of a majority showed, if that was far ahead of the replica set's time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) wrong_reading_ms: Option<i64>,
}

/// The file of one member.
#[derive(Clone)]
pub(crate) struct ClockFile(SmallFile);

impl ClockFile {
    pub(crate) fn in_dir(data_dir: &Path) -> Self {
        Self(SmallFile::new(data_dir.join("clock.json")))
    }

    /// The stored times; `None` for a new member, a restored one, or one that release 0.3.0 has run last. Blocks.
    pub(crate) fn read(&self) -> Option<StoredTimes> {
        let content = self.0.read::<Content>().unwrap_or_else(|error| {
            tracing::warn!(%error, "can't read clock.json, so only the peers can tell whether the clocks have jumped");
            None
        });
        content.map(|content| content.times)
    }

    /// Starts the job that stores the latest times that were sent to the returned channel, so that the sender never waits for the disk.
    pub(super) fn start_writer(self, jobs: &Jobs) -> watch::Sender<Option<StoredTimes>> {
        let (sender, times) = watch::channel(None);
        let job = Job::new("clock_file")
            .wake_on(times.clone())
            .backoff(Duration::from_secs(1), Duration::from_mins(1));
        jobs.start(job, (self, times), |(file, times)| Box::pin(file.clone().write(*times.borrow())));
        sender
    }

    /// Stores `times`, if any. After a failure the file keeps an earlier time, which at worst makes the next start wait.
    async fn write(self, times: Option<StoredTimes>) -> Step {
        if let Some(times) = times {
            let failure = |error| JobError::new(error).context("can't write clock.json");
            blocking(move || self.0.replace(&Content { format: FORMAT, times }).map_err(failure)).await?;
        }
        Ok(Next::OnWake)
    }
}
