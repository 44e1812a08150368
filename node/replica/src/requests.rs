//! Runs the requests of clients so that they can't hurt each other, or Raft.
//!
//! Invariants:
//! - The threads that also run Raft only do [light](Weight::Light) work, which the size of a request limits.
//! - The memory of every request is measured. One that was refused memory, or was interrupted at its deadline, fails, whatever its work has made of the error.
//! - Those that wait for memory take at most half of the threads and of the read slots, so the others can free it.

use std::future::poll_fn;
use std::pin::pin;
use std::task::ready;

use coffer_document::DocumentError;
use coffer_memory::{Account, Budget, Consumer, Mode, Pool, Shortage};

use crate::error::ServiceError;
use crate::gate::overloaded;
use crate::member::Limits;
use crate::time::Deadline;

/// Heavy requests that compute at once. Each needs one of the runtime's 512 blocking threads, which Raft needs too.
const THREADS: usize = 64;

/// What a request can cost before it reaches a thread where it may block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// A fraction of a millisecond, and little memory.
    Light,
    /// Anything.
    Heavy,
}

impl Weight {
    /// That of the request that this thread works for.
    pub fn current() -> Self {
        match coffer_memory::current() {
            Some((_, Mode::Limit | Mode::Pace)) => Self::Heavy,
            Some((_, Mode::Count)) | None => Self::Light,
        }
    }
}

/// The memory and the threads of all requests. Clones share them.
#[derive(Clone)]
pub struct Requests {
    memory: Budget,
    threads: Pool,
    limits: Limits,
}

/// Ends the waiting of a request's blocking work when its future is dropped.
struct Abandon(Account);

impl Drop for Abandon {
    fn drop(&mut self) {
        self.0.abandon();
    }
}

impl Requests {
    pub(crate) fn new(limits: Limits) -> Self {
        let memory = Budget::new(limits.request_memory, limits.max_concurrent_reads.min(THREADS) / 2);
        Self { memory, threads: Pool::new(THREADS), limits }
    }

    /// Their budget.
    pub fn memory(&self) -> &Budget {
        &self.memory
    }

    /// Runs a request whose message has `bytes` bytes.
    ///
    /// # Errors
    /// Those of `work`; or it needs more memory than it can get.
    pub async fn run<T>(
        &self,
        consumer: Consumer,
        weight: Weight,
        bytes: usize,
        deadline: &Deadline,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let account = Abandon(self.account(consumer, deadline));
        account.0.set(bytes);
        self.memory.meter().count_operation(consumer);
        let result = self.measure(&account.0, weight, || {}, work).await;
        account.0.shortage().map_or(result, |shortage| Err(refusal(shortage, deadline)))
    }

    /// As [`Requests::run`], for work that passes what it builds on to Raft. Other threads free that, so only what it
    /// needs between two waits counts.
    ///
    /// # Errors
    /// That it needs more memory than it can get, or was interrupted at its deadline.
    pub async fn run_write<T>(
        &self,
        consumer: Consumer,
        weight: Weight,
        deadline: &Deadline,
        work: impl Future<Output = T>,
    ) -> Result<T, ServiceError> {
        let account = self.account(consumer, deadline);
        let result = self.measure(&account, weight, || account.set(0), work).await;
        account.shortage().map_or(Ok(result), |shortage| Err(refusal(shortage, deadline)))
    }

    fn account(&self, consumer: Consumer, deadline: &Deadline) -> Account {
        self.memory.account(consumer, deadline.at().into_std(), self.limits.default_deadline)
    }

    async fn measure<T>(
        &self,
        account: &Account,
        weight: Weight,
        after_poll: impl Fn(),
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        let mut queued = None;
        poll_fn(|context| {
            let polled = match weight {
                Weight::Light => account.measure(Mode::Count, || work.as_mut().poll(context)),
                Weight::Heavy => {
                    let thread =
                        queued.get_or_insert_with(|| Box::pin(self.threads.take(account.consumer(), 1)));
                    let _thread = ready!(thread.as_mut().poll(context));
                    queued = None;
                    coffer_storage::blocking(|| account.measure(Mode::Limit, || work.as_mut().poll(context)))
                }
            };
            after_poll();
            polled
        })
        .await
    }
}

/// The error of a request that got no more memory or time.
pub fn refusal(shortage: Shortage, deadline: &Deadline) -> ServiceError {
    match shortage {
        Shortage::TooLarge(_) => DocumentError::from(shortage).into(),
        Shortage::Busy if deadline.is_over() => {
            ServiceError::Deadline("this member had memory for the request")
        }
        Shortage::Time => ServiceError::Deadline("the request was evaluated"),
        Shortage::Busy => overloaded("large_requests"),
    }
}
