//! The memory of one request.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use crate::budget::Budget;
use crate::consumer::Consumer;
use crate::meter::Bill;
use crate::scope::Scope;

/// Smaller amounts are not booked, so that most requests never take the budget's lock.
const UNBOOKED: usize = 32 << 10;

/// Why a request must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// It needs more than one request may have, which is this many bytes.
    TooLarge(usize),
    /// Others have the memory. A later attempt can succeed.
    Busy,
    /// Its deadline has passed, or its caller has gone.
    Time,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge(limit) => write!(
                f,
                "the request needs more than {} MiB of memory, which is the limit on this member: split it, use \
                 fewer or smaller values, or raise limits.memory",
                limit >> 20
            ),
            Self::Busy => f.write_str("other requests use the memory of this member; retry later"),
            Self::Time => f.write_str("operation exceeded time limit"),
        }
    }
}

impl std::error::Error for Shortage {}

/// What [`check`](crate::check) may do to measured work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Nothing. The memory still counts, so that others give way.
    Count,
    /// Block its thread, or fail.
    Limit,
    /// The same for want of time alone: its memory is only counted.
    Pace,
}

/// The memory of a request, until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Account(pub(crate) Arc<Holder>);

#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) budget: Budget,
    pub(crate) consumer: Consumer,
    /// Below zero if the request has freed what others allocated.
    held: AtomicIsize,
    /// Its part of the budget's total. Changed under the budget's lock.
    pub(crate) booked: AtomicUsize,
    /// Its deadline, and how long it waits at a time; `None` for memory that is only held.
    pub(crate) waits: Option<(Instant, Duration)>,
    /// Set if the account belongs to the request of a client.
    pub(crate) bill: OnceLock<Bill>,
    is_abandoned: AtomicBool,
    is_exempt: AtomicBool,
    shortage: OnceLock<Shortage>,
}

impl Account {
    pub(crate) fn new(budget: Budget, consumer: Consumer, waits: Option<(Instant, Duration)>) -> Self {
        Self(Arc::new(Holder {
            budget,
            consumer,
            held: AtomicIsize::new(0),
            booked: AtomicUsize::new(0),
            waits,
            bill: OnceLock::new(),
            is_abandoned: AtomicBool::new(false),
            is_exempt: AtomicBool::new(false),
            shortage: OnceLock::new(),
        }))
    }

    /// Makes the account a part of the client's request that has this `bill`. With `None`, its work stays the member's own.
    #[must_use]
    pub fn billed_to(self, bill: Option<Bill>) -> Self {
        if let Some(bill) = bill {
            self.0.bill.get_or_init(|| bill);
        }
        self
    }

    /// Runs `work`, and adds what this thread has allocated and not freed meanwhile.
    pub fn measure<T>(&self, mode: Mode, work: impl FnOnce() -> T) -> T {
        let _scope = Scope::enter(Some((self.clone(), mode)));
        work()
    }

    /// Whose share it uses.
    pub fn consumer(&self) -> Consumer {
        self.0.consumer
    }

    /// Its bytes, as of the last check.
    pub fn held(&self) -> usize {
        usize::try_from(self.0.held.load(Relaxed)).unwrap_or(0)
    }

    /// Sets its bytes without waiting: for memory that exists already, or that was passed on.
    pub fn set(&self, bytes: usize) {
        self.0.held.store(bytes.cast_signed(), Relaxed);
        self.book();
    }

    /// Why a check has failed, if one has.
    pub fn shortage(&self) -> Option<Shortage> {
        self.0.shortage.get().copied()
    }

    /// Ends its waiting and its work, because its caller has gone.
    pub fn abandon(&self) {
        self.0.is_abandoned.store(true, Relaxed);
    }

    /// From now on it is only counted, and others get the turn: for a request that must not fail any more.
    pub fn exempt(&self) {
        self.0.is_exempt.store(true, Relaxed);
        if self.0.booked.load(Relaxed) > 0 {
            self.0.budget.pass_turn(&self.0);
        }
    }

    pub(crate) fn add(&self, bytes: isize) {
        self.0.held.fetch_add(bytes, Relaxed);
    }

    /// Reports to the budget how much memory this account holds.
    pub(crate) fn book(&self) {
        let held = Some(self.held()).filter(|held| *held > UNBOOKED).unwrap_or(0);
        if held != self.0.booked.load(Relaxed) {
            self.0.budget.book(&self.0, held);
        }
    }

    /// Waits until there is room for what it holds, and for `more`.
    pub(crate) fn claim(&self, more: usize) -> Result<(), Shortage> {
        if let Some(shortage) = self.shortage() {
            return Err(shortage);
        }
        if self.0.is_exempt.load(Relaxed) {
            self.book();
            return Ok(());
        }
        let claimed = self.0.budget.claim(&self.0, self.held(), more);
        claimed.map_err(|shortage| *self.0.shortage.get_or_init(|| shortage))
    }

    /// Fails if its time is over.
    pub(crate) fn check_time(&self, now: Instant) -> Result<(), Shortage> {
        if self.0.is_over(now) && !self.0.is_exempt.load(Relaxed) {
            return Err(*self.0.shortage.get_or_init(|| Shortage::Time));
        }
        Ok(())
    }
}

impl Holder {
    /// Whether it may go on waiting, as it has `since` then.
    pub(crate) fn may_wait(&self, since: Instant) -> bool {
        let now = Instant::now();
        !self.is_over(now) && self.waits.is_some_and(|(_, timeout)| now - since < timeout)
    }

    fn is_over(&self, now: Instant) -> bool {
        self.is_abandoned.load(Relaxed) || self.waits.is_some_and(|(deadline, _)| now >= deadline)
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        if self.booked.load(Relaxed) > 0 {
            self.budget.book(self, 0);
        }
    }
}
