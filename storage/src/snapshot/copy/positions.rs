//! How far each database is, on the leader and in a copy, and the steps that bring a copy along the log.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{
    BacklogPart, CheckpointDatabase, CopiedDatabase, CopyBegin, CopySection, Section, command::Action,
};
use openraft::EntryPayload;

use crate::{
    engine::{ADMIN, DatabaseSlot, databases_of},
    instance::as_part,
    raft_types::{Entry, wire},
};

/// Two copies of a database with the same position have the same content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// One more than the index of the last entry that wrote to it.
    pub writes_end: u64,
    /// 0 if it is no tenant's.
    pub tenant_id: u64,
}

/// The positions of databases, without the admin database.
pub(super) type Positions = BTreeMap<DatabaseId, Position>;

impl Position {
    pub fn of_slot(slot: &DatabaseSlot) -> Self {
        Self { writes_end: slot.writes_end(), tenant_id: slot.lock().map_or(0, |lock| lock.key_state.id().0) }
    }

    pub fn of_copy(copy: &CopiedDatabase) -> Self {
        let note = copy.note.unwrap_or_default();
        Self {
            writes_end: note.writes_end.max(note.backlog.unwrap_or_default().end),
            tenant_id: copy.tenant_id,
        }
    }

    /// The positions of this member's `slots`. The caller holds the turn of apply, so that all are of the same entry.
    pub fn of_all(slots: &[Arc<DatabaseSlot>]) -> Positions {
        let slots = slots.iter().filter(|slot| slot.id() != ADMIN);
        slots.map(|slot| (slot.id(), Self::of_slot(slot))).collect()
    }
}

/// What some entries of the log mean for a copy. The receiver gets the fields in this order.
#[derive(Default)]
pub(super) struct LogExtract {
    /// New databases. They begin empty and get all their writes from the log, so a stream of sign-ups can't keep a copy from ending.
    pub created: Vec<CopyBegin>,
    pub sections: Vec<CopySection>,
    /// The databases that were dropped, or changed in a way that no section describes.
    pub outdated: BTreeSet<DatabaseId>,
}

impl LogExtract {
    /// Adds an applied entry, and advances the positions of the `copied` databases. `live` finds a database of the leader, as it
    /// is after that entry or later.
    pub fn add(
        &mut self,
        entry: &Entry,
        copied: &mut Positions,
        live: &impl Fn(DatabaseId) -> Option<Position>,
    ) {
        let EntryPayload::Normal(proposal) = &entry.payload else { return };
        // The entry was applied, so it can be decoded.
        let command = proposal.decode().unwrap_or_default();
        let index = entry.log_id.index;
        let changed = match &command.action {
            Some(Action::Effects(effects)) => {
                let part = BacklogPart {
                    log_id: Some(wire::log_id_to_pb(&entry.log_id)),
                    now_ms: command.now_ms,
                    ..BacklogPart::default()
                };
                return effects
                    .sections
                    .iter()
                    .for_each(|section| self.add_section(index, &part, section, copied));
            }
            Some(Action::CreateDatabase(_)) => {
                // A database's id is the index of its creation.
                if let Some(Position { tenant_id, .. }) = live(DatabaseId(index)) {
                    copied.insert(DatabaseId(index), Position { writes_end: 0, tenant_id });
                    let note =
                        Some(CheckpointDatabase { database_id: index, ..CheckpointDatabase::default() });
                    let database = Some(CopiedDatabase { note, tenant_id, ..CopiedDatabase::default() });
                    self.created.push(CopyBegin { database, ..CopyBegin::default() });
                }
                return;
            }
            Some(Action::DropDatabase(drop)) => {
                Some(DatabaseId(drop.database_id)).filter(|id| live(*id).is_none())
            }
            Some(Action::ConvertDatabase(conversion)) => Some(DatabaseId(conversion.database_id)),
            // A command that each member evaluates, as in a log of release 0.1.0, has no section to forward. The command's database is
            // therefore sent again. A log has a limited number of such commands, so the copy still ends.
            _ => databases_of(&command).pop(),
        };
        self.outdated
            .extend(changed.filter(|id| copied.get(id).is_some_and(|copy| copy.writes_end <= index)));
    }

    fn add_section(&mut self, index: u64, part: &BacklogPart, section: &Section, copied: &mut Positions) {
        let id = DatabaseId(section.database_id);
        let Some(copy) = copied.get_mut(&id).filter(|copy| copy.writes_end <= index) else { return };
        // The kinds differ if the database was created and converted before the copy came to its creation.
        if section.sealed.is_some() != (copy.tenant_id != 0) {
            self.outdated.insert(id);
        }
        if !self.outdated.contains(&id) {
            let sealed = Some(as_part(section));
            let part = Some(BacklogPart { follows: copy.writes_end, sealed, ..*part });
            self.sections.push(CopySection { database_id: id.0, part });
            copy.writes_end = index + 1;
        }
    }
}
