//! A committed entry with its command decoded.

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, command::Action};
use openraft::EntryPayload;

use crate::{
    error::StorageError,
    raft_types::{Entry, FEATURE, LogId, Membership, wire},
};

/// An entry that is ready to be applied.
pub struct Committed {
    /// Its log id.
    pub log_id: LogId,
    /// The size of its command.
    pub bytes: usize,
    /// An error is reported when it is the entry's turn: those before it are still applied.
    pub(super) content: Result<Content, StorageError>,
}

pub(super) enum Content {
    Blank,
    Membership(Membership),
    Command(Box<Command>),
}

impl Committed {
    /// Decodes an entry.
    pub fn new(entry: &Entry) -> Self {
        let (bytes, content) = match &entry.payload {
            EntryPayload::Blank => (0, Ok(Content::Blank)),
            EntryPayload::Membership(membership) => (0, Ok(Content::Membership(membership.clone()))),
            EntryPayload::Normal(proposal) => (proposal.bytes().len(), supported(proposal.decode())),
        };
        Self { log_id: entry.log_id, bytes, content }
    }

    /// Whether it inserts documents.
    pub fn is_insert(&self) -> bool {
        self.inserts_into().is_some()
    }

    /// The database, if it inserts documents.
    pub fn inserts_into(&self) -> Option<DatabaseId> {
        let Ok(Content::Command(command)) = &self.content else { return None };
        let Some(Action::Insert(action)) = &command.action else { return None };
        Some(DatabaseId(action.database_id))
    }
}

fn supported(decoded: Result<Command, prost::DecodeError>) -> Result<Content, StorageError> {
    let command = decoded.map_err(|source| StorageError::Record {
        instance: "raft".to_owned(),
        source: wire::WireError::Decode { what: "command", source },
    })?;
    if command.format > wire::FORMAT || command.feature > FEATURE {
        return Err(StorageError::Feature { needed: command.feature.max(command.format), known: FEATURE });
    }
    Ok(Content::Command(Box::new(command)))
}
