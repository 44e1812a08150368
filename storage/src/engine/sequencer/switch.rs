//! Switches several databases to restored collections by one entry, so that no reader and no backup sees a mix of two states.
//!
//! The caller has the sequencers of all these databases, and none has a pending proposal.

use std::collections::BTreeMap;

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::{
    internal::v1::{Command, Effects, EntryKind, Events, SystemRecord, command::Action},
    wire::MAX_COMMAND_BYTES,
};
use prost::Message;

use super::{Pending, Sequencer, stop_on_fault, tenants::writable_state};
use crate::{
    engine::{
        apply::to_section,
        evaluate::{OtherCollections, publish_staged},
        records::{
            ADMIN, SystemKind,
            switches::{DATABASE_SWITCH, TENANT_SWITCH, last_restore_key},
        },
        state::Changes,
        transaction::TransactionManager,
    },
    error::StorageError,
    instance::Key,
    raft_types::{Link, Proposal, wire},
};

/// The last step of a restore into a running replica set.
pub struct Switch {
    /// The id of the restore, which the switch writes to the [record](SwitchKind::record) of its kind.
    pub id: u64,
    /// The term in which the temporary collections were filled.
    pub term: u64,
    /// For each database, its temporary collections with the names that they get.
    pub staged: BTreeMap<DatabaseId, Vec<(String, String)>>,
    /// What is restored.
    pub kind: SwitchKind,
}

/// What a [`Switch`] restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchKind {
    /// A tenant in place: the other collections of its databases are dropped.
    Tenant {
        /// The restored tenant.
        tenant: TenantId,
        /// A log index at which the backups have the state that the switch replaces; 0 if the switch replaces no data.
        undo_index: u64,
    },
    /// Copies of a tenant's databases, which must have no other collections.
    TenantCopy,
    /// One database, which must have no other collections.
    Database,
    /// One collection, whose name must be free.
    Collection,
}

impl SwitchKind {
    /// The id of the [`SystemKind::Backup`] record by which a later leader knows of the last switch of this kind. The record's value is
    /// the id of the restore, and its revision is the undo index, or 0.
    pub fn record(self) -> &'static str {
        match self {
            Self::Tenant { .. } | Self::TenantCopy => TENANT_SWITCH,
            Self::Database | Self::Collection => DATABASE_SWITCH,
        }
    }

    fn other_collections(self) -> OtherCollections {
        match self {
            Self::Tenant { .. } => OtherCollections::Dropped,
            Self::TenantCopy | Self::Database => OtherCollections::Refused,
            Self::Collection => OtherCollections::Kept,
        }
    }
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
            let (changes, mut events) =
                publish_staged(&state, command, staged, self.kind.other_collections())?;
            events.iter_mut().flatten().zip(&mut numbers).for_each(|(event, number)| event.number = number);
            let events = events.map(|events| Events { events, ..Events::default() });
            let mut section = to_section(*id, &changes, &BTreeMap::new(), events);
            state.instance.tenant_key().map_or(Ok(()), |key| key.seal(&mut section, command.time_ms))?;
            sections.push(section);
        }
        // Apply recognizes the switch of a tenant by this last section, and ends the cursors of the other databases.
        sections.push(to_section(ADMIN, &self.records(), &BTreeMap::new(), None));
        let effects = Effects { sections, kind: EntryKind::Catalog.into(), cause: None };
        let entry = Command { action: Some(Action::Effects(Box::new(effects))), ..command.clone() };
        if entry.encoded_len() > MAX_COMMAND_BYTES {
            let why = "the restore has too many collections to publish them at once: restore its databases or collections one by one";
            return Err(DocumentError::illegal_operation(why).into());
        }
        Ok(entry)
    }

    /// The changes to the admin database that record this switch.
    fn records(&self) -> Changes {
        let mut changes = Changes::default();
        let value = self.id.to_be_bytes().to_vec().into();
        let mut record = SystemRecord { format: wire::FORMAT, revision: 0, value };
        if let SwitchKind::Tenant { tenant, undo_index } = self.kind {
            // Apply sets the revision to the log index of the switch.
            changes.put(last_restore_key(tenant), record.encode_to_vec());
            record.revision = undo_index;
        }
        changes.put(Key::system(SystemKind::Backup.number(), self.kind.record()), record.encode_to_vec());
        changes
    }
}
