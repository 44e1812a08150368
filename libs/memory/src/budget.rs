//! Decides which request gets memory, which waits, and which is refused.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::account::{Account, Holder, Shortage};
use crate::consumer::Consumer;
use crate::meter::Meter;
use crate::processors::Processors;

/// What a request may hold without asking: a first batch, or some thousand decoded values.
pub(crate) const SMALL: usize = 2 << 20;

/// The same while the budget is exceeded, since a thousand small requests add up.
const TINY: usize = 512 << 10;

/// How soon a waiting request notices its deadline, or that it was abandoned.
pub(crate) const POLL: Duration = Duration::from_millis(50);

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

/// The process whose requests have a budget. It also has memory that nobody books: messages in transfer, stacks, free pages.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// The bytes that it may have besides the budget.
    pub other_parts: usize,
    /// Reads the bytes that it has, by the system's count.
    pub resident: fn() -> usize,
    /// Makes the allocator return its free memory to the system.
    pub purge: fn(),
}

#[derive(Debug)]
struct Shared {
    limit: usize,
    max_waiting: usize,
    state: Mutex<State>,
    changed: Condvar,
    process: OnceLock<Process>,
    processors: Processors,
    meter: Meter,
}

#[derive(Debug, Default)]
struct State {
    total: usize,
    /// Its parts that are not zero.
    consumers: BTreeMap<Consumer, usize>,
    /// Given back since the last purge. The allocator may still have it.
    freed: usize,
    turn: Option<Turn>,
    /// The consumer that has had it last.
    last_turn: Option<Consumer>,
    /// The oldest first.
    waiting: VecDeque<Claim>,
    is_closed: bool,
}

/// An account that wants more than the bytes that it holds.
#[derive(Clone, Copy, Debug)]
struct Claim {
    account: usize,
    consumer: Consumer,
    held: usize,
}

#[derive(Clone, Copy, Debug)]
struct Turn {
    account: usize,
    bytes: usize,
    /// What it held when it got the turn. It passes it on when it is back there.
    before: usize,
    /// Whether the process was close to its limit when the turn last grew.
    is_process_full: bool,
}

fn id(holder: &Holder) -> usize {
    std::ptr::from_ref(holder).addr()
}

impl Budget {
    /// A budget of `limit` bytes, for which at most `max_waiting` requests wait.
    pub fn new(limit: usize, max_waiting: usize) -> Self {
        let (state, changed, process, meter) = Default::default();
        Self(Arc::new(Shared {
            limit,
            max_waiting,
            state,
            changed,
            process,
            processors: Processors::new(),
            meter,
        }))
    }

    /// A budget that never runs out.
    pub fn unlimited() -> Self {
        Self::new(usize::MAX / 4, 0)
    }

    /// Lets it keep the whole of `process` within bounds, and not only what is booked.
    pub fn set_process(&self, process: Process) {
        self.0.process.get_or_init(|| process);
    }

    /// The account of a request that waits for `timeout` at a time, and ends at `deadline`.
    pub fn account(&self, consumer: Consumer, deadline: Instant, timeout: Duration) -> Account {
        self.0.processors.note_request(consumer, Instant::now());
        Account::new(self.clone(), consumer, Some((deadline, timeout)))
    }

    /// An account with `bytes` that exist already. It never waits.
    pub fn hold(&self, bytes: usize) -> Account {
        let account = Account::new(self.clone(), Consumer::MEMBER, None);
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
        let state = self.0.state.lock();
        Usage { bytes: state.total, waiting: state.waiting.len() }
    }

    /// Ends all waiting, now and later.
    pub fn close(&self) {
        self.0.state.lock().is_closed = true;
        self.0.changed.notify_all();
    }

    /// What the tenants' requests have cost.
    pub fn meter(&self) -> &Meter {
        &self.0.meter
    }

    pub(crate) fn processors(&self) -> &Processors {
        &self.0.processors
    }

    /// Whether work that can use the disk should, before it has to wait.
    pub(crate) fn is_scarce(&self) -> bool {
        self.0.state.lock().total > self.shared() / 4 * 3
    }

    pub(crate) fn book(&self, holder: &Holder, bytes: usize) {
        let mut state = self.0.state.lock();
        self.set(&mut state, holder, bytes);
        self.purge(state);
    }

    pub(crate) fn pass_turn(&self, holder: &Holder) {
        if self.0.state.lock().turn.take_if(|turn| turn.account == id(holder)).is_some() {
            self.0.changed.notify_all();
        }
    }

    /// Books `held`, which is allocated already, and waits until there is room for it and `more`.
    pub(crate) fn claim(&self, holder: &Holder, held: usize, more: usize) -> Result<(), Shortage> {
        let claim = Claim { account: id(holder), consumer: holder.consumer, held };
        let wanted = held.saturating_add(more);
        let grows = wanted > holder.booked.load(Relaxed);
        let is_process_full = grows && wanted > self.shared() && self.is_process_full(more);
        let mut state = self.0.state.lock();
        self.set(&mut state, holder, held);
        if wanted > self.largest() {
            return Err(Shortage::TooLarge(self.largest()));
        }
        if is_process_full && state.beside(claim) > self.reserve() / 4 {
            return Err(Shortage::Busy);
        }
        let is_small = wanted <= if state.total <= self.0.limit { SMALL } else { TINY };
        if grows && !is_small && !self.admit(&mut state, claim, more) {
            if !self.may_queue(&state, claim) {
                return Err(Shortage::Busy);
            }
            state.waiting.push_back(claim);
            // The one with the turn doesn't wait for those that wait.
            self.0.changed.notify_all();
            let mut is_admitted = false;
            let since = Instant::now();
            while !is_admitted
                && !state.is_closed
                && holder.may_wait(since)
                && !self.crowds_turn(&state, claim)
            {
                self.0.changed.wait_for(&mut state, POLL);
                is_admitted = self.admit(&mut state, claim, more);
            }
            state.waiting.retain(|other| other.account != claim.account);
            if !is_admitted {
                return Err(Shortage::Busy);
            }
        }
        if let Some(turn) = state.turn.as_mut().filter(|turn| turn.account == claim.account) {
            turn.is_process_full = is_process_full;
        }
        if is_process_full {
            self.0.changed.notify_all();
        }
        self.set(&mut state, holder, wanted);
        self.purge(state);
        Ok(())
    }

    /// Returns the allocator's free pages to the system if the process is close to its limit. Call this during work that frees much
    /// memory which was never booked, because the allocator keeps free pages for ten seconds.
    pub fn trim(&self) {
        self.is_process_full(0);
    }

    /// Whether `more` would take the process close to its limit. A fifth of the budget is left for what grows without asking.
    fn is_process_full(&self, more: usize) -> bool {
        let Some(process) = self.0.process.get() else { return false };
        let most = process.other_parts.saturating_add(self.0.limit - self.0.limit / 5);
        let is_full = || (process.resident)().saturating_add(more) > most;
        if is_full() {
            (process.purge)();
            return is_full();
        }
        false
    }

    /// Whether there is room in the queue. Where others have filled it, a consumer's first request still gets in.
    fn may_queue(&self, state: &State, claim: Claim) -> bool {
        let bytes = claim.held + state.waiting.iter().map(|other| other.held).sum::<usize>();
        let most = self.0.max_waiting;
        let most_bytes = self.0.limit / 3;
        let is_first = state.waiting.iter().all(|other| other.consumer != claim.consumer);
        if is_first && !state.waiting.is_empty() {
            return state.waiting.len() < most + most.div_ceil(4) && bytes <= most_bytes + self.reserve();
        }
        state.waiting.len() < most && bytes <= most_bytes
    }

    /// Whether a request that waits has to give up, because the one with the turn needs its memory. The largest of that consumer does.
    fn crowds_turn(&self, state: &State, claim: Claim) -> bool {
        let Some(turn) = state.turn.filter(|_| state.last_turn == Some(claim.consumer)) else { return false };
        let own = || {
            state
                .waiting
                .iter()
                .filter(|other| other.consumer == claim.consumer && other.account != turn.account)
        };
        let idle = state.consumers.get(&Consumer::MEMBER).filter(|_| claim.consumer != Consumer::MEMBER);
        let bytes = turn.bytes + idle.unwrap_or(&0) + own().map(|other| other.held).sum::<usize>();
        (bytes > self.0.limit - self.reserve() || turn.is_process_full)
            && claim.held > SMALL
            && own().max_by_key(|other| other.held).is_some_and(|largest| largest.account == claim.account)
    }

    /// What one request may have.
    fn largest(&self) -> usize {
        self.0.limit - self.shared()
    }

    /// What all users but the greatest get together, whatever that one holds.
    fn reserve(&self) -> usize {
        self.0.limit / 8
    }

    /// Whether an account may go on, if necessary by taking the turn.
    fn admit(&self, state: &mut State, claim: Claim, more: usize) -> bool {
        let Claim { account, consumer, held } = claim;
        let fits = |level: fn(Consumer) -> Consumer, reserve| {
            state.beside_greatest(consumer, level).is_some_and(|bytes| bytes + more <= reserve)
        };
        if fits(Consumer::without_tenant, self.reserve()) || fits(std::convert::identity, self.reserve() / 2)
        {
            return true;
        }
        let total = state.total + more;
        match state.turn {
            Some(turn) if turn.account != account => {
                return total <= self.largest() && total - turn.bytes <= self.shared();
            }
            Some(_) => {}
            None if total <= self.shared() => return true,
            None if state.next_in_line().is_some_and(|next| next.account != account) => return false,
            None => {
                state.turn = Some(Turn { account, bytes: held, before: held, is_process_full: false });
                state.last_turn = Some(consumer);
            }
        }
        total <= self.0.limit || state.beside(claim) <= self.shared()
    }

    fn set(&self, state: &mut State, holder: &Holder, bytes: usize) {
        let before = holder.booked.swap(bytes, Relaxed);
        state.total = state.total - before + bytes;
        match state.consumers.get(&holder.consumer).unwrap_or(&0) + bytes - before {
            0 => state.consumers.remove(&holder.consumer),
            own => state.consumers.insert(holder.consumer, own),
        };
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

    /// Returns free pages when they and the booked memory together exceed three quarters of the budget.
    fn purge(&self, mut state: MutexGuard<'_, State>) {
        if state.freed >= MIN_PURGED && state.total + state.freed > self.largest() {
            state.freed = 0;
            drop(state);
            self.0.process.get().inspect(|process| (process.purge)());
        }
    }
}

impl State {
    /// The bytes that neither `claim` holds nor a request that waits.
    fn beside(&self, claim: Claim) -> usize {
        let waiting = self.waiting.iter().filter(|other| other.account != claim.account);
        self.total.saturating_sub(claim.held + waiting.map(|other| other.held).sum::<usize>())
    }

    /// The bytes of all groups but the greatest, unless `consumer` is in that one. `group_of` gives a consumer's group.
    fn beside_greatest(&self, consumer: Consumer, group_of: fn(Consumer) -> Consumer) -> Option<usize> {
        let mut groups = BTreeMap::<Consumer, usize>::new();
        for (one, bytes) in self.consumers.iter().filter(|(one, _)| **one != Consumer::MEMBER) {
            *groups.entry(group_of(*one)).or_default() += bytes;
        }
        let (greatest, most) = groups.iter().max_by_key(|(_, bytes)| **bytes)?;
        let is_other = ![*greatest, Consumer::MEMBER].contains(&group_of(consumer));
        is_other.then(|| groups.values().sum::<usize>() - most)
    }

    /// The oldest that waits; of another consumer than the last one with the turn, if there is any.
    fn next_in_line(&self) -> Option<&Claim> {
        self.waiting.iter().find(|claim| Some(claim.consumer) != self.last_turn).or(self.waiting.front())
    }
}
