//! Cursors that wait, by their owners, in the order in which they give way.

use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// The cursors of owners of one kind.
pub struct Queues<K>(HashMap<K, Queue>);

#[derive(Default)]
struct Queue {
    /// Those that wait and those that are being read.
    open: usize,
    /// Ids by turns: the least recently used comes first.
    waiting: BTreeMap<u64, i64>,
}

impl<K> Default for Queues<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Hash + Eq + Copy> Queues<K> {
    /// Counts a cursor that was opened.
    pub fn open(&mut self, owner: K) {
        self.0.entry(owner).or_default().open += 1;
    }

    /// Forgets a cursor, which waits if it has a turn.
    pub fn close(&mut self, owner: K, turn: Option<u64>) {
        let Some(queue) = self.0.get_mut(&owner) else { return };
        queue.open -= 1;
        if let Some(turn) = turn {
            queue.waiting.remove(&turn);
        }
        if queue.open == 0 {
            self.0.remove(&owner);
        }
    }

    /// Notes that a cursor waits from `turn` on.
    pub fn wait(&mut self, owner: K, turn: u64, id: i64) {
        self.0.entry(owner).or_default().waiting.insert(turn, id);
    }

    /// Notes that a cursor that has waited is read.
    pub fn go_on(&mut self, owner: K, turn: u64) {
        if let Some(queue) = self.0.get_mut(&owner) {
            queue.waiting.remove(&turn);
        }
    }

    /// How many cursors an owner has.
    pub fn count(&self, owner: K) -> usize {
        self.0.get(&owner).map_or(0, |queue| queue.open)
    }

    /// Of an owner's cursors the one that waits for longest.
    pub fn first_of(&self, owner: K) -> Option<i64> {
        self.0.get(&owner)?.waiting.values().next().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_comes_first() {
        let mut queues = Queues::default();
        for (turn, owner) in [(1, 'a'), (2, 'b'), (3, 'b'), (4, 'a'), (5, 'b')] {
            queues.open(owner);
            queues.wait(owner, turn, i64::try_from(turn).unwrap() * 10);
        }
        assert_eq!((queues.first_of('b'), queues.count('b'), queues.count('c')), (Some(20), 3, 0));
        queues.go_on('a', 1);
        assert_eq!((queues.first_of('a'), queues.count('a')), (Some(40), 2));
        queues.wait('a', 6, 10);
        queues.close('b', Some(2));
        queues.close('b', Some(3));
        assert_eq!((queues.first_of('a'), queues.first_of('b')), (Some(40), Some(50)));
        queues.close('b', Some(5));
        queues.close('a', Some(4));
        queues.close('a', Some(6));
        assert!(queues.0.is_empty());
    }
}
