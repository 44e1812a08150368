//! The effects of consecutive commands in one database, which are written as one batch.
//!
//! All of them change the collection's count and the applied record; in one batch, these are written once.
//!
//! Invariant: a command sees the same state as if each before it had been written. It reads single keys through
//! [`Unwritten::get`], and calls [`Unwritten::write`] before it iterates.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use rocksdb::WriteBatch;

use super::changes::{Change, Changes, SPARE_BYTES};
use crate::{error::StorageError, instance::DatabaseInstance, raft_types::LogId};

/// Commands with more changes gain nothing from waiting for others.
const SMALL_BYTES: usize = 32 << 10;

/// See the module.
#[derive(Default)]
pub struct Unwritten {
    /// The database, and the last entry.
    last: Option<(Arc<DatabaseInstance>, LogId)>,
    changes: BTreeMap<Vec<u8>, Change>,
    bytes: usize,
}

impl Unwritten {
    /// Prepares for a command in `instance`.
    pub fn turn_to(&mut self, instance: &Arc<DatabaseInstance>) -> Result<(), StorageError> {
        match &self.last {
            Some((before, _)) if !Arc::ptr_eq(before, instance) => self.write(),
            _ => Ok(()),
        }
    }

    /// Reads a key.
    pub fn get(&self, instance: &DatabaseInstance, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self.changes.get(key) {
            Some(Change::Put(value)) => Ok(Some(value.clone())),
            Some(Change::Delete | Change::DeleteUpTo(_)) => Ok(None),
            None => Ok(instance.get(key)?.map(Bytes::from)),
        }
    }

    /// Adds the effects of the entry `log_id`, or writes everything.
    pub fn add(
        &mut self,
        instance: &Arc<DatabaseInstance>,
        changes: Changes,
        log_id: &LogId,
    ) -> Result<(), StorageError> {
        if !changes.are_points() || changes.size_in_bytes() > SMALL_BYTES {
            self.write()?;
            return instance.write(changes.into_batch(), log_id);
        }
        self.last = Some((instance.clone(), *log_id));
        self.bytes += changes.size_in_bytes();
        self.changes.extend(changes.into_list());
        Ok(())
    }

    /// Writes everything.
    pub fn write(&mut self) -> Result<(), StorageError> {
        let Self { last: Some((instance, log_id)), changes, bytes } = std::mem::take(self) else {
            return Ok(());
        };
        let mut batch = WriteBatch::with_capacity_bytes(bytes + SPARE_BYTES);
        changes.iter().for_each(|(key, change)| change.add_to(&mut batch, key));
        instance.write(batch, &log_id)
    }
}
