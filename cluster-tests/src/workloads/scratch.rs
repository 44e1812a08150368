//! Collections that are used for one round, and then dropped.
//!
//! Invariant: no name is used twice, so that a late call of unknown outcome can't affect another round.

use std::collections::BTreeSet;

use coffer_client::{Database, Error};
use parking_lot::Mutex;

use super::keys::Unique;

/// The rounds whose collections are in use.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    rounds: Unique,
    open: Mutex<BTreeSet<i64>>,
}

impl Scratch {
    /// The name of a collection of `round`.
    pub(super) fn name(round: i64, part: usize) -> String {
        format!("round{round}-{part}")
    }

    /// Begins the next round.
    pub(super) fn begin(&self) -> i64 {
        let round = self.rounds.next();
        self.open.lock().insert(round);
        round
    }

    /// Leaves the collections of `round` to [`Scratch::drop_ended`].
    pub(super) fn end(&self, round: i64) {
        self.open.lock().remove(&round);
    }

    /// Drops the collections of all rounds that have ended, including those that an earlier call failed to drop.
    pub(super) async fn drop_ended(&self, database: &Database) -> Result<(), Error> {
        for collection in database.list_collections().await? {
            let round =
                collection.name.strip_prefix("round").and_then(|rest| rest.split('-').next()?.parse().ok());
            if round.is_some_and(|round| !self.open.lock().contains(&round)) {
                database.collection(collection.name).drop().await?;
            }
        }
        Ok(())
    }
}
