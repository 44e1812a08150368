//! The file `clock.json`, with the last time that the member has trusted. A replica set that was stopped as a whole compares its clocks with
//! that time when it starts.

use std::path::Path;

use coffer_keys::cmk::SmallFile;
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Content {
    format: u32,
    /// In milliseconds since 1970.
    trusted_ms: i64,
}

/// The file of one member. Its methods block.
#[derive(Clone)]
pub(crate) struct ClockFile(SmallFile);

impl ClockFile {
    pub(crate) fn in_dir(data_dir: &Path) -> Self {
        Self(SmallFile::new(data_dir.join("clock.json")))
    }

    /// The stored time; `None` for a new member, a restored one, or one that release 0.3.0 has run last.
    pub(crate) fn read(&self) -> Option<i64> {
        let content = self.0.read::<Content>().unwrap_or_else(|error| {
            tracing::warn!(%error, "can't read clock.json, so only the peers can tell whether the clocks have jumped");
            None
        });
        content.map(|content| content.trusted_ms)
    }

    /// Stores `trusted_ms`. After a failure the file keeps an earlier time, which at worst makes the next start wait.
    pub(super) fn write(&self, trusted_ms: i64) {
        if let Err(error) = self.0.replace(&Content { format: FORMAT, trusted_ms }) {
            tracing::warn!(%error, "can't write clock.json; retrying in a minute");
        }
    }
}
