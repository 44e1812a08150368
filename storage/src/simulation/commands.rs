//! Random commands, as a leader proposes them.

use bson::Document;
use coffer_proto::internal::v1::{
    Command, CreateDatabase, DeleteDocuments, DropDatabase, InsertDocuments, PutSystemRecord, RetryId,
    UpdateDocuments, command::Action,
};
use prost::bytes::Bytes;

use crate::raft_types::{Proposal, wire};
use crate::{FEATURE, Features, SystemKind};

/// The feature version of release 0.1.0, whose logs have commands instead of their effects.
const FIRST_RELEASE_FEATURE: u32 = 5;

pub fn bytes(document: &Document) -> Bytes {
    document.to_vec().unwrap_or_default().into()
}

pub fn create_database(name: &str) -> Action {
    Action::CreateDatabase(CreateDatabase { name: name.to_owned() })
}

pub fn drop_database(name: &str, database_id: u64) -> Action {
    Action::DropDatabase(DropDatabase {
        name: name.to_owned(),
        database_id,
        keep_sessions: true,
        ..DropDatabase::default()
    })
}

pub fn insert(database_id: u64, collection: &str, documents: &[Document]) -> Action {
    Action::Insert(InsertDocuments {
        database_id,
        collection: collection.to_owned(),
        documents: documents.iter().map(bytes).collect(),
        ordered: true,
        bypass_validation: false,
        ids_ms: 0,
        ids_number: 0,
    })
}

pub fn update(database_id: u64, collection: &str, filter: Document, update: Document) -> UpdateDocuments {
    UpdateDocuments {
        database_id,
        collection: collection.to_owned(),
        filter: bytes(&filter),
        update: bytes(&update),
        generated_id: vec![7; 12].into(),
        ..UpdateDocuments::default()
    }
}

pub fn delete(database_id: u64, collection: &str, filter: Document) -> DeleteDocuments {
    DeleteDocuments {
        database_id,
        collection: collection.to_owned(),
        filter: bytes(&filter),
        multi: true,
        ..DeleteDocuments::default()
    }
}

pub fn with_retry(action: Action, session: u8, sequence: u64, part: u32, time_ms: i64) -> Command {
    let retry = Some(RetryId { session_id: vec![session; 16].into(), sequence, part });
    Command {
        format: wire::FORMAT,
        feature: FEATURE,
        time_ms,
        retry,
        action: Some(action),
        ..Command::default()
    }
}

/// The proposal of a command as in a log of release 0.1.0: each member evaluates the command. A system record keeps its version.
pub fn old_proposal(command: &Command) -> Proposal {
    match command.action {
        Some(Action::PutSystemRecord(_)) => Proposal::new(command),
        _ => Proposal::new(&Command { feature: FIRST_RELEASE_FEATURE, ..command.clone() }),
    }
}

/// Records that all members know the features of this program.
pub fn record_own_features() -> Action {
    Action::PutSystemRecord(PutSystemRecord {
        kind: SystemKind::Parameter.number(),
        id: Features::OWN.record_id(),
        unconditional: true,
        ..PutSystemRecord::default()
    })
}
