//! How many calls run at once, how many wait, and how many bytes they hold. Each is a [`Pool`], so no consumer keeps the others out.

use std::time::Duration;

use coffer_memory::{Consumer, Mode, Pool, Portion};
use coffer_storage::Cancel;
use coffer_storage::meter::Meter;
use metrics::counter;
use tokio::time::timeout_at;

use crate::error::ServiceError;
use crate::time::Deadline;

/// Requests refused because a queue was full; label `queue`.
pub const QUEUE_REFUSED: &str = "coffer_queue_refused_total";

/// Counts a request that was refused because `queue` (`writes`, `reads`, `cursors`, `client_cursors`) was full.
pub fn queue_refused(queue: &'static str) {
    counter!(QUEUE_REFUSED, "queue" => queue).increment(1);
}

/// When a refused call may come again.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Counts a request that `queue` has no room for, and returns its error.
pub fn overloaded(queue: &'static str) -> ServiceError {
    queue_refused(queue);
    ServiceError::Overloaded { queue, retry_after: RETRY_AFTER }
}

/// A number of places, and a line of bounded length before them.
#[derive(Clone, Debug)]
pub struct Gate {
    queue: &'static str,
    places: Pool,
    /// Those that have a place, and those that wait.
    line: Pool,
    /// A second line, for calls that [stand aside](Permit::release_while).
    aside: Pool,
    bytes: Option<Pool>,
}

/// A place; given back when it is dropped.
#[derive(Debug)]
pub struct Permit {
    /// `None` while its call stands aside.
    place: Option<Portion>,
    _line: Option<Portion>,
    /// Until it has moved to that line.
    aside: Option<Pool>,
    _bytes: Option<Portion>,
}

impl Permit {
    /// Leaves its place, also in the line, to others while the call waits for a lock.
    ///
    /// # Errors
    /// As many calls as the line has room for are waiting already.
    pub async fn release_while<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, ServiceError> {
        let Some((places, consumer)) = self.place.as_ref().map(Portion::source) else {
            return Ok(wait.await);
        };
        if let Some(aside) = &self.aside {
            self._line = Some(aside.try_take(consumer, 1).ok_or_else(|| overloaded("locked_writes"))?);
            self.aside = None;
        }
        self.place = None;
        let waited = wait.await;
        self.place = Some(places.take(consumer, 1).await);
        Ok(waited)
    }
}

impl Gate {
    /// `places` calls at once, `line` more that wait; `queue` is the name in metrics.
    pub fn new(queue: &'static str, places: usize, line: usize) -> Self {
        let all = places.saturating_add(line);
        Self { queue, places: Pool::new(places), line: Pool::new(all), aside: Pool::new(all), bytes: None }
    }

    /// The same with a bound on the bytes of all calls, those in line included.
    #[must_use]
    pub fn with_bytes(self, bytes: usize) -> Self {
        Self { bytes: Some(Pool::new(bytes)), ..self }
    }

    /// Waits for a place for the present request, which holds `bytes`.
    ///
    /// # Errors
    /// The line is full, the bytes are used up, or no place came free before the deadline.
    pub async fn enter(&self, bytes: usize, deadline: &Deadline) -> Result<Permit, ServiceError> {
        self.enter_for(Consumer::current(), bytes, deadline).await
    }

    /// As [`Gate::enter`], outside of a request.
    ///
    /// # Errors
    /// As [`Gate::enter`].
    pub async fn enter_for(
        &self,
        consumer: Consumer,
        bytes: usize,
        deadline: &Deadline,
    ) -> Result<Permit, ServiceError> {
        let take = |pool: &Pool, amount| pool.try_take(consumer, amount).ok_or_else(|| self.refuse());
        let line = take(&self.line, 1)?;
        let bytes = self.bytes.as_ref().map(|pool| take(pool, bytes)).transpose()?;
        // No timer if a place is free.
        let place = match self.places.try_take(consumer, 1) {
            Some(place) => place,
            None => {
                timeout_at(deadline.at(), self.places.take(consumer, 1)).await.map_err(|_| self.refuse())?
            }
        };
        Ok(Permit { place: Some(place), _line: Some(line), aside: Some(self.aside.clone()), _bytes: bytes })
    }

    /// Waits for a place for more work of a call that must not be refused any more, even if the line is full. Another
    /// gate limits the number of such calls.
    ///
    /// # Errors
    /// The deadline passed.
    pub async fn reenter(&self, deadline: &Deadline) -> Result<Permit, ServiceError> {
        match timeout_at(deadline.at(), self.places.take(Consumer::current(), 1)).await {
            Ok(place) => Ok(Permit { place: Some(place), _line: None, aside: None, _bytes: None }),
            Err(_) => Err(ServiceError::Deadline("this member had room to continue")),
        }
    }

    /// A place if one is free now.
    ///
    /// # Errors
    /// None is free.
    pub fn try_enter(&self) -> Result<Permit, ServiceError> {
        let take = |pool: &Pool| pool.try_take(Consumer::current(), 1).ok_or_else(|| self.refuse());
        Ok(Permit {
            _line: Some(take(&self.line)?),
            place: Some(take(&self.places)?),
            aside: None,
            _bytes: None,
        })
    }

    /// How many calls have a place.
    pub fn running(&self) -> usize {
        self.places.used()
    }

    /// How many calls wait for one.
    pub fn waiting(&self) -> usize {
        self.line.used().saturating_sub(self.running())
    }

    fn refuse(&self) -> ServiceError {
        overloaded(self.queue)
    }
}

/// Runs `work` on a thread where it may block, with the memory and the meter of the present request. The slot is held until the work is
/// done, even if the caller has stopped waiting, so that running work is counted.
///
/// # Errors
/// Those of the work; the deadline passed before `what`; or the work panicked.
pub async fn blocking<T: Send + 'static>(
    what: &'static str,
    place: Permit,
    deadline: &Deadline,
    work: impl FnOnce() -> Result<T, ServiceError> + Send + 'static,
) -> Result<T, ServiceError> {
    let request = coffer_memory::current();
    let meter = Meter::current();
    let task = tokio::task::spawn_blocking(move || {
        let _place = place;
        let work = || meter.during(work);
        match request {
            Some((account, _)) => account.measure(Mode::Limit, work),
            None => work(),
        }
    });
    match timeout_at(deadline.at(), task).await {
        Err(_) => Err(ServiceError::Deadline(what)),
        Ok(Ok(result)) => result,
        Ok(Err(failed)) => Err(ServiceError::internal(what, &failed)),
    }
}

/// Cancels when it is dropped: with the future of a call, or with the stream of a cursor. What has ended by then is not
/// touched by it.
#[derive(Default)]
pub struct GivenUp(Cancel);

impl GivenUp {
    /// The flag that the read looks at.
    pub fn flag(&self) -> Cancel {
        self.0.clone()
    }
}

impl Drop for GivenUp {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIT_BYTES: usize = 1024;

    #[tokio::test]
    async fn beyond_the_places_calls_wait_and_beyond_the_line_they_are_refused() {
        let gate = Gate::new("writes", 1, 1);
        let deadline = Deadline::after(Duration::from_secs(5));
        let first = gate.enter(0, &deadline).await.unwrap();
        let waiting = tokio::spawn({
            let gate = gate.clone();
            async move { gate.enter(0, &deadline).await.is_ok() }
        });
        while gate.line.used() < 2 {
            tokio::task::yield_now().await;
        }
        assert!(matches!(gate.enter(0, &deadline).await, Err(ServiceError::Overloaded { .. })));
        assert_eq!((gate.running(), gate.waiting()), (1, 1));
        drop(first);
        assert!(waiting.await.unwrap());
        assert!(gate.enter(0, &deadline).await.is_ok());
    }

    #[tokio::test]
    async fn who_waits_past_the_deadline_is_refused() {
        let gate = Gate::new("reads", 1, 1);
        let deadline = Deadline::after(Duration::from_millis(10));
        let _first = gate.enter(0, &deadline).await.unwrap();
        assert!(matches!(gate.enter(0, &deadline).await, Err(ServiceError::Overloaded { .. })));
        assert_eq!(gate.line.used(), 1, "the place in line is given back");
    }

    #[tokio::test]
    async fn a_full_gate_lets_another_consumer_in() {
        let gate = Gate::new("reads", 4, 0);
        let deadline = Deadline::after(Duration::from_secs(5));
        let _all: Vec<_> = std::iter::from_fn(|| gate.try_enter().ok()).collect();
        assert!(gate.enter(0, &deadline).await.is_err());
        assert!(gate.enter_for(Consumer::of(None, "blog"), 0, &deadline).await.is_ok());
    }

    #[tokio::test]
    async fn bytes_are_bounded_over_all_calls() {
        let gate = Gate::new("writes", 10, 0).with_bytes(10 * UNIT_BYTES);
        let deadline = Deadline::after(Duration::from_secs(5));
        let large = gate.enter(8 * UNIT_BYTES, &deadline).await.unwrap();
        assert!(gate.enter(3 * UNIT_BYTES, &deadline).await.is_err());
        let _small = gate.enter(2 * UNIT_BYTES, &deadline).await.unwrap();
        drop(large);
        assert!(gate.enter(3 * UNIT_BYTES, &deadline).await.is_ok());
    }
}
