//! A semaphore of which no consumer can keep the others out.
//!
//! Invariants:
//! - A consumer that is alone gets all of its size, and no more.
//! - Beyond the size, a quarter more is kept for users that hold little: each gets up to half of that.
//! - Tenants that hold little can use half of that reserve even if their user holds much: each gets up to a quarter of it.
//! - What comes free goes to the waiting user that holds least, there to the tenant that holds least, and there to its oldest
//!   request.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, Waker};

use parking_lot::{Mutex, MutexGuard};

use crate::consumer::Consumer;

/// A number of threads, slots or bytes. Clones share it.
#[derive(Clone, Debug)]
pub struct Pool(Arc<Mutex<State>>);

/// A part of a pool; given back when it is dropped.
#[derive(Debug)]
pub struct Portion {
    pool: Pool,
    consumer: Consumer,
    amount: usize,
    /// Its position in the queue, until it has seen that it is granted.
    ticket: Option<u64>,
}

#[derive(Debug, Default)]
struct State {
    size: usize,
    used: usize,
    held: BTreeMap<Consumer, usize>,
    /// The sums of `held` for each user.
    held_by_users: BTreeMap<Consumer, usize>,
    /// By their tickets. No queue is empty.
    waiting: BTreeMap<Consumer, BTreeMap<u64, Waiter>>,
    next_ticket: u64,
}

#[derive(Debug)]
struct Waiter {
    amount: usize,
    waker: Waker,
}

impl Pool {
    /// A pool of `size` units.
    pub fn new(size: usize) -> Self {
        Self(Arc::new(Mutex::new(State { size: size.min(usize::MAX / 2), ..State::default() })))
    }

    /// The units that are taken.
    pub fn used(&self) -> usize {
        self.state().used
    }

    /// Takes `amount` if there is room now, and no request of `consumer` waits.
    pub fn try_take(&self, consumer: Consumer, amount: usize) -> Option<Portion> {
        let mut state = self.state();
        if state.waiting.contains_key(&consumer) || !state.has_room(consumer, amount) {
            return None;
        }
        state.add(consumer, amount);
        Some(Portion { pool: self.clone(), consumer, amount, ticket: None })
    }

    /// Waits for `amount`, which must not exceed the size. Dropping the future leaves the queue.
    pub async fn take(&self, consumer: Consumer, amount: usize) -> Portion {
        let ticket = self.state().take_or_queue(consumer, amount);
        let mut portion = Portion { pool: self.clone(), consumer, amount, ticket };
        let Some(ticket) = ticket else { return portion };
        poll_fn(|context| {
            match self.state().waiting.get_mut(&consumer).and_then(|queue| queue.get_mut(&ticket)) {
                Some(waiter) => waiter.waker.clone_from(context.waker()),
                None => return Poll::Ready(()),
            }
            Poll::Pending
        })
        .await;
        portion.ticket = None;
        portion
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl Portion {
    /// Its pool, and who holds it.
    pub fn source(&self) -> (Pool, Consumer) {
        (self.pool.clone(), self.consumer)
    }

    /// Adds another portion of the same pool and consumer.
    pub fn merge(&mut self, mut other: Self) {
        assert!(Arc::ptr_eq(&self.pool.0, &other.pool.0) && self.consumer == other.consumer);
        self.amount += std::mem::take(&mut other.amount);
    }
}

impl Drop for Portion {
    fn drop(&mut self) {
        let mut state = self.pool.state();
        if self.ticket.and_then(|ticket| state.leave_queue(self.consumer, ticket)).is_none() {
            state.subtract(self.consumer, self.amount);
        }
        state.grant();
    }
}

impl State {
    /// What the consumer's user holds, and what the consumer holds of that.
    fn held_by(&self, consumer: Consumer) -> [usize; 2] {
        [self.held_by_users.get(&consumer.without_tenant()), self.held.get(&consumer)]
            .map(|held| held.copied().unwrap_or(0))
    }

    fn has_room(&self, consumer: Consumer, amount: usize) -> bool {
        let wanted = self.used.saturating_add(amount);
        let reserve = self.size / 4;
        if amount == 0 || wanted <= self.size {
            return true;
        }
        let [of_user, own] = self.held_by(consumer).map(|held| held.saturating_add(amount));
        (wanted <= self.size + reserve && of_user <= reserve.div_ceil(2))
            || (wanted <= self.size + reserve.div_ceil(2) && own <= reserve.div_ceil(4))
    }

    /// Returns the ticket of a request that may have to wait.
    fn take_or_queue(&mut self, consumer: Consumer, amount: usize) -> Option<u64> {
        if self.waiting.is_empty() && self.has_room(consumer, amount) {
            self.add(consumer, amount);
            return None;
        }
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let waiter = Waiter { amount, waker: Waker::noop().clone() };
        self.waiting.entry(consumer).or_default().insert(ticket, waiter);
        self.grant();
        Some(ticket)
    }

    fn grant(&mut self) {
        while let Some((_, ticket, consumer, amount)) = self.next_in_line()
            && self.has_room(consumer, amount)
        {
            self.add(consumer, amount);
            self.leave_queue(consumer, ticket).into_iter().for_each(|waiter| waiter.waker.wake());
        }
    }

    /// What its user and its consumer hold, its ticket, its consumer and its amount.
    fn next_in_line(&self) -> Option<([usize; 2], u64, Consumer, usize)> {
        let firsts = self.waiting.iter().filter_map(|(consumer, queue)| {
            let (ticket, waiter) = queue.first_key_value()?;
            Some((self.held_by(*consumer), *ticket, *consumer, waiter.amount))
        });
        firsts.min()
    }

    fn leave_queue(&mut self, consumer: Consumer, ticket: u64) -> Option<Waiter> {
        let queue = self.waiting.get_mut(&consumer)?;
        let waiter = queue.remove(&ticket);
        if queue.is_empty() {
            self.waiting.remove(&consumer);
        }
        waiter
    }

    fn add(&mut self, consumer: Consumer, amount: usize) {
        self.used += amount;
        *self.held.entry(consumer).or_default() += amount;
        *self.held_by_users.entry(consumer.without_tenant()).or_default() += amount;
    }

    fn subtract(&mut self, consumer: Consumer, amount: usize) {
        self.used -= amount;
        for (held, key) in [(&mut self.held, consumer), (&mut self.held_by_users, consumer.without_tenant())]
        {
            match held.get(&key).unwrap_or(&0) - amount {
                0 => held.remove(&key),
                left => held.insert(key, left),
            };
        }
    }
}
