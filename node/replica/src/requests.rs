//! Runs client requests within limits on memory and threads, so that they can't starve each other or Raft.
//!
//! Invariants:
//! - The runtime's worker threads, which also run Raft, do only [light](Weight::Light) work, whose cost is bounded by
//!   the size of the request.
//! - The memory of every request is measured. A request that was refused memory, or was interrupted at its deadline,
//!   fails even if its own code has swallowed that error.
//! - Requests that wait for memory occupy at most half of the threads and of the read slots, so that other requests can
//!   finish and free memory.

use std::future::poll_fn;
use std::pin::pin;
use std::task::ready;

use coffer_document::DocumentError;
use coffer_memory::{Account, Bill, Budget, Consumer, Mode, Pool, Shortage};

use crate::error::ServiceError;
use crate::gate::overloaded;
use crate::limits::Limits;
use crate::time::Deadline;

/// The maximum number of heavy requests that compute at once. Each needs one of the runtime's 512 blocking threads,
/// which Raft needs too.
const THREADS: usize = 64;

/// How much work a request can do in its own future, before it hands over to a blocking thread. This decides where the
/// future is polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// A fraction of a millisecond and little memory. The request runs on the runtime's worker threads.
    Light,
    /// Any amount. The request is polled on a thread that may block, and its memory is limited.
    Heavy,
}

impl Weight {
    /// The weight of the request that the current thread works for; `Light` outside of a request.
    pub fn current() -> Self {
        match coffer_memory::current() {
            Some((_, Mode::Limit | Mode::Pace)) => Self::Heavy,
            Some((_, Mode::Count)) | None => Self::Light,
        }
    }
}

/// The memory budget and the threads that all client requests share. Clones refer to the same budget and threads.
#[derive(Clone)]
pub struct Requests {
    memory: Budget,
    threads: Pool,
    limits: Limits,
}

/// Abandons a request's account when the request's future is dropped, so that its work on blocking threads stops
/// instead of computing or waiting for memory for a caller that has gone.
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

    /// The memory budget of all requests.
    pub fn memory(&self) -> &Budget {
        &self.memory
    }

    /// Runs `work` as a request of `consumer`, and measures its memory. `bytes` is the size of the request's message,
    /// which counts from the start. The request gets a [`Bill`], so it passes the gate of each tenant whose database it uses,
    /// and is billed there. `consumer` only selects its share of memory and threads.
    ///
    /// # Errors
    /// The error of `work`. If the request was refused memory or interrupted at its deadline, the error for that
    /// replaces any result of `work`.
    pub async fn run<T>(
        &self,
        consumer: Consumer,
        weight: Weight,
        bytes: usize,
        deadline: &Deadline,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let account = self.account(consumer, deadline).billed_to(Some(self.new_bill()));
        self.run_in(account, weight, bytes, deadline, work).await
    }

    /// An empty bill, for a request whose pieces run with [`Requests::run_piece`].
    pub fn new_bill(&self) -> Bill {
        Bill::new(&self.memory)
    }

    /// Like [`Requests::run`], for one piece of a streamed request. All pieces share the `bill`, so the request counts once.
    ///
    /// # Errors
    /// As [`Requests::run`].
    pub async fn run_piece<T>(
        &self,
        (consumer, bill): (Consumer, &Bill),
        weight: Weight,
        bytes: usize,
        deadline: &Deadline,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let account = self.account(consumer, deadline).billed_to(Some(bill.clone()));
        let result = self.run_in(account, weight, bytes, deadline, work).await;
        // A stream can last for months, so its time is paid as it goes.
        bill.pay_time();
        result
    }

    /// Like [`Requests::run`], for work on the member's own behalf, which no tenant's state refuses and no tenant pays for.
    ///
    /// # Errors
    /// As [`Requests::run`].
    pub async fn run_as_member<T>(
        &self,
        consumer: Consumer,
        weight: Weight,
        bytes: usize,
        deadline: &Deadline,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        self.run_in(self.account(consumer, deadline), weight, bytes, deadline, work).await
    }

    async fn run_in<T>(
        &self,
        account: Account,
        weight: Weight,
        bytes: usize,
        deadline: &Deadline,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let account = Abandon(account);
        account.0.set(bytes);
        let result = self.measure(&account.0, weight, || {}, work).await;
        account.0.shortage().map_or(result, |shortage| Err(refusal(shortage, deadline)))
    }

    /// Like [`Requests::run`], for a write, which passes what it allocates on to Raft. Other threads free that memory,
    /// so the count is reset after each poll, and only what the write needs between two waits is limited. `bill` is that of the
    /// request that has begun the write.
    ///
    /// # Errors
    /// The write was refused memory, or was interrupted at its deadline. The output of `work` is then discarded.
    pub async fn run_write<T>(
        &self,
        (consumer, bill): (Consumer, Option<Bill>),
        weight: Weight,
        deadline: &Deadline,
        work: impl Future<Output = T>,
    ) -> Result<T, ServiceError> {
        let account = self.account(consumer, deadline).billed_to(bill);
        let result = self.measure(&account, weight, || account.set(0), work).await;
        account.shortage().map_or(Ok(result), |shortage| Err(refusal(shortage, deadline)))
    }

    /// Opens the memory account of a request. A single wait for memory lasts at most the default timeout of a call.
    fn account(&self, consumer: Consumer, deadline: &Deadline) -> Account {
        self.memory.account(consumer, deadline.at().into_std(), self.limits.default_deadline)
    }

    /// Polls `work` to completion, books its allocations to `account`, and calls `after_poll` after each poll. Heavy
    /// work takes a thread from the pool for each poll, so it holds none while it awaits something.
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

/// Converts the reason why a request got no more memory or time into the error for its client.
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
