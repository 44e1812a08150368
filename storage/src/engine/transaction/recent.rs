//! The keys that were written lately, with their positions in the log.
//!
//! Documents have no versions: one would vanish with a deletion, and an insert that was deleted again conflicts too.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    ops::Range,
};

use bytes::Bytes;

use crate::raft_types::Position;

/// Beyond it the oldest writes are forgotten: about 200,000 small ones.
const MAX_BYTES: usize = 64 << 20;

/// The memory of a key besides its bytes.
const OVERHEAD_BYTES: usize = 128;

/// The keys that were written lately, with their positions in the log.
#[derive(Default)]
pub struct RecentWrites {
    /// The last position of each key that is in the log, and the later ones that may get there.
    by_key: BTreeMap<Bytes, Vec<Position>>,
    in_order: VecDeque<(Position, Vec<Bytes>)>,
    bytes: usize,
    /// The highest index of a write that was forgotten for lack of room.
    lost_through: u64,
}

impl RecentWrites {
    pub fn add(&mut self, position: &Position, keys: Vec<Bytes>) {
        for key in &keys {
            let positions = self.by_key.entry(key.clone()).or_default();
            positions.retain(|earlier| !earlier.is_void());
            positions.drain(..positions.iter().rposition(|earlier| earlier.index().is_some()).unwrap_or(0));
            positions.push(position.clone());
        }
        self.bytes += size_of(&keys);
        self.in_order.push_back((position.clone(), keys));
    }

    /// Whether all writes after the entry `index` are known.
    pub fn reaches_back_to(&self, index: u64) -> bool {
        self.lost_through <= index
    }

    /// A write in `range` that is not among the entries up to `index`.
    pub fn after(&self, index: u64, range: Range<Bytes>) -> Option<&Position> {
        let in_range = (range.start < range.end).then(|| self.by_key.range(range))?;
        in_range.flat_map(|(_, positions)| positions.iter().rev()).find(|position| position.is_after(index))
    }

    /// Replaces the keys that start with `database` by that prefix alone, which conflicts with all of them.
    pub fn blur(&mut self, database: &Bytes) {
        if !self
            .by_key
            .range(database.clone()..)
            .take(2)
            .any(|(key, _)| key.len() > database.len() && key.starts_with(database))
        {
            return;
        }
        let writes = std::mem::take(&mut self.in_order);
        *self = Self { lost_through: self.lost_through, ..Self::default() };
        for (position, mut keys) in writes {
            if keys.extract_if(.., |key| key.starts_with(database)).count() > 0 {
                keys.push(database.clone());
            }
            self.add(&position, keys);
        }
    }

    /// Forgets the writes up to the entry `index`, and further ones while there are too many.
    pub fn forget_through(&mut self, index: u64) {
        while let Some((position, keys)) = self.in_order.pop_front_if(|(position, _)| {
            !position.is_after(index) || (self.bytes > MAX_BYTES && position.index().is_some())
        }) {
            let through = position.index().unwrap_or(0);
            if through > index {
                self.lost_through = self.lost_through.max(through);
            }
            self.bytes -= size_of(&keys);
            for key in keys {
                if let Entry::Occupied(mut positions) = self.by_key.entry(key) {
                    positions.get_mut().retain(|position| position.is_after(through));
                    if positions.get().is_empty() {
                        positions.remove();
                    }
                }
            }
        }
    }
}

fn size_of(keys: &[Bytes]) -> usize {
    keys.iter().fold(OVERHEAD_BYTES, |bytes, key| bytes + key.len() + OVERHEAD_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::Link;

    fn write(recent: &mut RecentWrites, key: &Bytes, index: Option<u64>) {
        let link = Link::new();
        recent.add(link.position(), vec![key.clone()]);
        assert!(index.is_none_or(|index| link.admit(index)));
    }

    #[test]
    fn a_refused_proposal_neither_counts_nor_hides_an_earlier_write() {
        let mut recent = RecentWrites::default();
        let key = Bytes::from_static(b"a");
        let range = || key.clone()..Bytes::from_static(b"b");
        [Some(10), None, None].into_iter().for_each(|index| write(&mut recent, &key, index));
        recent.forget_through(9);
        assert!(recent.after(9, range()).is_some() && recent.after(10, range()).is_none());
        recent.forget_through(10);
        assert!(recent.by_key.is_empty() && recent.bytes == 0 && recent.reaches_back_to(0));
    }

    #[test]
    fn beyond_its_limit_it_no_longer_reaches_back() {
        let mut recent = RecentWrites::default();
        let key = Bytes::from(vec![0; MAX_BYTES / 3]);
        (1..=4).for_each(|index| write(&mut recent, &key, Some(index)));
        recent.forget_through(0);
        assert!(!recent.reaches_back_to(1) && recent.reaches_back_to(2));
    }
}
