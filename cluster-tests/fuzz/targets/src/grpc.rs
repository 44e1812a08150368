//! Bodies of calls: the first byte chooses the message, the rest is the body.

use coffer_document::{
    Filter, Projection, Sort, Update, decode_document, validate_collection_name, validate_database_name,
    validate_document, validate_namespace,
};
use coffer_proto::{internal::v1 as internal_v1, v1};
use coffer_storage::raft::wire;
use prost::{Message, bytes::Bytes};

/// Decodes a message, and encodes what was decoded.
fn message<M: Message + Default>(body: &[u8]) -> Option<M> {
    let message = M::decode(body).ok()?;
    let again = M::decode(&message.encode_to_vec()[..]).expect("what was encoded can be decoded");
    assert_eq!(message.encoded_len(), again.encoded_len());
    Some(message)
}

fn names(database: &str, collection: &str) {
    drop((validate_database_name(database), validate_collection_name(collection)));
    drop(validate_namespace(database, collection));
}

fn filter(bytes: &[u8]) {
    if let Ok(filter) = decode_document(bytes) {
        drop(Filter::parse(&filter));
    }
}

fn insert(body: &[u8]) {
    let Some(request) = message::<v1::InsertRequest>(body) else { return };
    names(&request.database, &request.collection);
    for document in &request.documents {
        drop(validate_document(document));
    }
}

fn find(body: &[u8]) {
    let Some(request) = message::<v1::FindRequest>(body) else { return };
    names(&request.database, &request.collection);
    filter(&request.filter);
    if let Ok(projection) = decode_document(&request.projection) {
        drop(Projection::parse(&projection));
    }
    if let Ok(sort) = decode_document(&request.sort) {
        drop(Sort::parse(&sort));
    }
}

fn update(body: &[u8]) {
    let Some(request) = message::<v1::UpdateRequest>(body) else { return };
    names(&request.database, &request.collection);
    filter(&request.filter);
    if let Ok(update) = decode_document(&request.update) {
        drop(Update::parse(&update).map(|update| update.check_multi()));
    }
}

fn delete(body: &[u8]) {
    let Some(request) = message::<v1::DeleteRequest>(body) else { return };
    names(&request.database, &request.collection);
    filter(&request.filter);
}

fn decoded<M: Message + Default>(body: &[u8]) {
    drop(message::<M>(body));
}

/// The public calls.
pub const PUBLIC: &[fn(&[u8])] = &[
    insert,
    find,
    update,
    delete,
    decoded::<v1::CountRequest>,
    decoded::<v1::ListDatabasesRequest>,
    decoded::<v1::ListCollectionsRequest>,
    decoded::<v1::CreateCollectionRequest>,
    decoded::<v1::DropCollectionRequest>,
    decoded::<v1::DropDatabaseRequest>,
    decoded::<v1::StatusRequest>,
    decoded::<v1::KeysRequest>,
    decoded::<v1::TransferLeaderRequest>,
    decoded::<v1::AddMemberRequest>,
    decoded::<v1::PromoteMemberRequest>,
    decoded::<v1::RemoveMemberRequest>,
    decoded::<v1::StateHashRequest>,
    decoded::<v1::KmsShowRequest>,
    decoded::<v1::KmsChangeRequest>,
    decoded::<v1::KmsOverrideRequest>,
    decoded::<v1::RotateMasterKeyRequest>,
    decoded::<v1::RotateDatabaseKeyRequest>,
    decoded::<v1::DeferRotationRequest>,
    decoded::<v1::SetEncryptionRequest>,
    decoded::<v1::KeyWorkRequest>,
    decoded::<v1::AlertsRequest>,
    decoded::<v1::AcknowledgeAlertRequest>,
    decoded::<v1::VerifyAuditRequest>,
];

/// A public call.
pub fn grpc(data: &[u8]) {
    if let Some((choice, body)) = data.split_first() {
        PUBLIC[usize::from(*choice) % PUBLIC.len()](body);
    }
}

fn entry(body: &[u8]) {
    if let Ok(entry) = wire::decode_entry(Bytes::copy_from_slice(body)) {
        let bytes = wire::encode_entry(&entry);
        let again = wire::decode_entry(bytes.into()).expect("what was encoded can be decoded");
        assert_eq!(entry.log_id, again.log_id);
    }
}

fn membership(body: &[u8]) {
    if let Some(record) = message::<internal_v1::RecordStoredMembership>(body)
        && let Ok(stored) = wire::stored_membership_from_pb(&record)
    {
        let again = wire::stored_membership_from_pb(&wire::stored_membership_to_pb(&stored));
        assert_eq!(again.expect("what was written can be read"), stored);
    }
}

/// What members say to each other and what they keep.
pub const INTERNAL: &[fn(&[u8])] = &[
    entry,
    membership,
    decoded::<internal_v1::Command>,
    decoded::<internal_v1::CommandResult>,
    decoded::<internal_v1::CopyStep>,
    decoded::<internal_v1::CheckpointRecord>,
    decoded::<internal_v1::PeerRecord>,
    decoded::<internal_v1::RetryRecord>,
    decoded::<internal_v1::SettingsRecord>,
    decoded::<internal_v1::MemberKeysRecord>,
];

/// A message between members, or a record.
pub fn internal(data: &[u8]) {
    if let Some((choice, body)) = data.split_first() {
        INTERNAL[usize::from(*choice) % INTERNAL.len()](body);
    }
}
