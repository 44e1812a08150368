//! `finish`: brings over the last changes of stopped writers, verifies, and hands the target over.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::follow::Follower;
use crate::server::Time;
use crate::target::Claim;
use crate::target::state::State;
use crate::{Error, Migration, Pending, Phase, Verification};

/// Writers that show themselves within this time are found before `run` is interrupted.
const QUIET: Duration = Duration::from_millis(500);

/// The source goes on deleting what expires, which can spoil a round.
const ROUNDS: usize = 5;

const PARALLEL: usize = 4;

/// The options of [`Migration::finish`].
#[derive(Debug)]
pub struct FinishOptions {
    /// Whether every document is compared, also those that an earlier comparison has found equal.
    pub compares_all: bool,
    /// Whether the operator knows that no earlier process is only paused.
    pub earlier_run_ended: bool,
}

/// When the writers had stopped, by the source's clock and by this one.
type Stop = (Time, Instant);

impl Migration {
    /// Ends the migration, unless the result has differences. `run` stands by meanwhile, and goes on if it doesn't end.
    ///
    /// # Errors
    /// The source is still written, there is no migration, a login lacks a right, or a side stays unavailable.
    pub fn finish<'a>(&'a self, options: &'a FinishOptions) -> Pending<'a, Verification> {
        Box::pin(async move {
            let stop = self
                .retry(async || {
                    self.target.state().await?;
                    self.require_rights().await?;
                    let copies = self.target.copies().await?;
                    let databases = self.source.databases().await?;
                    let copied = copies.iter().map(|copy| copy.name.database.as_str());
                    self.require_tenant_keys(
                        copied
                            .filter(|name| databases.contains(*name) && self.selection.reaches(name))
                            .collect(),
                    )
                    .await?;
                    let since = self.source.now().await?;
                    let stopped = Instant::now();
                    tokio::time::sleep(QUIET).await;
                    self.require_rest(since, stopped).await.map(|()| (since, stopped))
                })
                .await?;
            let work = async |position: &Cell<Time>| {
                let (mut result, state) =
                    self.retry(async || self.complete(position, stop, options).await).await?;
                result.without_tenant = self.without_tenant();
                if result.differences == 0 {
                    self.target.hand_over(State { selection: self.selection.clone(), ..state }).await?;
                }
                Ok(result)
            };
            self.target.as_owner(Claim::Finish, work).await
        })
    }

    async fn complete(
        &self,
        position: &Cell<Time>,
        (since, stopped): Stop,
        options: &FinishOptions,
    ) -> Result<(Verification, State), Error> {
        if !options.earlier_run_ended {
            self.target.require_sole_writer().await?;
        }
        let mut follower = Follower::start(self, position, PARALLEL).await?;
        let mut behind = None;
        self.target.save("is_copied", true).await?;
        for round in 0..ROUNDS {
            self.report(|status| status.phase = Phase::Following);
            follower.catch_up().await?;
            follower.poll().await?;
            self.await_search_indexes(&follower.collections.defined).await?;
            let state = self.target.state().await?;
            let reached = position.get();
            let earlier = state.verified.filter(|_| round > 0 || !options.compares_all);
            let whole = match earlier {
                Some(_) => self.census(&follower.collections.defined, reached).await?,
                None => Default::default(),
            };
            let (result, verified) = self.pass(Some(&state), reached, earlier, whole).await?;
            self.require_quiet(since).await?;
            // Once a difference is known, no earlier comparison may hide it.
            self.target.save_verified(&self.selection, (result.differences == 0).then_some(verified)).await?;
            if result.differences > 0 {
                return Ok((result, state));
            }
            if result.pending == 0 {
                self.require_rights().await?;
                self.require_rest(since, stopped).await?;
                return follower.collections.start_limits().await.map(|()| (result, state));
            }
            behind = result.behind.into_iter().next();
        }
        let example = behind.map(|one| format!(" ({} {})", one.name, one.what)).unwrap_or_default();
        Err(Error::Refused(format!(
            "the two sides don't become equal{example}: stop all writers of both, and finish again"
        )))
    }
}
