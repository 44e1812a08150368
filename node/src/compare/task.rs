//! When and how the members are compared.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::DatabaseId;
use coffer_keys::Keys;
use coffer_keys::alerts::AlertKind;
use coffer_keys::rotation::plan::members_text;
use coffer_proto::internal::v1::HashDatabaseRequest;
use coffer_replica::jobs::{JobError, Jobs};
use coffer_replica::scheduler::{Rounds, Turn, Work, WorkKind};
use coffer_replica::state_hash::hash_database;
use coffer_replica::{PeerCall, Serving};
use futures::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::hashes::{Comparison, compare as compare_hashes};

/// How often a database is tried if the members have hashed it after different writes.
const TRIES: u32 = 3;

/// How long the writes are watched before the first try. It doubles for each further one.
const WATCH_TIME: Duration = Duration::from_millis(250);

/// Every database is compared within so many intervals, however many there are: a week by default.
const MAX_ROUND_INTERVALS: usize = 7 * 24;

/// How long a new leader waits before its first comparison.
const FIRST_DELAY: Duration = Duration::from_secs(600);

/// How often the leader checks which databases are due for a comparison.
const LIST_INTERVAL: Duration = Duration::from_secs(60);

/// Starts the leader's job that compares about one database in each `interval`, and more if there are many. Zero turns comparisons off.
pub(crate) fn compare(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>, interval: Duration) {
    if !interval.is_zero() {
        let work =
            Comparisons { keys: keys.clone(), serving: serving.clone(), interval, rounds: Rounds::begin() };
        serving.scheduler.start(jobs, WorkKind::Comparison, work);
    }
}

struct Comparisons {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    interval: Duration,
    rounds: Rounds,
}

impl Work for Comparisons {
    type Target = DatabaseId;
    type Rest = ();

    fn interval(&self) -> Duration {
        self.interval.min(LIST_INTERVAL)
    }

    /// A new leader has more urgent work.
    fn first_delay(&self) -> Duration {
        self.interval.min(FIRST_DELAY) + self.interval()
    }

    async fn list(&self) -> Result<Vec<DatabaseId>, JobError> {
        let ids = self.serving.engine.databases().ids();
        Ok(self.rounds.due(self.interval.saturating_mul(ids.len().clamp(1, MAX_ROUND_INTERVALS) as u32), ids))
    }

    async fn take_turn(&self, id: DatabaseId, (): ()) -> Result<Turn<()>, JobError> {
        compare_one(&self.keys, &self.serving, id).await;
        Ok(Turn::Done)
    }
}

async fn compare_one(keys: &Keys, serving: &Arc<Serving>, id: DatabaseId) {
    for attempt in 0..TRIES {
        let index = choose_entry(serving, id, WATCH_TIME * (1 << attempt)).await;
        let request = HashDatabaseRequest { database_id: id.0, index };
        let peers = keys.member.peers();
        // A terabyte takes hours. The connection's pings notice a peer that has gone, and `work_overdue` one that hangs.
        let ask = |peer| async move {
            Some((
                peer,
                PeerCall::new(&keys.member, peer, Duration::MAX).ok()?.hash_database(request).await.ok()?,
            ))
        };
        let (own, answers) =
            tokio::join!(hash_database(serving, request), join_all(peers.keys().copied().map(ask)));
        let answers = Vec::from_iter(answers.into_iter().flatten());
        let Some(own) = own.filter(|_| !answers.is_empty()) else { break };
        match compare_hashes((keys.member.identity().member_id.0, &own), &answers) {
            // The member that is missing may be the one that differs.
            Comparison::Equal if answers.len() < peers.len() => break,
            Comparison::Equal => {
                keys.alerts.resolve(AlertKind::StateHashDiffers, &id.to_string());
                return tracing::debug!(database = %id, "all members have the same data");
            }
            Comparison::Differ(members) => {
                let members: Vec<u64> = members.into_iter().collect();
                let text = format!(
                    "{} have different data in database {id}; run `coffer hash` to find the collection",
                    members_text(&members)
                );
                return keys.alerts.raise(AlertKind::StateHashDiffers, &id.to_string(), text);
            }
            Comparison::NotComparable => {}
        }
    }
    tracing::debug!(database = %id, "can't compare all members: one is down, or lags");
}

/// The entry after which all members hash a database. While the database is being written, only an entry that is still to come gives
/// all of them the same state.
async fn choose_entry(serving: &Serving, id: DatabaseId, watch_time: Duration) -> u64 {
    let databases = serving.engine.databases();
    let before = databases.published_index();
    sleep(watch_time).await;
    let now = databases.published_index();
    let engine = serving.engine.clone();
    // The call waits while the database is being opened.
    let writes_end = spawn_blocking(move || engine.databases().writes_end(id)).await.unwrap_or_default();
    if writes_end > Some(before + 1) { now + (now - before) + 1 } else { now }
}
