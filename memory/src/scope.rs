//! Which account the present thread works for, and the checks of that work.

use std::cell::{Cell, RefCell};

use crate::account::{Account, Mode, Shortage};
use crate::allocator;
use crate::budget::SMALL;

/// The budget is asked whenever a thread has allocated or freed this much.
const STEP: usize = 256 << 10;

thread_local! {
    static CURRENT: RefCell<Option<(Account, Mode)>> = const { RefCell::new(None) };
    /// The allocator's count when the account last got it.
    static SEEN: Cell<isize> = const { Cell::new(0) };
    /// The change of that count from which [`check`] asks; 0 after a shortage.
    static SLACK: Cell<usize> = const { Cell::new(usize::MAX) };
}

/// Restores the account of the enclosing work when it is dropped.
pub(crate) struct Scope(Option<(Account, Mode)>);

impl Scope {
    pub(crate) fn enter(inner: Option<(Account, Mode)>) -> Self {
        Self(switch(inner))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        if let Some((account, _)) = switch(self.0.take()) {
            account.book();
        }
    }
}

fn switch(next: Option<(Account, Mode)>) -> Option<(Account, Mode)> {
    SLACK.set(match &next {
        None => usize::MAX,
        Some((account, Mode::Limit)) if account.shortage().is_some() => 0,
        Some(_) => STEP,
    });
    let (last, bytes) = (CURRENT.replace(next), take_unseen());
    last.inspect(|(account, _)| account.add(bytes))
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

/// Books what the present work has allocated, and waits if that is too much. Cheap enough for every value. The caller
/// must hold no lock that other requests need.
///
/// # Errors
/// The work must end.
#[inline]
pub fn check() -> Result<(), Shortage> {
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
        Mode::Limit => account.claim(more).inspect_err(|_| SLACK.set(0))?,
    }
    Ok(())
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
