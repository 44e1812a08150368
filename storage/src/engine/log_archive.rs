//! The committed log for backups: the one way to read it, and the hold that keeps it until it is shipped.

use std::sync::Arc;

use bytes::Bytes;
use coffer_proto::internal::v1::{
    ArchivedEntry, ArchivedSection, ArchivedWrap, Command, DetachedCustomData, DroppedDatabase, Effects,
    Section, TenantRecord, command::Action,
};
use openraft::EntryPayload;
use parking_lot::Mutex;
use prost::Message;

use super::{
    apply::{databases_of, kind_of},
    databases::Databases,
    system::SystemRecords,
};
use crate::{
    engine::records::{ADMIN, Incomplete, SystemKind, detach, detach_wrap},
    error::StorageError,
    raft_types::{Entry, Feature, Features, LogId, Proposal, wire},
};

/// Entries that must not be purged yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogHold {
    /// The first of them.
    pub from: u64,
    /// If they take more, they are purged anyway.
    pub max_bytes: u64,
}

/// The committed log as backups read it.
pub struct LogArchive {
    databases: Arc<Databases>,
    system: Arc<SystemRecords>,
    /// Entries that backups have not shipped yet.
    hold: Mutex<Option<LogHold>>,
}

impl LogArchive {
    pub(super) fn new(databases: Arc<Databases>, system: Arc<SystemRecords>) -> Self {
        Self { databases, system, hold: Mutex::new(None) }
    }

    /// Sets or ends the hold.
    pub fn hold(&self, hold: Option<LogHold>) {
        *self.hold.lock() = hold;
    }

    /// The first entry that must not be purged.
    pub(crate) fn held_from(&self) -> u64 {
        let Some(LogHold { from, max_bytes }) = *self.hold.lock() else {
            return u64::MAX;
        };
        let held = self.databases.log().bytes_from(from);
        // A gap in the backups is better than a member that can't write.
        let room = self.databases.space().room_for_log().unwrap_or(u64::MAX);
        if held > max_bytes.min(room.max(self.databases.options().max_log_bytes)) { u64::MAX } else { from }
    }

    /// Applied entries from `start` on, up to about `budget` bytes; `None` if the log no longer has the first. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn entries(&self, start: u64, budget: u64) -> Result<Option<Vec<ArchivedEntry>>, StorageError> {
        let end = self.databases.applied().map_or(0, |id| id.index + 1);
        if start >= end {
            return Ok(Some(Vec::new()));
        }
        let entries = self.databases.log().read_present(start..end, budget)?;
        let reaches_back = entries.first().is_some_and(|entry| entry.log_id.index == start);
        // The entry's index decides, so that every leader ships the same bytes for the entries from before an upgrade.
        let archive = |entry: &Entry| {
            let mut features = Features::of(0);
            for feature in [Feature::DetachedCustomData, Feature::DetachedPrivileges] {
                if self.system.was_in_force(feature, entry.log_id.index)? {
                    features = Features::of(feature.since());
                }
            }
            Ok(archived(entry, features))
        };
        reaches_back.then(|| entries.iter().map(archive).collect()).transpose()
    }
}

fn archived(entry: &Entry, features: Features) -> ArchivedEntry {
    let mut command = match &entry.payload {
        // It was applied, so it can be decoded.
        EntryPayload::Normal(proposal) => proposal.decode().unwrap_or_default(),
        EntryPayload::Blank | EntryPayload::Membership(_) => Command::default(),
    };
    let dropped = match &command.action {
        Some(Action::DropDatabase(drop)) if drop.database_id != ADMIN.0 => {
            let tenant_id = drop.state.as_ref().map_or(0, |state| state.tenant_id);
            Some(DroppedDatabase { id: drop.database_id, name: drop.name.clone(), tenant_id })
        }
        _ => None,
    };
    let sections = take_user_sections(&mut command);
    let wrap = take_wrap(&mut command);
    let custom_data = take_detached_part(&mut command, entry.log_id.index, features);
    let encode = |command: &Command| {
        let payload = EntryPayload::Normal(Proposal::new(command));
        Bytes::from(wire::encode_entry(&Entry { log_id: entry.log_id, payload }))
    };
    let bytes = if sections.is_empty() && wrap.is_none() && custom_data.is_none() {
        wire::encode_entry(entry).into()
    } else {
        encode(&command)
    };
    let archived_section = |section: Section| {
        let database_id = section.database_id;
        let effects = Effects { sections: vec![section], kind: kind_of(&command).into(), cause: None };
        let only = Command { action: Some(Action::Effects(Box::new(effects))), ..command.clone() };
        ArchivedSection { database_id, length: 0, entry: encode(&only) }
    };
    ArchivedEntry {
        term: *entry.log_id.leader_id,
        database_id: databases_of(&command).first().unwrap_or(&ADMIN).0,
        time_ms: command.now_ms,
        // The seed is random for each call.
        fingerprint: crc32fast::hash(&command.seed.to_be_bytes()),
        kind: kind_of(&command).into(),
        length: 0,
        entry: bytes,
        dropped,
        sections: sections.into_iter().map(archived_section).collect(),
        wrap,
        custom_data,
    }
}

/// Rebuilds the entry `log_id` from its `parts` in a backup: the sections of a transaction first, and the rest of the entry last. Parts of
/// shredded databases may be left out. `complete` gives a tenant's record the wrap that was taken out of it, and
/// `read_custom_data` reads the part that was taken out of the record of a user or a role.
///
/// # Errors
/// A part is malformed, or those of `complete` and `read_custom_data`.
pub fn reassemble_entry<E: From<StorageError>>(
    log_id: LogId,
    parts: Vec<Bytes>,
    complete: impl FnOnce(TenantRecord) -> Result<TenantRecord, E>,
    read_custom_data: impl FnOnce(DetachedCustomData) -> Result<Bytes, E>,
) -> Result<Entry, E> {
    let malformed = |source| StorageError::Record { instance: "backup".to_owned(), source };
    let mut commands = Vec::new();
    let mut last = Entry { log_id, payload: EntryPayload::Blank };
    for part in parts {
        last = wire::decode_entry(part).map_err(malformed)?;
        if let EntryPayload::Normal(proposal) = &last.payload {
            let command =
                proposal.decode().map_err(|source| wire::WireError::Decode { what: "a command", source });
            commands.push(command.map_err(malformed)?);
        }
    }
    let Some(mut command) = commands.pop() else { return Ok(last) };
    match &mut command.action {
        Some(Action::Effects(effects)) => {
            let sections = commands.into_iter().flat_map(|part| match part.action {
                Some(Action::Effects(effects)) => effects.sections,
                _ => Vec::new(),
            });
            effects.sections.splice(..0, sections);
        }
        Some(Action::PutSystemRecord(put)) if put.kind == SystemKind::Tenant.number() => {
            let tenant = TenantRecord::decode(put.value.clone()).ok();
            if let Some(tenant) =
                tenant.filter(|tenant| tenant.key_version > 0 && tenant.wrapped_key.is_empty())
            {
                put.value = complete(tenant)?.encode_to_vec().into();
            }
        }
        Some(Action::PutSystemRecord(put)) => {
            if let Some(record) = Incomplete::decode(put.kind, &put.id, &put.value) {
                let part = read_custom_data(record.wanted(log_id.index))?;
                put.value = record.attach(part);
            }
        }
        _ => {}
    }
    Ok(Entry { log_id, payload: EntryPayload::Normal(Proposal::new(&command)) })
}

/// Leaves only its record in the commit of a transaction: each other section belongs under the key of its database.
fn take_user_sections(command: &mut Command) -> Vec<Section> {
    match &mut command.action {
        Some(Action::Effects(effects)) if effects.sections.len() > 1 => {
            effects.sections.extract_if(.., |section| section.database_id != ADMIN.0).collect()
        }
        _ => Vec::new(),
    }
}

/// Takes the keys out of the change of a tenant's record. A segment can't be changed, so they could never be destroyed in one.
fn take_wrap(command: &mut Command) -> Option<ArchivedWrap> {
    let Some(Action::PutSystemRecord(put)) = &mut command.action else { return None };
    if put.kind != SystemKind::Tenant.number() {
        return None;
    }
    let (rest, _) = detach_wrap(&put.value).filter(|(_, tenant)| tenant.is_wrap_detached)?;
    Some(ArchivedWrap { record: std::mem::replace(&mut put.value, rest.into()) })
}

/// Takes the part that an erasure must be able to destroy out of the change of a user or a role in the entry `index`.
fn take_detached_part(command: &mut Command, index: u64, features: Features) -> Option<DetachedCustomData> {
    let Some(Action::PutSystemRecord(put)) = &mut command.action else { return None };
    let (rest, detached) = detach((put.kind, put.id.as_bytes()), &put.value, index, features)?;
    put.value = rest;
    Some(detached)
}
