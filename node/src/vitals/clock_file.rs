//! The file `clock.json`, with the last time that the member has trusted. A replica set that was stopped as a whole compares its clocks with
//! that time when it starts.

use std::path::Path;

use coffer_keys::cmk::SmallFile;
use serde::{Deserialize, Serialize};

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

/// The file of one member. Its methods block.
#[derive(Clone)]
pub(crate) struct ClockFile(SmallFile);

impl ClockFile {
    pub(crate) fn in_dir(data_dir: &Path) -> Self {
        Self(SmallFile::new(data_dir.join("clock.json")))
    }

    /// The stored times; `None` for a new member, a restored one, or one that release 0.3.0 has run last.
    pub(crate) fn read(&self) -> Option<StoredTimes> {
        let content = self.0.read::<Content>().unwrap_or_else(|error| {
            tracing::warn!(%error, "can't read clock.json, so only the peers can tell whether the clocks have jumped");
            None
        });
        content.map(|content| content.times)
    }

    /// Stores `times`. After a failure the file keeps an earlier time, which at worst makes the next start wait.
    pub(super) fn write(&self, times: StoredTimes) {
        if let Err(error) = self.0.replace(&Content { format: FORMAT, times }) {
            tracing::warn!(%error, "can't write clock.json; retrying in a minute");
        }
    }
}
