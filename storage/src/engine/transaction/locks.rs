//! Exclusive locks on keys, each with a queue.
//!
//! Invariant: who waits holds no lock, so there is no deadlock. A released lock goes to the first in its queue, so
//! only a write that needs several contended keys can starve.

use std::collections::{HashMap, VecDeque, hash_map::Entry};

use bytes::Bytes;
use tokio::sync::oneshot;

/// A transaction, or a plain write that has had to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct HolderId(u64);

/// Exclusive locks on keys, each with a queue.
#[derive(Default)]
pub struct Locks {
    by_key: HashMap<Bytes, Lock>,
    /// Has an entry for each holder that is not gone.
    held: HashMap<HolderId, Vec<Bytes>>,
    last_holder: u64,
}

struct Lock {
    owner: HolderId,
    queue: VecDeque<(HolderId, oneshot::Sender<()>)>,
}

impl Locks {
    pub fn add_holder(&mut self) -> HolderId {
        self.last_holder += 1;
        self.held.insert(HolderId(self.last_holder), Vec::new());
        HolderId(self.last_holder)
    }

    pub fn remove_holder(&mut self, holder: HolderId) {
        self.release(holder, |_| true);
        self.held.remove(&holder);
    }

    /// The keys that `holder` has locked.
    pub fn held_by(&self, holder: HolderId) -> &[Bytes] {
        self.held.get(&holder).map_or(&[], Vec::as_slice)
    }

    /// The first of `keys` that another one than `holder` has locked.
    pub fn first_taken<'k>(&self, keys: &'k [Bytes], holder: Option<HolderId>) -> Option<&'k Bytes> {
        keys.iter().find(|key| self.by_key.get(*key).is_some_and(|lock| Some(lock.owner) != holder))
    }

    /// Locks those of `keys` that are free.
    pub fn take(&mut self, keys: &[Bytes], owner: HolderId) {
        for key in keys {
            if let Entry::Vacant(free) = self.by_key.entry(key.clone()) {
                free.insert(Lock { owner, queue: VecDeque::new() });
                self.held.entry(owner).or_default().push(key.clone());
            }
        }
    }

    /// Releases the locks of `holder`, and queues it for the taken `key`. The receiver is notified when `holder` has
    /// the lock.
    pub fn queue(&mut self, key: &Bytes, holder: HolderId) -> oneshot::Receiver<()> {
        self.release(holder, |_| true);
        let (sender, receiver) = oneshot::channel();
        if let Some(Lock { queue, .. }) = self.by_key.get_mut(key) {
            if queue.len() == queue.capacity() {
                queue.retain(|(_, waiter)| !waiter.is_closed());
            }
            queue.push_back((holder, sender));
        }
        receiver
    }

    /// Passes on the locks of `holder` whose keys are meant.
    pub fn release(&mut self, holder: HolderId, is_meant: impl Fn(&Bytes) -> bool) {
        let Some(held) = self.held.get_mut(&holder) else { return };
        for key in held.extract_if(.., |key| is_meant(key)).collect::<Vec<_>>() {
            self.pass_on(key);
        }
    }

    fn pass_on(&mut self, key: Bytes) {
        let Entry::Occupied(mut lock) = self.by_key.entry(key.clone()) else { return };
        while let Some((next, waiter)) = lock.get_mut().queue.pop_front() {
            if let Some(held) = self.held.get_mut(&next)
                && waiter.send(()).is_ok()
            {
                lock.get_mut().owner = next;
                return held.push(key);
            }
        }
        lock.remove();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_goes_to_the_first_who_still_waits() {
        let mut locks = Locks::default();
        let keys = [Bytes::from_static(b"a"), Bytes::from_static(b"b")];
        let [owner, timed_out, gone, next, last] = [(); 5].map(|()| locks.add_holder());
        locks.take(&keys[..1], owner);
        locks.take(&keys[1..], next);
        drop(locks.queue(&keys[0], timed_out));
        let [_gone, mut granted, mut later] = [gone, next, last].map(|holder| locks.queue(&keys[0], holder));
        assert!(locks.first_taken(&keys[1..], None).is_none(), "who waits holds nothing");
        locks.remove_holder(gone);
        locks.remove_holder(owner);
        assert!(granted.try_recv().is_ok() && later.try_recv().is_err());
        assert_eq!(locks.held_by(next), &keys[..1]);
        locks.remove_holder(next);
        locks.remove_holder(last);
        assert!(locks.by_key.is_empty());
    }
}
