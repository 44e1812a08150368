//! Deletes documents whose time is over (`expireAfterSeconds`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bson::DateTime;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DeleteDocuments, IndexReference, ScanWindow};
use coffer_replica::Serving;
use coffer_replica::jobs::JobError;
use coffer_replica::propose_system;
use coffer_replica::scheduler::{Turn, Work};
use coffer_storage::TtlIndex;
use metrics::counter;

use super::{ENTRY_LIMIT, Openings, rest, with_engine};
use crate::reply::collation_bytes;

/// Documents that were deleted because their time was over.
pub const EXPIRED: &str = "coffer_expired_documents_total";

/// A database's turn ends with the first entry after this time. It is long enough for the usual few entries, so that a closed
/// database need not be opened again for each.
const TURN: Duration = Duration::from_secs(1);

/// What is left to delete in one database, for each of its TTL indexes. Empty before its first turn.
type Deletions = VecDeque<DeleteDocuments>;

/// The leader's work that deletes expired documents, which it looks for every `interval`.
pub(super) struct Expiry {
    pub serving: Arc<Serving>,
    pub openings: Arc<Openings>,
    pub interval: Duration,
}

impl Work for Expiry {
    type Target = DatabaseId;
    type Rest = Deletions;

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn list(&self) -> Result<Vec<DatabaseId>, JobError> {
        // What has expired since a restored moment stays until somebody has looked at it.
        if self.serving.engine.system().unaccepted_restore()?.is_some() {
            return Ok(Vec::new());
        }
        let Some(now_ms) = self.serving.trusted_now_ms() else { return Ok(Vec::new()) };
        with_engine(&self.serving, move |engine| Ok(engine.catalogs().databases_with_expiries(now_ms))).await
    }

    async fn take_turn(&self, database: DatabaseId, left: Deletions) -> Result<Turn<Deletions>, JobError> {
        take_turn(&self.serving, &self.openings, database, left).await
    }
}

async fn take_turn(
    serving: &Serving,
    openings: &Openings,
    database: DatabaseId,
    mut left: Deletions,
) -> Result<Turn<Deletions>, JobError> {
    openings.open_if_outdated(serving, database).await;
    let now_ms = serving.trusted_now_ms().ok_or_else(|| JobError::interruption("the time is in doubt"))?;
    // Also in later turns: the tenant may have become idle again, and an index may have been dropped or changed meanwhile.
    let indexes =
        with_engine(serving, move |engine| engine.catalogs().due_expiries(database, now_ms)).await?;
    let present: Deletions = indexes.iter().filter_map(|index| deletion(index, now_ms)).collect();
    left = if left.is_empty() { present } else { continued(left, &present) };
    let began = Instant::now();
    let mut failure = None;
    while began.elapsed() < TURN {
        let Some(mut action) = left.pop_front() else { break };
        let proposed = Instant::now();
        let result = match propose_system(serving, Action::Delete(action.clone()), ENTRY_LIMIT).await {
            Ok(result) => result,
            Err(error) => {
                // An index that always fails must not keep the others of its database from expiring.
                failure = Some(error);
                continue;
            }
        };
        counter!(EXPIRED).increment(result.deleted);
        // The index may be gone by now, or the collection.
        if result.error.is_none() && !result.resume_after.is_empty() {
            action.window = Some(ScanWindow { after: result.resume_after, max_documents: 0, max_bytes: 0 });
            left.push_back(action);
            rest(proposed.elapsed()).await;
        }
    }
    match left.is_empty() {
        true => failure.map_or(Ok(Turn::Done), |error| Err(error.into())),
        false => Ok(Turn::More(left)),
    }
}

/// The deletions that are `left`, each from where it has stopped, but by the `present` rule of its index.
fn continued(left: Deletions, present: &Deletions) -> Deletions {
    let continue_one = |old: DeleteDocuments| {
        let now = present.iter().find(|now| now.collection == old.collection && now.hint == old.hint)?;
        Some(DeleteDocuments { window: old.window, ..now.clone() })
    };
    left.into_iter().filter_map(continue_one).collect()
}

/// The command that deletes all that has expired by an index.
fn deletion(index: &TtlIndex, now_ms: i64) -> Option<DeleteDocuments> {
    let filter = index.spec.expired_filter(DateTime::from_millis(now_ms))?;
    // A hint can't use a hidden index.
    let hint = (!index.spec.is_hidden())
        .then(|| IndexReference { name: index.spec.name().to_owned(), ..IndexReference::default() });
    // The collation is that of the partial filter, which can differ from the collection's default.
    let (Ok(filter), Ok(collation)) = (filter.to_vec(), collation_bytes(index.spec.collation())) else {
        tracing::warn!(database = %index.database, "the rule of a TTL index can't be encoded, so its documents don't expire");
        return None;
    };
    Some(DeleteDocuments {
        database_id: index.database.0,
        collection: index.collection.clone(),
        filter: filter.into(),
        multi: true,
        collation,
        hint,
        ..DeleteDocuments::default()
    })
}
