//! Which account the present thread works for, and the checks of that work.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use crate::account::{Account, Mode, Shortage};
use crate::allocator;
use crate::budget::{POLL, SMALL};
use crate::meter::Bill;
use crate::processors::{SLICE, thread_time};

/// The budget is asked whenever a thread has allocated or freed this much.
const STEP: usize = 256 << 10;

/// The clock is read once in so many checks.
const TICKS: u32 = 64;

/// How long work that is over its share keeps a processor from threads that have woken. The kernel would leave it milliseconds.
const YIELD_INTERVAL: Duration = Duration::from_micros(100);

/// Processor time that is not paid for yet.
#[derive(Clone, Copy)]
struct Slice {
    began: Instant,
    /// The thread's processor time then.
    before: Duration,
    /// Only if its consumer was over its share.
    next_yield: Option<Instant>,
}

thread_local! {
    static CURRENT: RefCell<Option<(Account, Mode)>> = const { RefCell::new(None) };
    /// The allocator's count when the account last got it.
    static SEEN: Cell<isize> = const { Cell::new(0) };
    /// The change of that count from which [`check`] asks; 0 after a shortage.
    static SLACK: Cell<usize> = const { Cell::new(usize::MAX) };
    /// The checks until the clock is read.
    static TICKS_LEFT: Cell<u32> = const { Cell::new(TICKS) };
    static UNPAID: Cell<Option<Slice>> = const { Cell::new(None) };
    /// The thread's processor time when the present work began to be billed to tenants; `None` while it is billed to none.
    static BILLED_SINCE: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Restores the enclosing work when it is dropped.
pub(crate) struct Scope {
    outer: Option<(Account, Mode)>,
    ticks_left: u32,
    unpaid: Option<Slice>,
}

impl Scope {
    pub(crate) fn enter(inner: Option<(Account, Mode)>) -> Self {
        Self { outer: switch(inner), ticks_left: TICKS_LEFT.replace(TICKS), unpaid: UNPAID.take() }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        TICKS_LEFT.set(self.ticks_left);
        let unpaid = UNPAID.replace(self.unpaid);
        if let Some((account, _)) = switch(self.outer.take()) {
            account.book();
            // The consumer's other work waits for it.
            if let Some(slice) = unpaid {
                charge(&account, slice.before, Instant::now(), false);
            }
        }
    }
}

fn switch(next: Option<(Account, Mode)>) -> Option<(Account, Mode)> {
    SLACK.set(match &next {
        None => usize::MAX,
        Some((account, Mode::Limit | Mode::Pace)) if account.shortage().is_some() => 0,
        Some(_) => STEP,
    });
    let is_billed =
        next.as_ref().and_then(|(account, _)| account.0.bill.get()).is_some_and(Bill::has_tenants);
    let last = CURRENT.replace(next);
    let bytes = take_unseen();
    // Reading this clock is a system call, which requests without a tenant don't pay for.
    if is_billed || BILLED_SINCE.get().is_some() {
        let now = thread_time();
        if let Some(since) = BILLED_SINCE.replace(is_billed.then_some(now))
            && let Some(bill) = last.as_ref().and_then(|(account, _)| account.0.bill.get())
        {
            bill.add_time(now.saturating_sub(since));
        }
    }
    last.inspect(|(account, _)| account.add(bytes))
}

/// Begins to count this thread's processor time for the present bill, unless that time is counted already.
pub(crate) fn start_billed_time() {
    if BILLED_SINCE.get().is_none() {
        BILLED_SINCE.set(Some(thread_time()));
    }
}

pub(crate) fn current_bill() -> Option<Bill> {
    CURRENT.with_borrow(|current| current.as_ref()?.0.0.bill.get().cloned())
}

fn unseen() -> isize {
    allocator::net().wrapping_sub(SEEN.get())
}

fn take_unseen() -> isize {
    allocator::net().wrapping_sub(SEEN.replace(allocator::net()))
}

/// The account that this thread works for.
pub fn current() -> Option<(Account, Mode)> {
    CURRENT.with_borrow(Clone::clone)
}

/// Why a check of the present work has failed, if one has.
pub fn shortage() -> Option<Shortage> {
    CURRENT.with_borrow(|current| current.as_ref()?.0.shortage())
}

/// Books what the present work has allocated and computed, and waits if that is too much. Cheap enough for every value. The
/// caller must hold no lock that other requests need.
///
/// # Errors
/// The work must end.
#[inline]
pub fn check() -> Result<(), Shortage> {
    match TICKS_LEFT.get() {
        0 => tick()?,
        left => TICKS_LEFT.set(left - 1),
    }
    if unseen().unsigned_abs() < SLACK.get() { Ok(()) } else { claim(0) }
}

/// As [`check`], before `bytes` are allocated at once.
///
/// # Errors
/// The work must end.
#[inline]
pub fn reserve(bytes: usize) -> Result<(), Shortage> {
    if bytes < STEP { check() } else { claim(bytes) }
}

#[cold]
fn claim(more: usize) -> Result<(), Shortage> {
    let Some((account, mode)) = current() else { return Ok(()) };
    account.add(take_unseen());
    match mode {
        Mode::Count => account.book(),
        Mode::Pace => {
            account.book();
            account.shortage().map_or(Ok(()), Err)?;
        }
        Mode::Limit => account.claim(more).inspect_err(|_| SLACK.set(0))?,
    }
    Ok(())
}

#[cold]
fn tick() -> Result<(), Shortage> {
    TICKS_LEFT.set(TICKS);
    CURRENT.with_borrow(|current| match current {
        Some((account, Mode::Limit | Mode::Pace)) => pace(account).inspect_err(|_| SLACK.set(0)),
        Some((_, Mode::Count)) | None => Ok(()),
    })
}

/// Ends the work at its deadline, and pays for its last slice if others have requests.
fn pace(account: &Account) -> Result<(), Shortage> {
    let holder = &account.0;
    let now = Instant::now();
    account.check_time(now)?;
    let is_contested = |now| holder.budget.processors().are_contested(holder.consumer, now);
    match UNPAID.get() {
        _ if !is_contested(now) => UNPAID.set(None),
        Some(slice) if now - slice.began < SLICE => {
            if slice.next_yield.is_some_and(|at| at <= now) {
                std::thread::yield_now();
                UNPAID.set(Some(Slice { next_yield: Some(Instant::now() + YIELD_INTERVAL), ..slice }));
            }
        }
        unpaid => {
            let paid_at =
                unpaid.map_or(now, |slice| charge(account, slice.before, now, holder.may_wait(now)));
            let mut time = now;
            while time < paid_at && holder.may_wait(now) && is_contested(time) {
                #[expect(clippy::disallowed_methods, reason = "the time itself is what it waits for")]
                std::thread::sleep(POLL.min(paid_at - time));
                time = Instant::now();
            }
            let next_yield = (paid_at > now).then_some(time);
            UNPAID.set(Some(Slice { began: time, before: thread_time(), next_yield }));
        }
    }
    Ok(())
}

/// Books the processor time of this thread since it was at `before`.
fn charge(account: &Account, before: Duration, now: Instant, pays: bool) -> Instant {
    account.0.budget.processors().charge(account.consumer(), thread_time().saturating_sub(before), now, pays)
}

/// Counts `bytes` that another thread or a library has allocated for the present work; negative when they go.
pub fn adopt(bytes: isize) {
    allocator::add(bytes);
}

/// The bytes of the request that this thread works for.
pub fn held() -> usize {
    CURRENT.with_borrow(|current| {
        current.as_ref().map_or(0, |(account, _)| account.held().saturating_add_signed(unseen()))
    })
}

/// Whether the present work holds so much that a copy of a part of it should be [reserved](reserve).
pub fn is_large() -> bool {
    held() > SMALL
}

/// Whether the present work should move data to the disk, because memory is running out.
pub fn is_scarce() -> bool {
    current().is_some_and(|(account, _)| account.0.budget.is_scarce())
}

/// Runs `work` outside of any account: for state that all requests share.
pub fn exempt<T>(work: impl FnOnce() -> T) -> T {
    let _scope = Scope::enter(None);
    work()
}
