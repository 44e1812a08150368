//! How many calls run at once, how many wait, and how many bytes they hold.

use std::sync::Arc;
use std::time::Duration;

use coffer_memory::Mode;
use coffer_storage::Cancel;
use coffer_storage::meter::Meter;
use metrics::counter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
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

/// Bytes are counted in units of this size.
const UNIT_BYTES: usize = 1024;

/// A number of places, and a line of bounded length before them.
#[derive(Clone, Debug)]
pub struct Gate {
    queue: &'static str,
    /// The sizes of `places` and of `line`.
    sizes: (usize, usize),
    places: Arc<Semaphore>,
    line: Arc<Semaphore>,
    /// A second line, for calls that [stand aside](Permit::stand_aside).
    aside: Arc<Semaphore>,
    bytes: Option<Arc<Semaphore>>,
}

/// A place; given back when it is dropped.
#[derive(Debug)]
pub struct Permit {
    /// `None` while its call stands aside.
    place: Option<OwnedSemaphorePermit>,
    _line: Option<OwnedSemaphorePermit>,
    /// Until it has moved to that line.
    aside: Option<Arc<Semaphore>>,
    _bytes: Option<OwnedSemaphorePermit>,
}

impl Permit {
    /// Leaves its place, also in the line, to others while the call waits for a lock.
    ///
    /// # Errors
    /// As many calls as the line has room for are waiting already.
    pub async fn stand_aside<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, ServiceError> {
        if let Some(aside) = &self.aside {
            self._line = Some(aside.clone().try_acquire_owned().map_err(|_| overloaded("locked_writes"))?);
            self.aside = None;
        }
        let places = self.place.take().map(|place| place.semaphore().clone());
        let waited = wait.await;
        if let Some(places) = places {
            self.place = places.acquire_owned().await.ok();
        }
        Ok(waited)
    }
}

impl Gate {
    /// `places` calls at once, `line` more that wait; `queue` is the name in metrics.
    pub fn new(queue: &'static str, places: usize, line: usize) -> Self {
        let all = places.saturating_add(line).min(Semaphore::MAX_PERMITS);
        let places = places.min(Semaphore::MAX_PERMITS);
        Self {
            queue,
            sizes: (places, all),
            places: Arc::new(Semaphore::new(places)),
            line: Arc::new(Semaphore::new(all)),
            aside: Arc::new(Semaphore::new(all)),
            bytes: None,
        }
    }

    /// The same with a bound on the bytes of all calls, those in line included.
    #[must_use]
    pub fn with_bytes(mut self, bytes: usize) -> Self {
        self.bytes = Some(Arc::new(Semaphore::new((bytes / UNIT_BYTES).min(Semaphore::MAX_PERMITS))));
        self
    }

    /// Waits for a place for a call that holds `bytes`.
    ///
    /// # Errors
    /// The line is full, the bytes are used up, or no place came free before the deadline.
    pub async fn enter(&self, bytes: usize, deadline: &Deadline) -> Result<Permit, ServiceError> {
        let line = self.line.clone().try_acquire_owned().map_err(|_| self.refuse())?;
        let bytes = match &self.bytes {
            None => None,
            Some(budget) => {
                let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
                Some(budget.clone().try_acquire_many_owned(units).map_err(|_| self.refuse())?)
            }
        };
        // No timer if a place is free. It overtakes nobody: tokio gives free places to those who wait.
        if let Ok(place) = self.places.clone().try_acquire_owned() {
            return Ok(Permit {
                place: Some(place),
                _line: Some(line),
                aside: Some(self.aside.clone()),
                _bytes: bytes,
            });
        }
        match timeout_at(deadline.at(), self.places.clone().acquire_owned()).await {
            Ok(Ok(place)) => Ok(Permit {
                place: Some(place),
                _line: Some(line),
                aside: Some(self.aside.clone()),
                _bytes: bytes,
            }),
            Ok(Err(_)) | Err(_) => Err(self.refuse()),
        }
    }

    /// Waits for a place for more work of a call that must not be refused any more, even if the line is full. Another
    /// gate limits the number of such calls.
    ///
    /// # Errors
    /// The deadline passed.
    pub async fn reenter(&self, deadline: &Deadline) -> Result<Permit, ServiceError> {
        match timeout_at(deadline.at(), self.places.clone().acquire_owned()).await {
            Ok(Ok(place)) => Ok(Permit { place: Some(place), _line: None, aside: None, _bytes: None }),
            Ok(Err(_)) | Err(_) => Err(ServiceError::Deadline("this member had room to continue")),
        }
    }

    /// A place if one is free now.
    ///
    /// # Errors
    /// None is free.
    pub fn try_enter(&self) -> Result<Permit, ServiceError> {
        let line = self.line.clone().try_acquire_owned().map_err(|_| self.refuse())?;
        let place = self.places.clone().try_acquire_owned().map_err(|_| self.refuse())?;
        Ok(Permit { place: Some(place), _line: Some(line), aside: None, _bytes: None })
    }

    /// How many calls have a place.
    pub fn running(&self) -> usize {
        self.sizes.0 - self.places.available_permits()
    }

    /// How many calls wait for one.
    pub fn waiting(&self) -> usize {
        (self.sizes.1 - self.line.available_permits()).saturating_sub(self.running())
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
    let (request, meter) = (coffer_memory::current(), Meter::current());
    let task = tokio::task::spawn_blocking(move || {
        let (_place, work) = (place, || meter.during(work));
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

    #[tokio::test]
    async fn beyond_the_places_calls_wait_and_beyond_the_line_they_are_refused() {
        let gate = Gate::new("writes", 1, 1);
        let deadline = Deadline::after(Duration::from_secs(5));
        let first = gate.enter(0, &deadline).await.unwrap();
        let waiting = tokio::spawn({
            let gate = gate.clone();
            async move { gate.enter(0, &deadline).await.is_ok() }
        });
        while gate.line.available_permits() > 0 {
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
        assert_eq!(gate.line.available_permits(), 1, "the place in line is given back");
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
