//! How long the calls to a store are retried. By default that is two seconds, which suits a caller that somebody waits for or that holds
//! a lock. Work that would lose its progress gets a `Waiter`, and waits out an outage of minutes.

use std::sync::Arc;
use std::time::{Duration, Instant};

use backon::{BackoffBuilder, ExponentialBuilder};
use tokio_util::sync::CancellationToken;

use super::Failure;
use crate::error::{ArchiveError, Result};

/// How long a backup or a restore waits for a store that refuses one call again and again.
pub const OUTAGE_LIMIT: Duration = Duration::from_mins(10);

/// How long every call is retried, and after which a [`Waiter`] is notified.
const BRIEF_LIMIT: Duration = Duration::from_secs(2);

/// The fewest tries of a call, so that a call that takes longer than [`BRIEF_LIMIT`] is retried too.
const MIN_TRIES: u32 = 5;

/// The pauses between tries. The jitter makes each pause up to twice as long as stated, so that the calls that a store has refused
/// together don't return together.
const BRIEF_PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(10))
    .with_max_delay(Duration::from_millis(160))
    .with_jitter()
    .without_max_times();

/// The pauses once a [`Waiter`] has been notified.
const STALLED_PAUSES: ExponentialBuilder =
    BRIEF_PAUSES.with_min_delay(Duration::from_millis(160)).with_max_delay(Duration::from_secs(5));

/// The most tries of one step of a call, and the time after which no further try begins. If a store refuses a third of all requests,
/// one step in half a million runs out of tries.
const MAX_STEP_TRIES: usize = 12;
const STEP_LIMIT: Duration = Duration::from_secs(10);

/// How often a pause checks whether the work was cancelled.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Work that waits out the outages of a store. Several threads can call these methods at once.
pub trait Waiter: Send + Sync {
    /// Reports that a call has failed for two seconds, and will be retried. Called once for each such call.
    fn stalled(&self, failure: &ArchiveError);

    /// Reports that a stalled call has succeeded.
    fn resumed(&self) {}

    /// Asked many times a second while a call is stalled. If the answer is false, the call fails at once.
    fn may_wait(&self) -> bool {
        true
    }
}

/// The policy for retrying a call that fails with [`ArchiveError::is_outage`]. Cheap to clone.
#[derive(Clone, Default)]
pub struct Retries {
    cancel: CancellationToken,
    /// Present if calls are retried beyond [`BRIEF_LIMIT`], with the time limit for that.
    waiter: Option<(Arc<dyn Waiter>, Duration)>,
    /// Whether a call gets only [`MIN_TRIES`] tries, without pauses between them.
    skips_pauses: bool,
}

impl Retries {
    /// Retries a call for `limit`, unless `waiter` gives up earlier.
    pub fn waiting(waiter: Arc<dyn Waiter>, limit: Duration) -> Self {
        Self { waiter: Some((waiter, limit)), ..Self::default() }
    }

    /// The same policy, under which calls and pauses end once `cancel` is cancelled.
    #[must_use]
    pub fn until(self, cancel: CancellationToken) -> Self {
        Self { cancel, ..self }
    }

    pub(super) fn without_pauses(self) -> Self {
        Self { skips_pauses: true, ..self }
    }

    /// Runs `call` until it ends with anything but an outage, or until the time is up. Blocks.
    ///
    /// # Errors
    /// The last error of `call`, or [`ArchiveError::Cancelled`].
    pub fn run<T>(&self, mut call: impl FnMut() -> Result<T>) -> Result<T> {
        let began = Instant::now();
        let mut tries = 0;
        let mut pauses = BRIEF_PAUSES.build();
        let mut stalled: Option<&dyn Waiter> = None;
        loop {
            if self.cancel.is_cancelled() {
                return Err(ArchiveError::Cancelled);
            }
            tries += 1;
            let failure = match call() {
                Err(failure) if failure.is_outage() => failure,
                result => return result.inspect(|_| stalled.into_iter().for_each(|waiter| waiter.resumed())),
            };
            let is_overdue = self.skips_pauses || began.elapsed() >= BRIEF_LIMIT;
            match &self.waiter {
                None if is_overdue && tries >= MIN_TRIES => return Err(failure),
                Some((_, limit)) if began.elapsed() >= *limit => return Err(failure),
                Some((waiter, _)) if is_overdue && stalled.is_none() => {
                    waiter.stalled(&failure);
                    stalled = Some(waiter.as_ref());
                    pauses = STALLED_PAUSES.build();
                }
                _ => {}
            }
            if !self.skips_pauses && !pauses.next().is_some_and(|pause| self.sleep(pause, stalled)) {
                return Err(failure);
            }
        }
    }

    /// Sleeps for `pause`, or until the work is cancelled. Returns false as soon as the `stalled` work may wait no longer.
    #[expect(clippy::disallowed_methods, reason = "a store gives no sign when it works again")]
    fn sleep(&self, pause: Duration, stalled: Option<&dyn Waiter>) -> bool {
        let end = Instant::now() + pause;
        while let Some(left) = end.checked_duration_since(Instant::now())
            && !self.cancel.is_cancelled()
        {
            if stalled.is_some_and(|waiter| !waiter.may_wait()) {
                return false;
            }
            std::thread::sleep(left.min(CHECK_INTERVAL));
        }
        true
    }
}

/// Briefly retries one step of a backend's call, such as a later page of a listing. A retry of the whole call would repeat all earlier
/// steps, and a busy store may never accept that many requests in a row. Blocks.
pub(super) fn retry_step<T>(mut step: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let began = Instant::now();
    for pause in BRIEF_PAUSES.build().take(MAX_STEP_TRIES - 1) {
        match step() {
            Err(failure) if failure.transient && began.elapsed() < STEP_LIMIT => {}
            result => return result,
        }
        Retries::default().sleep(pause, None);
    }
    step()
}
