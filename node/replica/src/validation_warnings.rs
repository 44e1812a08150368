//! Tells the operator of documents that were written although their collection's validator does not accept them, because it only warns.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CommandResult;
use metrics::counter;
use parking_lot::Mutex;

/// Documents that were written although their validator warns of them.
pub const VALIDATION_WARNINGS: &str = "coffer_validation_warnings_total";

/// A line of the log for a database in this time at most: a validator can warn of every write.
const INTERVAL: Duration = Duration::from_secs(60);

/// Beyond so many databases, those without a recent line are forgotten.
const MAX_DATABASES: usize = 1024;

/// Numbers not logged yet, by database id.
static UNREPORTED: Mutex<BTreeMap<u64, Unreported>> = Mutex::new(BTreeMap::new());

/// Of one database.
#[derive(Debug)]
struct Unreported {
    documents: u64,
    reported: Instant,
}

/// Adds documents; returns the number to log now.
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

/// Notes what a validator warned of in the result of a command.
pub fn warned(result: &CommandResult) {
    // A retry reports the earlier write again.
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
