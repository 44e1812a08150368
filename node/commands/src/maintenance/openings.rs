//! Opens the databases whose writes a new leader has deferred as a follower, slowly enough to leave the processors to clients.
//!
//! Only opening such a database shows whether its documents or events have expired. A new leader can have thousands of them, and
//! opening many at once would delay the first calls after a failover by seconds.

use coffer_keyring::DatabaseId;
use coffer_replica::Serving;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::{MAX_PAUSE, with_engine};

/// After an opening, the next one waits this many times as long as the opening took.
const PAUSE_FACTOR: u32 = 4;

/// Lets all kinds of background work take turns at opening databases.
#[derive(Default)]
pub(super) struct Openings {
    turn: Mutex<()>,
}

impl Openings {
    /// Opens `database` in its turn if its note is outdated. A failure is left to the work that follows, which meets it too.
    pub async fn open_if_outdated(&self, serving: &Serving, database: DatabaseId) {
        // The tenant's key is fetched before the turn, so that a slow key service holds up no other database.
        let is_outdated = with_engine(serving, move |engine| {
            let is_outdated = engine.catalogs().has_outdated_note(database);
            if is_outdated {
                engine.databases().wake(database);
            }
            Ok(is_outdated)
        });
        if matches!(is_outdated.await, Ok(true)) {
            self.in_turn(with_engine(serving, move |engine| engine.catalogs().open(database))).await;
        }
    }

    async fn in_turn(&self, opening: impl Future) {
        let _turn = self.turn.lock().await;
        let began = Instant::now();
        opening.await;
        sleep((began.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn openings_take_a_fifth_of_the_time_however_many_wait() {
        let openings = Openings::default();
        let began = Instant::now();
        join_all((0..10).map(|_| openings.in_turn(async { sleep(Duration::from_millis(3)).await }))).await;
        assert_eq!(began.elapsed(), Duration::from_millis(150));
    }
}
