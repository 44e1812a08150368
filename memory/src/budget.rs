//! Decides which request gets memory, which waits, and which is refused.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use crate::account::{Account, Holder, Shortage};

/// What a request may hold without asking: a first batch, or some thousand decoded values.
pub(crate) const SMALL: usize = 2 << 20;

/// The same while the budget is exceeded, since a thousand small requests add up.
const TINY: usize = 512 << 10;

/// How soon a waiting request notices its deadline, or that it was abandoned.
const POLL: Duration = Duration::from_millis(50);

/// Fewer freed bytes are not worth returning to the system.
const MIN_PURGED: usize = 32 << 20;

/// The memory of all requests together. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

/// The state of a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The bytes that requests hold.
    pub bytes: usize,
    /// The requests that wait for more.
    pub waiting: usize,
}

#[derive(Debug)]
struct Shared {
    limit: usize,
    max_waiting: usize,
    state: Mutex<State>,
    changed: Condvar,
    purge: OnceLock<fn()>,
}

#[derive(Debug, Default)]
struct State {
    total: usize,
    /// Given back since the last purge. The allocator may still have it.
    freed: usize,
    turn: Option<Turn>,
    /// The accounts that wait, and their bytes; the oldest first.
    waiting: VecDeque<(usize, usize)>,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    account: usize,
    bytes: usize,
    /// What it held when it got the turn. It passes it on when it is back there.
    before: usize,
}

fn id(holder: &Holder) -> usize {
    std::ptr::from_ref(holder).addr()
}

impl Budget {
    /// A budget of `limit` bytes, for which at most `max_waiting` requests wait.
    pub fn new(limit: usize, max_waiting: usize) -> Self {
        let (state, changed, purge) = Default::default();
        Self(Arc::new(Shared { limit, max_waiting, state, changed, purge }))
    }

    /// A budget that never runs out.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX / 4, 0)
    }

    /// Sets the function that makes the allocator return its free memory to the system. It is called when free and used
    /// memory together exceed the budget.
    pub fn set_purge(&self, purge: fn()) {
        self.0.purge.get_or_init(|| purge);
    }

    /// The account of a request that waits for `patience` at a time, and not beyond `deadline`.
    pub fn account(&self, deadline: Instant, patience: Duration) -> Account {
        Account::new(self.clone(), Some((deadline, patience)))
    }

    /// An account with `bytes` that exist already. It never waits.
    pub fn hold(&self, bytes: usize) -> Account {
        let account = Account::new(self.clone(), None);
        account.set(bytes);
        account
    }

    /// Its bytes.
    pub fn limit(&self) -> usize {
        self.0.limit
    }

    /// The bytes that requests share without taking turns.
    pub fn shared(&self) -> usize {
        self.0.limit / 4
    }

    /// Its present state.
    pub fn usage(&self) -> Usage {
        let state = self.state();
        Usage { bytes: state.total, waiting: state.waiting.len() }
    }

    /// Ends all waiting, now and later.
    pub fn close(&self) {
        self.state().is_closed = true;
        self.0.changed.notify_all();
    }

    /// Whether work that can use the disk should, before it has to wait.
    pub(crate) fn is_scarce(&self) -> bool {
        self.state().total > self.shared() / 4 * 3
    }

    pub(crate) fn book(&self, holder: &Holder, bytes: usize) {
        let mut state = self.state();
        self.set(&mut state, holder, bytes);
        self.purge(state);
    }

    pub(crate) fn pass_turn(&self, holder: &Holder) {
        if self.state().turn.take_if(|turn| turn.account == id(holder)).is_some() {
            self.0.changed.notify_all();
        }
    }

    /// Books `held`, which is allocated already, and waits until there is room for it and `more`.
    pub(crate) fn claim(&self, holder: &Holder, held: usize, more: usize) -> Result<(), Shortage> {
        let (account, wanted) = (id(holder), held.saturating_add(more));
        let mut state = self.state();
        let grows = wanted > holder.booked.load(Relaxed);
        self.set(&mut state, holder, held);
        let largest = self.0.limit - self.shared();
        if wanted > largest {
            return Err(Shortage::TooLarge(largest));
        }
        let is_small = wanted <= if state.total <= self.0.limit { SMALL } else { TINY };
        if grows && !is_small && !self.admit(&mut state, account, held, more) {
            let waiting: usize = state.waiting.iter().map(|(_, bytes)| bytes).sum();
            if state.waiting.len() >= self.0.max_waiting || waiting + held > self.0.limit / 3 {
                return Err(Shortage::Busy);
            }
            state.waiting.push_back((account, held));
            // The one with the turn doesn't wait for those that wait.
            self.0.changed.notify_all();
            let (mut is_admitted, since) = (false, Instant::now());
            while !is_admitted && !state.is_closed && is_patient(holder, since) {
                state = self.0.changed.wait_timeout(state, POLL).unwrap_or_else(PoisonError::into_inner).0;
                is_admitted = self.admit(&mut state, account, held, more);
            }
            state.waiting.retain(|(other, _)| *other != account);
            if !is_admitted {
                return Err(Shortage::Busy);
            }
        }
        self.set(&mut state, holder, wanted);
        self.purge(state);
        Ok(())
    }

    /// Whether an account may go on, if necessary by taking the turn.
    fn admit(&self, state: &mut State, account: usize, held: usize, more: usize) -> bool {
        let total = state.total + more;
        let fits = total <= self.0.limit;
        match state.turn {
            Some(turn) if turn.account != account => return fits && total - turn.bytes <= self.shared(),
            Some(_) => {}
            None if total <= self.shared() => return true,
            None if state.waiting.front().is_some_and(|(first, _)| *first != account) => return false,
            None => state.turn = Some(Turn { account, bytes: held, before: held }),
        }
        let waiting = state.waiting.iter().filter(|(other, _)| *other != account).map(|(_, bytes)| bytes);
        fits || state.total.saturating_sub(held + waiting.sum::<usize>()) <= self.shared()
    }

    fn set(&self, state: &mut State, holder: &Holder, bytes: usize) {
        let before = holder.booked.swap(bytes, Relaxed);
        state.total = state.total - before + bytes;
        state.freed += before.saturating_sub(bytes);
        if let Some(turn) = state.turn.as_mut().filter(|turn| turn.account == id(holder)) {
            turn.bytes = bytes;
            if bytes == 0 || (bytes < before && bytes <= turn.before.max(SMALL)) {
                state.turn = None;
            }
        }
        if bytes < before && !state.waiting.is_empty() {
            self.0.changed.notify_all();
        }
    }

    fn purge(&self, mut state: MutexGuard<'_, State>) {
        if state.freed >= MIN_PURGED && state.total + state.freed > self.0.limit {
            state.freed = 0;
            drop(state);
            self.0.purge.get().inspect(|purge| purge());
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_patient(holder: &Holder, since: Instant) -> bool {
    let has_time = |(deadline, patience)| Instant::now() < deadline && since.elapsed() < patience;
    !holder.is_abandoned.load(Relaxed) && holder.waits.is_some_and(has_time)
}
