//! `finish`: brings over the last changes of stopped writers, verifies, and hands the target over.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use bson::doc;

use crate::changes::{self, Subject};
use crate::follow::Follower;
use crate::server::Time;
use crate::{Error, Migration, Phase, Verification, state};

/// Writers that show themselves within this time are found before `run` is stopped.
const QUIET: Duration = Duration::from_millis(500);

/// The source goes on deleting what expires, which can spoil a round.
const ROUNDS: usize = 5;

const PARALLEL: usize = 4;

impl Migration {
    /// Ends the migration, unless the result has differences. It takes over from `run`.
    ///
    /// # Errors
    /// The source is still written, there is no migration, or a side stays unavailable.
    pub async fn finish(&self) -> Result<Verification, Error> {
        let stopped = self
            .retry(async || {
                self.state().await?;
                let stopped = self.source.now().await?;
                tokio::time::sleep(QUIET).await;
                self.require_quiet(stopped).await.map(|()| stopped)
            })
            .await?;
        let result = self
            .as_owner(async |position| self.retry(async || self.complete(position, stopped).await).await)
            .await?;
        if result.differences == 0 {
            self.retry(async || self.target.change(state::DATABASE, doc! { "dropDatabase": 1 }).await)
                .await?;
        }
        Ok(result)
    }

    async fn complete(&self, position: &Cell<Time>, stopped: Time) -> Result<Verification, Error> {
        let (mut follower, mut result) =
            (Follower::start(self, position, PARALLEL).await?, Verification::default());
        self.save("is_copied", true).await?;
        for _ in 0..ROUNDS {
            self.report(|status| status.phase = Phase::Following);
            follower.catch_up().await?;
            follower.poll().await?;
            let (state, reached) = (self.state().await?, position.get());
            let (found, verified) = self.pass(Some(&state), reached, state.verified).await?;
            result = found;
            self.require_quiet(stopped).await?;
            if result.differences > 0 {
                return Ok(result);
            }
            self.save_verified(&state, Some(verified)).await?;
            if result.pending == 0 {
                return follower.collections.start_expiry().await.map(|()| result);
            }
        }
        let example =
            result.behind.first().map(|one| format!(" ({} {})", one.name, one.what)).unwrap_or_default();
        Err(Error::Refused(format!(
            "the two sides don't become equal{example}: stop all writers of both, and finish again"
        )))
    }

    async fn require_quiet(&self, since: Time) -> Result<(), Error> {
        // Whether each has had only deletes.
        let mut written = BTreeMap::new();
        let note = |change: changes::Change| {
            *written.entry(change.name).or_insert(true) &=
                matches!(change.subject, Subject::Document { is_deleted: true, .. })
        };
        changes::between(&self.source, &self.selection, [since, self.source.now().await?], note).await?;
        for (name, only_deletes) in written {
            if !only_deletes
                || !self.source.definition(&name).await?.is_some_and(|definition| definition.expires())
            {
                return Err(Error::Refused(format!(
                    "the source is still being written, in {name}: stop all its writers, and finish again"
                )));
            }
        }
        Ok(())
    }
}
