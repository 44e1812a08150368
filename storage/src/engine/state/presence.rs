//! Determines which of many sorted keys exist, for a fraction of the cost of their lookups while few others lie between
//! them.

use super::State;
use crate::error::StorageError;

impl State {
    /// Whether each of `keys` exists. They must be plain, and ascend.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn contains_each(&self, keys: &[Vec<u8>]) -> Result<Vec<bool>, StorageError> {
        let thresholds = self.instance.thresholds();
        let mut answers =
            if keys.len() < thresholds.stepped_keys { Vec::new() } else { self.step_through(keys)? };
        for key in &keys[answers.len()..] {
            answers.push(self.get(key)?.is_some());
        }
        Ok(answers)
    }

    /// The answers for as many of the first `keys` as are near each other.
    fn step_through(&self, keys: &[Vec<u8>]) -> Result<Vec<bool>, StorageError> {
        self.instance.check_open()?;
        // No `KeyScan`: the gaps that it skips know nothing of keys that were written ahead of their entry.
        let end = keys.last().map(|last| [last, &[0][..]].concat());
        let mut stored = self.version.data.iterate(keys.first().cloned(), end, false);
        stored.seek_to_first();
        let thresholds = self.instance.thresholds();
        let mut answers = Vec::with_capacity(keys.len());
        let mut steps = 0;
        for key in keys.iter().map(Vec::as_slice) {
            while stored.key().is_some_and(|found| found < key) {
                if steps > (thresholds.stepped_keys + answers.len()) * thresholds.steps_per_key {
                    return Ok(answers);
                }
                stored.next();
                steps += 1;
            }
            self.note_key(key);
            answers.push(self.changed(key).map_or(stored.key() == Some(key), |value| value.is_some()));
        }
        stored.status().map_err(|error| self.instance.engine(error))?;
        Ok(answers)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bson::doc;
    use coffer_keyring::DatabaseId;
    use rand::RngExt;

    use crate::{
        instance::{Changes, Key},
        testing::{
            TestNode,
            commands::{create_database, insert},
        },
    };

    #[test]
    fn answers_are_those_of_lookups_for_near_and_far_keys_and_under_changes() {
        let dir = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let mut node = TestNode::open(dir.path(), 1);
        let id = node.run(create_database("d")).database_id;
        node.run(insert(id, "c", &Vec::from_iter((0..100).map(|id| doc! {"_id": id}))));
        let mut state = node.engine.databases().state(DatabaseId(id)).unwrap();
        let stored = state.with_prefix(Key::DOCUMENTS).map(|item| item.unwrap().0);
        let all = Vec::from_iter(stored.flat_map(|key| [key.clone(), [key, vec![0]].concat()]));
        assert_eq!(all.len(), 200);
        let mut changes = Changes::default();
        all.iter().step_by(7).for_each(|key| changes.delete(key.clone()));
        all.iter().step_by(11).for_each(|key| changes.put(key.clone(), "new"));
        state.add(Arc::new(changes));
        for percent in 0..=100 {
            let keys = Vec::from_iter(all.iter().filter(|_| random.random_ratio(percent, 100)).cloned());
            let expected = Vec::from_iter(keys.iter().map(|key| state.get(key).unwrap().is_some()));
            assert_eq!(state.contains_each(&keys).unwrap(), expected);
        }
    }
}
