//! Turns a transaction into one unconditional entry, with a section for each database that it has changed.
//!
//! The caller has the sequencers of all its databases, including those that it has only read if it is serializable. So
//! no write gets between the checks and the entry.

use std::{collections::BTreeMap, sync::Arc};

use coffer_keyring::{DatabaseId, planted};
use coffer_proto::{
    internal::v1::{Command, Effects, EntryKind, command::Action},
    wire::MAX_COMMAND_BYTES,
};
use prost::Message;

use super::{Pending, Sequencer, Step, draft::note_replaced, growth, stop_on_fault, tenants::writable_state};
use crate::{
    contain_panic,
    engine::{
        apply::to_section,
        databases::Databases,
        evaluate::{check_unchanged, rebase},
        records::{ADMIN, commit_record},
        state::{Changes, State},
        transaction::{
            Part, Transaction, TransactionManager, Written, in_database, lost_database, too_large,
            unknown_writes, write_conflict,
        },
    },
    error::StorageError,
    instance::CollectionId,
    raft_types::{Link, Proposal},
};

/// A transaction that wants to commit.
pub struct Commit {
    /// The term in which it has begun.
    pub term: u64,
    /// After [`Transaction::prepare_commit`]. Dropping it releases the locks.
    pub transaction: Transaction,
    /// Without an action. It has the times, and the session and the number of the transaction as `retry`.
    pub command: Command,
}

impl Commit {
    /// Proposes the transaction's writes as one log entry, and blocks the thread meanwhile. `sequencers` has the sequencer of each
    /// database of the transaction, in the order of the databases' ids. No sequencer may be [blocked](Sequencer::is_blocked).
    ///
    /// # Errors
    /// `WriteConflict`, or the transaction is too large; otherwise as [`Sequencer::sequence`].
    pub fn sequence(
        &self,
        manager: &TransactionManager,
        sequencers: &mut [&mut Sequencer],
    ) -> Result<Step, StorageError> {
        assert!(sequencers.iter().map(|sequencer| &sequencer.database).eq(self.transaction.parts.keys()));
        if sequencers.iter().any(|sequencer| sequencer.term != self.term) {
            return Ok(Step::TermEnded);
        }
        stop_on_fault(manager, self.propose(manager, sequencers).map_err(lost_database))
    }

    fn propose(
        &self,
        manager: &TransactionManager,
        sequencers: &mut [&mut Sequencer],
    ) -> Result<Step, StorageError> {
        let mut effects = BTreeMap::new();
        let mut read = Vec::new();
        let mut bytes = 0;
        for (sequencer, (&id, part)) in sequencers.iter().zip(&self.transaction.parts) {
            manager.databases().gate().admit_write(id)?;
            manager.databases().gate().admit_since(id, self.transaction.index())?;
            let state_of = if part.written.is_empty() { Databases::state } else { writable_state };
            let newest = state_of(manager.databases(), id)?.with_overlay(sequencer.overlay.clone());
            if let Some(reads) = &part.reads {
                check_collections(part, &newest)?;
                let ranges = reads.ranges().into_iter();
                read.extend(ranges.map(|range| in_database(id, &range.start)..in_database(id, &range.end)));
                read.push(unknown_writes(id));
            }
            if !part.written.is_empty() {
                let changes = contain_panic(|| {
                    rebase(&newest, (&part.base, &part.own), &part.written, &self.command)
                })??;
                growth::check_commit(manager.databases(), id, &changes)?;
                // Search indexes can make the effects far larger than the documents, so each database is checked at once.
                bytes += changes.size_in_bytes();
                if bytes > 2 * MAX_COMMAND_BYTES {
                    return Err(too_large().into());
                }
                effects.insert(id, (Arc::new(changes), newest));
            }
        }
        let entry = self.entry(manager, &effects)?;
        let mut link = Link::new();
        let writes = effects.iter().map(|(&database, (changes, state))| Written {
            database,
            changes,
            catalog: state.catalog(),
        });
        let holder = &self.transaction.holder;
        let index = self.transaction.index();
        holder
            .admit_commit(&writes.collect::<Vec<_>>(), read, index, link.position())
            .map_err(write_conflict)?;
        for sequencer in sequencers {
            // The state goes first, so that the overlay is not shared when it grows.
            let Some(changes) = effects.remove(&sequencer.database).map(|(changes, _)| changes) else {
                continue;
            };
            let changes = Some(changes).filter(|changes| !changes.is_barrier());
            changes.iter().for_each(|changes| Changes::merge(&mut sequencer.overlay, changes.clone()));
            link.extend(&sequencer.chain);
            sequencer.pending.push_back(Pending { position: link.position().clone(), changes });
        }
        Ok(Step::Propose(Proposal::new(&entry).linked(link), Vec::new()))
    }

    fn entry(
        &self,
        manager: &TransactionManager,
        effects: &BTreeMap<DatabaseId, (Arc<Changes>, State)>,
    ) -> Result<Command, StorageError> {
        let mut sections = Vec::with_capacity(effects.len() + 1);
        for (id, (changes, state)) in effects {
            let mut replaced = BTreeMap::new();
            note_replaced(&mut replaced, state, changes, None)?;
            let mut section =
                to_section(*id, changes, &replaced, self.transaction.events_in(*id, state, changes)?);
            state.instance.tenant_key().map_or(Ok(()), |key| key.seal(&mut section, self.command.time_ms))?;
            sections.push(section);
        }
        let Command { format, feature, now_ms, seed, time_ms, .. } = self.command;
        let id = self.command.retry.as_ref().expect("a transaction has a session");
        sections.push(to_section(
            ADMIN,
            &commit_record(&manager.databases().state(ADMIN)?, id, time_ms)?,
            &BTreeMap::new(),
            None,
        ));
        let effects = Effects { sections, kind: EntryKind::Transaction.into(), cause: None };
        let action = Some(Action::Effects(Box::new(effects)));
        let entry = Command { format, feature, now_ms, seed, action, ..Command::default() };
        if entry.encoded_len() > MAX_COMMAND_BYTES { Err(too_large().into()) } else { Ok(entry) }
    }
}

/// Checks that the ranges which a transaction has read still see the writes of its collections: all that its plans relied on
/// is unchanged.
fn check_collections(part: &Part, newest: &State) -> Result<(), StorageError> {
    for name in part.reads.iter().flat_map(|reads| reads.collections()) {
        let Some(record) = check_unchanged(&part.base, newest, &name)? else { continue };
        let [before, now] =
            [&part.base, newest].map(|state| state.catalog().collection(CollectionId(record.id)));
        // No plan has used one that was being built.
        for old in before.indexes.iter().filter(|old| old.is_ready()) {
            let why = match now.indexes.iter().find(|index| index.id == old.id) {
                None => "an index of a collection that it has read was dropped meanwhile",
                // Without arrays a plan intersects bounds, possibly to none at all. Planted: it needn't read more now.
                Some(index)
                    if index.record.multikey != old.record.multikey && !planted!(PlanOutsideReadSet) =>
                {
                    "an index of a collection that it has read has got its first array or shape meanwhile"
                }
                Some(_) => continue,
            };
            return Err(write_conflict(why).into());
        }
    }
    Ok(())
}
