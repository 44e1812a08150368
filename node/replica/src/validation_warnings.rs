//! Reports documents that failed validation but were written anyway, because their collection has the
//! `validationAction` `warn`. They are counted in a metric, and logged at most once a minute per database.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CommandResult;
use metrics::counter;
use parking_lot::Mutex;

/// The metric that counts documents that were written although they failed validation.
pub const VALIDATION_WARNINGS: &str = "coffer_validation_warnings_total";

/// The minimum time between two log lines for one database. Without it, every write could log a line.
const INTERVAL: Duration = Duration::from_secs(60);

/// When this many databases are tracked, those without a recent log line are removed, so that dropped databases don't
/// accumulate.
const MAX_DATABASES: usize = 1024;

/// The counts that have not been logged yet, by database id.
static UNREPORTED: Mutex<BTreeMap<u64, Unreported>> = Mutex::new(BTreeMap::new());

/// The state of the rate limit for one database.
#[derive(Debug)]
struct Unreported {
    /// The number of invalid documents since the last log line.
    documents: u64,
    /// When the last line was logged.
    reported: Instant,
}

/// Adds `documents` to the count of `database`. If a log line is due, returns the count to log and resets it. Returns
/// `None` if a line was logged within the last `INTERVAL`.
fn add(
    unreported: &mut BTreeMap<u64, Unreported>,
    database: u64,
    documents: u64,
    now: Instant,
) -> Option<u64> {
    let is_recent = |unreported: &Unreported| now.saturating_duration_since(unreported.reported) < INTERVAL;
    if let Some(known) = unreported.get_mut(&database) {
        known.documents += documents;
        if is_recent(known) {
            return None;
        }
        known.reported = now;
        return Some(std::mem::take(&mut known.documents));
    }
    if unreported.len() >= MAX_DATABASES {
        unreported.retain(|_, unreported| is_recent(unreported));
    }
    unreported.insert(database, Unreported { documents: 0, reported: now });
    Some(documents)
}

/// Counts the documents that a command wrote although they failed validation, and logs a warning if one is due.
pub fn warned(result: &CommandResult) {
    // The result of a retry repeats the count of the first attempt, which must not be counted twice.
    if result.warned == 0 || result.replayed {
        return;
    }
    counter!(VALIDATION_WARNINGS).increment(result.warned);
    let mut unreported = UNREPORTED.lock();
    let documents = add(&mut unreported, result.database_id, result.warned, Instant::now());
    drop(unreported);
    if let Some(documents) = documents {
        tracing::warn!(
            documents,
            database = %DatabaseId(result.database_id),
            "documents were written that fail validation in a collection with validationAction 'warn'; \
             `coffer validate` counts them"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_told_once_a_minute_of_all() {
        let mut unreported = BTreeMap::new();
        let begin = Instant::now();
        let mut add = |database, documents, seconds| {
            add(&mut unreported, database, documents, begin + Duration::from_secs(seconds))
        };
        assert_eq!(add(7, 2, 0), Some(2));
        assert_eq!(add(7, 3, 1), None);
        assert_eq!(add(8, 1, 2), Some(1), "another database has a line of its own");
        assert_eq!(add(7, 4, 59), None);
        assert_eq!(add(7, 1, 60), Some(8));
        assert_eq!(add(7, 1, 61), None);
    }

    #[test]
    fn dropped_databases_are_forgotten() {
        let mut unreported = BTreeMap::new();
        let begin = Instant::now();
        for database in 0..MAX_DATABASES as u64 {
            add(&mut unreported, database, 1, begin);
        }
        add(&mut unreported, u64::MAX, 1, begin + INTERVAL);
        assert_eq!(unreported.len(), 1);
    }
}
