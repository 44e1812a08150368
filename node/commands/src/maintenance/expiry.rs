//! Deletes documents whose time is over (`expireAfterSeconds`).

use std::convert::Infallible;
use std::time::{Duration, Instant};

use bson::DateTime;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{DeleteDocuments, IndexReference, ScanWindow};
use coffer_replica::Serving;
use coffer_replica::{now_ms, propose_system};
use coffer_storage::TtlIndex;
use metrics::counter;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::{ENTRY_LIMIT, rest};
use crate::reply::collation_bytes;

/// Documents that were deleted because their time was over.
pub const EXPIRED: &str = "coffer_expired_documents_total";

pub(super) async fn delete_expired(serving: &Serving, interval: Duration) -> Infallible {
    loop {
        sleep(interval).await;
        // What has expired since a restored moment stays until somebody has looked at it.
        if !matches!(serving.engine.system().unaccepted_restore(), Ok(None)) {
            continue;
        }
        let engine = serving.engine.clone();
        let listed = spawn_blocking(move || engine.catalogs().due_expiries(now_ms())).await;
        let Ok(Ok(indexes)) = listed else { continue };
        for index in indexes {
            if let Err(error) = delete_by(serving, &index).await {
                tracing::debug!(%error, "deleting expired documents failed and will be retried");
            }
        }
    }
}

/// Deletes all that an index says, over as many entries as it takes.
async fn delete_by(
    serving: &Serving,
    index: &TtlIndex,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let now = DateTime::from_millis(now_ms());
    let Some(filter) = index.spec.expired_filter(now) else { return Ok(()) };
    // A hint can't use a hidden index.
    let hint = (!index.spec.is_hidden())
        .then(|| IndexReference { name: index.spec.name().to_owned(), ..IndexReference::default() });
    let mut action = DeleteDocuments {
        database_id: index.database.0,
        collection: index.collection.clone(),
        filter: filter.to_vec()?.into(),
        multi: true,
        // That of the partial filter, which can differ from the collection's default.
        collation: collation_bytes(index.spec.collation())?,
        hint,
        ..DeleteDocuments::default()
    };
    loop {
        let began = Instant::now();
        let result = propose_system(serving, Action::Delete(action.clone()), ENTRY_LIMIT).await?;
        counter!(EXPIRED).increment(result.deleted);
        // The index may be gone by now, or the collection.
        if result.error.is_some() || result.resume_after.is_empty() {
            return Ok(());
        }
        action.window = Some(ScanWindow { after: result.resume_after, max_documents: 0, max_bytes: 0 });
        rest(began.elapsed()).await;
    }
}
