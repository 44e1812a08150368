//! Switches several databases to restored collections by one entry, so that no reader and no backup sees a mix of two states.
//!
//! The caller has the sequencers of all these databases, and none has a pending proposal.

use std::collections::BTreeMap;

use coffer_document::DocumentError;
use coffer_keyring::DatabaseId;
use coffer_proto::{
    internal::v1::{Command, Effects, EntryKind, Events, SystemRecord, command::Action},
    wire::MAX_COMMAND_BYTES,
};
use prost::Message;

use super::{Pending, Sequencer, stop_on_fault, tenants::writable_state};
use crate::{
    engine::{
        apply::to_section,
        evaluate::publish_staged,
        records::{ADMIN, SystemKind},
        state::Changes,
        transaction::TransactionManager,
    },
    error::StorageError,
    instance::Key,
    raft_types::{Link, Proposal, wire},
};

/// The id of the [`SystemKind::Backup`] record that the last switch has written, by which a later leader knows of it. Its value is
/// the switch's id, and its revision is [`Switch::undo_index`].
pub const LAST_SWITCH: &str = "tenant-switch";

/// The last step of a tenant's restore.
pub struct Switch {
    /// Names it in the record [`LAST_SWITCH`].
    pub id: u64,
    /// The term in which the temporary collections were filled.
    pub term: u64,
    /// For each database, its temporary collections with the names that they get.
    pub staged: BTreeMap<DatabaseId, Vec<(String, String)>>,
    /// Whether the other collections of these databases are dropped. Otherwise there must be none.
    pub replaces: bool,
    /// A log index at which the backups have the state that the switch replaces; 0 if the switch replaces no data.
    pub undo_index: u64,
}

impl Switch {
    /// Its proposal; `None` if its term has ended. `command` has the times, and `sequencers` are those of its databases, in order.
    /// Blocks.
    ///
    /// # Errors
    /// `Document` or `Locked` if it is refused. After other errors the member stops.
    pub fn sequence(
        &self,
        manager: &TransactionManager,
        command: &Command,
        sequencers: &mut [&mut Sequencer],
    ) -> Result<Option<Proposal>, StorageError> {
        assert!(sequencers.iter().map(|sequencer| &sequencer.database).eq(self.staged.keys()));
        for sequencer in sequencers.iter_mut() {
            sequencer.is_blocked(manager, self.term);
            if sequencer.term != self.term || !sequencer.pending.is_empty() {
                return Ok(None);
            }
        }
        let entry = self.entry(manager, command).map_err(|error| match error {
            StorageError::DatabaseNotFound(_) => DocumentError::namespace_not_found(
                "a database was dropped during the restore: start it again",
            )
            .into(),
            error => error,
        });
        let entry = stop_on_fault(manager, entry)?;
        let mut link = Link::new();
        for sequencer in sequencers {
            manager.conflicts().admit_unknown(sequencer.database, link.position());
            link.extend(&sequencer.chain);
            sequencer.pending.push_back(Pending { position: link.position().clone(), changes: None });
        }
        Ok(Some(Proposal::new(&entry).linked(link)))
    }

    fn entry(&self, manager: &TransactionManager, command: &Command) -> Result<Command, StorageError> {
        let databases = manager.databases();
        let mut sections = Vec::with_capacity(self.staged.len() + 1);
        let mut numbers = 0..;
        for (id, staged) in &self.staged {
            let state = writable_state(databases, *id)?;
            let (changes, mut events) = publish_staged(&state, command, staged, self.replaces)?;
            events.iter_mut().flatten().zip(&mut numbers).for_each(|(event, number)| event.number = number);
            let events = events.map(|events| Events { events, ..Events::default() });
            let mut section = to_section(*id, &changes, &BTreeMap::new(), events);
            state.instance.tenant_key().map_or(Ok(()), |key| key.seal(&mut section, command.time_ms))?;
            sections.push(section);
        }
        let value = self.id.to_be_bytes().to_vec().into();
        let record = SystemRecord { format: wire::FORMAT, revision: self.undo_index, value };
        let mut changes = Changes::default();
        changes.put(Key::system(SystemKind::Backup.number(), LAST_SWITCH), record.encode_to_vec());
        // Apply recognizes a switch by this last section, and ends the cursors of the other databases.
        sections.push(to_section(ADMIN, &changes, &BTreeMap::new(), None));
        let effects = Effects { sections, kind: EntryKind::Catalog.into(), cause: None };
        let entry = Command { action: Some(Action::Effects(Box::new(effects))), ..command.clone() };
        if entry.encoded_len() > MAX_COMMAND_BYTES {
            let why = "the tenant has too many collections to replace them at once: restore its databases one by one";
            return Err(DocumentError::illegal_operation(why).into());
        }
        Ok(entry)
    }
}
