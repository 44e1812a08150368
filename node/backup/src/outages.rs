//! Lets the restores on a member wait out an outage of the store, instead of failing and losing their progress.

use std::sync::Arc;
use std::time::Duration;

use coffer_archive::store::{OUTAGE_LIMIT, Retries, Waiter};
use coffer_archive::{ArchiveError, Catalog, Target};
use coffer_proto::internal::v1::BackupRecord;
use coffer_replica::Deadline;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::backups::Backups;
use crate::error::Result;
use crate::record::RAFT_LIMIT;

/// The pause before a failed shipment is waited for again.
const PAUSE: Duration = Duration::from_millis(200);

/// Logs that a restore waits for the store.
struct WaitingRestore;

impl Waiter for WaitingRestore {
    fn stalled(&self, failure: &ArchiveError) {
        tracing::warn!(%failure, "a restore waits for the backup store");
    }
}

/// The policy for retries of a restore that ends when `cancel` is cancelled.
pub(crate) fn restore_retries(cancel: CancellationToken) -> Retries {
    Retries::waiting(Arc::new(WaitingRestore), OUTAGE_LIMIT).until(cancel)
}

impl Backups {
    /// Lists the stores for a restore of `target`, and gives their chains the policy `retries`. Waits for a store only while the other
    /// stores lack the target, so that a former store that is gone delays no restore. Blocks.
    pub(crate) fn catalog_for(
        &self,
        record: &BackupRecord,
        target: Target,
        retries: &Retries,
    ) -> Result<Catalog> {
        let mut catalog = retries.run(|| {
            let catalog = match self.catalog(record) {
                Ok(catalog) => catalog,
                Err(error) => return Ok(Err(error)),
            };
            match catalog.problems.iter().find(|problem| problem.is_outage()) {
                Some(outage) if catalog.plan(target).is_err() => Err(outage.clone()),
                _ => Ok(Ok(catalog)),
            }
        })??;
        catalog.set_retries(retries);
        Ok(catalog)
    }

    /// Repeats `shipment`, which waits briefly for the log to be shipped, while the store is busy or unreachable.
    pub(crate) async fn despite_outage<T, F>(&self, shipment: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let deadline = Deadline::after(OUTAGE_LIMIT);
        loop {
            // An outage that ends during the attempt may leave too little time for the shipment.
            let had_outage = self.leading.has_outage();
            match shipment().await {
                Err(_) if (had_outage || self.leading.has_outage()) && !deadline.is_over() => {
                    sleep(PAUSE).await
                }
                shipped => return shipped,
            }
        }
    }

    /// Ships the log for a restore of `target`, which may be later than the last shipment. A failed shipment is an error only for the
    /// latest state, which would silently lack the last writes.
    pub(crate) async fn ship_for_restore(&self, target: Target) -> Result<()> {
        let shipment = || async move {
            let result = self.ship_now(&Deadline::after(RAFT_LIMIT)).await;
            let shipped = *self.leading.shipped.borrow();
            match target {
                Target::Index(index) if index <= shipped.index => Ok(()),
                Target::Time(time_ms) if time_ms <= shipped.until_ms => Ok(()),
                _ => result.map(drop),
            }
        };
        match target {
            Target::Backup(_) => Ok(()),
            Target::Latest => self.despite_outage(shipment).await,
            Target::Index(_) | Target::Time(_) => self.despite_outage(shipment).await.or(Ok(())),
        }
    }
}
