//! Moves the rows of an idle cursor to encrypted files, to free its memory.
//!
//! Invariant: rows keep their order, and an error its position among them.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use coffer_document::Temporary as _;

use super::Queries;
use super::cursor::{Batch, Cursor};
use crate::{
    engine::{
        databases::Databases,
        query::spill::{RecordReader, Spill, SpillFolder, SpilledRecords},
    },
    error::StorageError,
};

/// After an `$unwind`, rows can need more space than the memory that they free. Beyond this factor plus a few bytes,
/// they stay in memory.
const MOST_GROWTH: usize = 4;
const MOST_IN_VAIN: usize = 1 << 20;

/// Rows moved to disk, which come before all others of their cursor.
#[derive(Default)]
pub struct SetAside(VecDeque<Part>);

enum Part {
    /// Opened on demand, so that idle files need no descriptor.
    Written(SpilledRecords),
    Open(RecordReader),
    /// A cursor for which there was no space on disk.
    Held(Bytes),
    Failed(StorageError),
}

impl SetAside {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Bytes in memory.
    pub fn held_bytes(&self) -> usize {
        self.0.iter().map(|part| if let Part::Held(row) = part { row.len() } else { 0 }).sum()
    }

    /// Adds rows to a batch until it is full; returns whether it needs more.
    ///
    /// # Errors
    /// That of the current row, or the disk fails.
    pub fn fill(&mut self, batch: &mut Batch) -> Result<bool, StorageError> {
        while let Some(part) = self.0.pop_front() {
            match part {
                Part::Written(mut records) => self.0.push_front(Part::Open(records.records()?)),
                Part::Open(mut reader) => {
                    let Some(row) = reader.next().transpose()? else { continue };
                    if !reader.is_done() {
                        self.0.push_front(Part::Open(reader));
                    }
                    if !batch.push(row.into()) {
                        return Ok(false);
                    }
                }
                Part::Held(row) => {
                    if !batch.push(row) {
                        return Ok(false);
                    }
                }
                Part::Failed(error) => return Err(error),
            }
        }
        Ok(true)
    }
}

impl Queries {
    pub(in crate::engine) fn new(databases: Arc<Databases>) -> Self {
        Self { spill: Arc::new(SpillFolder::new(databases.options())), databases }
    }

    /// Deletes the temporary files of an earlier process.
    pub(in crate::engine) fn clear_spill(&self) -> Result<(), StorageError> {
        self.spill.clear()
    }

    /// Writes the rows that `cursor` keeps in memory to disk, if possible: `first`, which was already taken from it,
    /// and rows of a sort or a group. Without disk space, they stay in memory. Blocks.
    pub fn spill(&self, cursor: &mut Cursor, first: Option<Bytes>) {
        let spill = Spill::new(&self.spill);
        if let Some(first) = first {
            let mut row = Some(Ok(first));
            let written = write(&spill, || row.take());
            if let Some(Ok(first)) = row {
                cursor.aside.0.push_front(Part::Held(first));
            }
            written.into_iter().rev().for_each(|part| cursor.aside.0.push_front(part));
        }
        let Some(rows) = cursor.rows_in_memory() else { return };
        let database = rows.database().cloned();
        let before = rows.held_bytes();
        let mut taken = 0_usize;
        let mut is_enough = before == 0;
        let written = write(&spill, || {
            let held = rows.held_bytes();
            let given_back = before.saturating_sub(held);
            if is_enough || taken > given_back.saturating_mul(MOST_GROWTH) + MOST_IN_VAIN {
                return None;
            }
            // After the last buffered row usually comes the end, which also releases the stages.
            is_enough = held == 0;
            let row = rows.next_row().transpose()?;
            taken += row.as_ref().map_or(0, Bytes::len);
            Some(row)
        });
        cursor.aside.0.extend(written);
        cursor.aside_of = database;
    }
}

/// Writes the results of `next`, which is not called without a file.
fn write(spill: &Spill, mut next: impl FnMut() -> Option<Result<Bytes, StorageError>>) -> Vec<Part> {
    let Ok(mut records) = SpilledRecords::new(spill) else { return Vec::new() };
    let mut last = None;
    while let Some(row) = next() {
        let row = match row {
            Ok(row) => row,
            Err(error) => {
                last = Some(Part::Failed(error));
                break;
            }
        };
        if records.append(&row).is_err() {
            last = Some(Part::Held(row));
            break;
        }
    }
    let written = match records.close() {
        Ok(()) if records.is_empty() => None,
        Ok(()) => Some(Part::Written(records)),
        // The data in the file is lost, so the cursor must not continue.
        Err(error) => return vec![Part::Failed(error)],
    };
    written.into_iter().chain(last).collect()
}
