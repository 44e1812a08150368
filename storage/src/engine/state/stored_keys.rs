//! Iterates over a range of the keys of a version.
//!
//! Opening an iterator costs more than reading a short range, so the many ranges of an `$in` share one. Its bounds can't
//! keep it from the deleted keys between them: once it meets many, that range and all later ones get their own.

use std::ops::Range;

use coffer_document::Direction;
use rocksdb::{DBRawIterator, ErrorKind};

use super::{State, pace::Pace, seek::seek_first};
use crate::{error::StorageError, instance::SkipCount};

/// A key and its value.
pub type Item<'a> = (&'a [u8], &'a [u8]);

/// Iterates over a range of the keys of a version.
pub struct StoredKeys<'a> {
    state: &'a State,
    pub direction: Direction,
    iterator: DBRawIterator<'a>,
    /// Must follow `iterator`, because fields are dropped in order.
    _skips: SkipCount<'a>,
    /// What is left of the range, while the iterator is shared. A forward one is at the first key from its start on.
    rest: Option<Range<Vec<u8>>>,
    /// Whether a shared iterator has left the range.
    is_outside: bool,
    /// Of a shared iterator, from range to range.
    pace: Pace,
}

/// An iterator between two ranges.
pub struct SharedIterator<'a>(StoredKeys<'a>);

impl<'a> SharedIterator<'a> {
    /// For ranges within `span`.
    pub fn new(state: &'a State, span: Range<Vec<u8>>, direction: Direction) -> Self {
        let _skips = state.instance.dead_keys().count_scan(&span.start);
        let iterator =
            state.version.data.iterate_skipping(span, state.instance.thresholds().shared_iterator_skips);
        Self(StoredKeys {
            state,
            direction,
            iterator,
            _skips,
            rest: None,
            is_outside: false,
            pace: Pace::default(),
        })
    }

    pub fn direction(&self) -> Direction {
        self.0.direction
    }

    /// The keys of the next range.
    pub fn enter(self, range: Range<Vec<u8>>) -> StoredKeys<'a> {
        let Self(mut keys) = self;
        match keys.direction {
            Direction::Forward => keys.move_on_to(&range.start),
            Direction::Backward => {
                keys.iterator.seek_for_prev(&range.end);
                if keys.iterator.key() == Some(&range.end) {
                    keys.iterator.prev();
                }
            }
        }
        keys.rest = Some(range);
        keys.check_position();
        keys
    }
}

impl<'a> StoredKeys<'a> {
    /// With an iterator of its own.
    pub fn new(state: &'a State, range: Range<Vec<u8>>, direction: Direction, is_long: bool) -> Self {
        let _skips = state.instance.dead_keys().count_scan(&range.start);
        let iterator = seek_first(&state.instance, &state.version, range, direction, is_long);
        Self { state, direction, iterator, _skips, rest: None, is_outside: false, pace: Pace::default() }
    }

    /// Its iterator, if that can serve another range.
    pub fn into_shared(self) -> Option<SharedIterator<'a>> {
        self.rest.is_some().then_some(SharedIterator(self))
    }

    /// The current key; `None` at the end and after an error.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        if self.is_outside { None } else { self.iterator.key() }
    }

    /// Whether there is a current key.
    #[inline]
    pub fn has_key(&self) -> bool {
        !self.is_outside && self.iterator.valid()
    }

    /// The current key and value; `None` at the end.
    ///
    /// # Errors
    /// The disk fails.
    #[inline]
    pub fn item(&self) -> Result<Option<Item<'_>>, StorageError> {
        match self.iterator.item() {
            Some(item) if !self.is_outside => Ok(Some(item)),
            _ => self.status().map(|()| None),
        }
    }

    #[cold]
    fn status(&self) -> Result<(), StorageError> {
        self.iterator.status().map_err(|error| self.state.instance.engine(error))
    }

    /// Moves past the current key.
    #[inline]
    pub fn advance(&mut self) {
        match self.direction {
            _ if self.rest.is_some() => self.advance_shared(),
            Direction::Forward => self.iterator.next(),
            Direction::Backward => self.iterator.prev(),
        }
    }

    // Out of line, so that the loops of long scans stay small.
    #[inline(never)]
    fn advance_shared(&mut self) {
        let (false, Some(rest), Some(key)) = (self.is_outside, &mut self.rest, self.iterator.key()) else {
            return;
        };
        match self.direction {
            Direction::Forward => {
                set_after(&mut rest.start, key);
                self.iterator.next();
            }
            Direction::Backward => {
                key.clone_into(&mut rest.end);
                self.iterator.prev();
            }
        }
        self.check_position();
    }

    /// Moves on to `key`, which is beyond the current one, or to the first one beyond it.
    pub fn seek(&mut self, key: &[u8]) {
        if let Some(rest) = &mut self.rest {
            self.is_outside = !contains(rest, key);
            match self.direction {
                _ if self.is_outside => return,
                Direction::Forward => key.clone_into(&mut rest.start),
                Direction::Backward => set_after(&mut rest.end, key),
            }
        }
        match self.direction {
            Direction::Forward => self.iterator.seek(key),
            Direction::Backward => self.iterator.seek_for_prev(key),
        }
        self.check_position();
    }

    /// Brings a shared forward iterator to the first key from `start` on.
    fn move_on_to(&mut self, start: &[u8]) {
        let is_ahead = self.rest.as_ref().is_some_and(|rest| rest.start[..] <= *start);
        for step in (0..self.pace.steps()).take_while(|_| is_ahead) {
            if step > 0 {
                self.iterator.next();
            }
            match self.iterator.key() {
                Some(key) if key >= start => return self.pace.note(true),
                Some(_) => {}
                None => break,
            }
        }
        self.pace.note(false);
        self.iterator.seek(start);
    }

    /// Does for a shared iterator what bounds do for others.
    fn check_position(&mut self) {
        let Some(rest) = &self.rest else { return };
        let key = self.iterator.key();
        self.is_outside = key.is_some_and(|key| !contains(rest, key));
        if key.is_none() && self.iterator.status().is_err_and(|error| error.kind() == ErrorKind::Incomplete) {
            *self = Self::new(self.state, rest.clone(), self.direction, false);
        }
    }
}

fn contains(range: &Range<Vec<u8>>, key: &[u8]) -> bool {
    (&range.start[..]..&range.end[..]).contains(&key)
}

/// Makes `bound` the least key after `key`.
fn set_after(bound: &mut Vec<u8>, key: &[u8]) {
    key.clone_into(bound);
    bound.push(0);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bson::doc;
    use coffer_keyring::DatabaseId;
    use coffer_proto::internal::v1::command::Action;
    use rand::RngExt;

    use super::*;
    use crate::{
        instance::{Changes, Key},
        testing::{
            TestNode,
            commands::{create_database, delete, insert},
        },
    };

    #[test]
    fn a_shared_iterator_finds_what_a_bounded_one_does_and_is_given_up_among_deleted_keys() {
        let dir = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let mut node = TestNode::open(dir.path(), 1);
        let id = node.run(create_database("d")).database_id;
        node.run(insert(id, "c", &Vec::from_iter((0..200).map(|id| doc! {"_id": id}))));
        let full = node.engine.databases().state(DatabaseId(id)).unwrap();
        let stored = full.with_prefix(Key::DOCUMENTS).map(|item| item.unwrap().0);
        let all = Vec::from_iter(stored.flat_map(|key| [key.clone(), [key, vec![0]].concat()]));
        let deleted = Vec::from_iter((0..200).filter(|id| id % 9 == 0 || id % 50 > 40));
        node.run(Action::Delete(delete(id, "c", doc! {"_id": {"$in": deleted}})));
        let mut state = node.engine.databases().state(DatabaseId(id)).unwrap();
        let mut changes = Changes::default();
        all.iter().step_by(13).for_each(|key| changes.delete(key.clone()));
        all.iter().step_by(17).for_each(|key| changes.put(key.clone(), "new"));
        state.add(Arc::new(changes));
        for direction in [Direction::Forward, Direction::Backward] {
            let open = || SharedIterator::new(&state, all[0].clone()..all[399].clone(), direction);
            let mut shared = None;
            let mut given_up = 0;
            let mut start = 0;
            for _ in 0..2000 {
                // Half of the ranges are near enough to the last one for steps.
                let distance = if random.random() { 40 } else { 370 };
                start = (start + random.random_range(0..distance)) % 370;
                let range = all[start].clone()..all[start + random.random_range(0..=30)].clone();
                let mut expected = state.scan(range.clone(), direction, false);
                let mut scan = state.scan_with(shared.unwrap_or_else(open), range);
                while let Some(item) = expected.next() {
                    assert_eq!(scan.next().unwrap().unwrap(), item.unwrap());
                    if random.random_ratio(1, 5) {
                        let target = &all[random.random_range(start.saturating_sub(5)..start + 30)];
                        expected.seek(target);
                        scan.seek(target);
                    }
                }
                assert!(scan.next().is_none());
                shared = scan.into_shared();
                given_up += usize::from(shared.is_none());
            }
            assert!((200..1800).contains(&given_up), "{direction:?}: {given_up}");
        }
    }
}
