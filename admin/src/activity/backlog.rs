//! What each SIEM has not confirmed yet: a table of the journal, from sequence numbers to encrypted events.
//!
//! Invariants:
//! - An event enters the journal and all backlogs in one transaction.
//! - A backlog has its own copy, so that a flood that pushes an event out of the journal doesn't hide it from the SIEM.

use redb::{ReadTransaction, ReadableTable, ReadableTableMetadata, Table, TableDefinition, WriteTransaction};
use serde::{Deserialize, Serialize};

use super::journal::Result;
use crate::model::{Event, Id, Moment};
use crate::records::RecordsKey;

#[derive(Debug, Serialize, Deserialize)]
pub struct Queued {
    pub sequence: u64,
    /// When the console got it, which is later than its own time if its member was down.
    pub recorded: Moment,
    pub organization: Id,
    pub event: Event,
    pub audit_line: Option<String>,
}

/// The start of a backlog.
pub struct Waiting {
    pub oldest: Vec<Queued>,
    pub count: u64,
}

/// The backlog of one SIEM, within a transaction.
pub struct Backlog<'a> {
    pub siem: &'a str,
    table: Table<'a, u64, &'static [u8]>,
    max_events: u64,
}

impl<'a> Backlog<'a> {
    /// Creates it if it is missing.
    pub fn open(transaction: &'a WriteTransaction, siem: &'a str, max_events: u64) -> Result<Self> {
        Ok(Self { siem, max_events, table: transaction.open_table(TableDefinition::new(&table_name(siem)))? })
    }

    pub fn push(&mut self, key: &RecordsKey, queued: &Queued) -> Result<()> {
        self.table.insert(queued.sequence, &key.seal(&place(queued.sequence), queued)[..])?;
        if self.table.len()? > self.max_events {
            self.table.pop_first()?;
        }
        Ok(())
    }

    pub fn remove_through(&mut self, sequence: u64) -> Result<()> {
        Ok(self.table.retain_in(..=sequence, |_, _| false)?)
    }
}

pub fn read(transaction: &ReadTransaction, key: &RecordsKey, siem: &str, limit: usize) -> Result<Waiting> {
    let table = transaction.open_table(TableDefinition::<u64, &[u8]>::new(&table_name(siem)))?;
    let mut oldest = Vec::new();
    for row in table.iter()?.take(limit) {
        let (sequence, sealed) = row?;
        oldest.push(key.open(&place(sequence.value()), sealed.value())?);
    }
    Ok(Waiting { oldest, count: table.len()? })
}

fn table_name(siem: &str) -> String {
    format!("backlog of {siem}")
}

fn place(sequence: u64) -> String {
    format!("backlog {sequence}")
}
