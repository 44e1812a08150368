//! Hashes the collections of a database on this member, so that the data of different members can be compared.

use std::sync::Arc;
use std::time::Duration;

use coffer_document::validate_database_name;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::HashDatabaseRequest;
use coffer_proto::v1::{CollectionHash, StateHashRequest, StateHashResponse};
use coffer_storage::StateHash;

use crate::error::ServiceError;
use crate::gate::{GivenUp, Permit, blocking};
use crate::leadership::wait_applied;
use crate::refusal::Refusal;
use crate::serving::Serving;
use crate::time::Deadline;

/// Answers a client's `StateHash` call: waits until this member has applied `at_least_index`, and hashes the requested
/// collection, or all collections of the database if the name is empty. `place` is held while the hashing runs.
///
/// # Errors
/// The database's name is invalid, the database doesn't exist or can't be read, or the deadline passes.
pub async fn state_hash(
    serving: Arc<Serving>,
    request: StateHashRequest,
    place: Permit,
    deadline: &Deadline,
) -> Result<StateHashResponse, ServiceError> {
    let StateHashRequest { database, collection, at_least_index } = request;
    validate_database_name(&database)?;
    wait_applied(&serving.engine, at_least_index, deadline).await?;
    // Stops the hashing if the call times out or its client disconnects.
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    blocking("the collections were hashed", place, deadline, move || {
        let id = serving.engine.databases().id(&database);
        let id = id.ok_or_else(|| Refusal::namespace_not_found("the database does not exist"))?;
        let collection = (!collection.is_empty()).then_some(collection.as_str());
        let hash = serving
            .engine
            .integrity()
            .state_hash(id, collection, &cancel)
            .map_err(|error| ServiceError::from_storage("hash a database", &error))?;
        Ok(hash_message(hash))
    })
    .await
}

/// How long a comparison waits for the log index that the leader has chosen. That entry may never be written.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(3);

/// Hashes a database for the leader's comparison of the members. It uses the state right after the entry
/// `request.index`, or the current state if this member has passed that entry or doesn't reach it within a few seconds.
/// There is no deadline; dropping the future cancels the hashing.
///
/// Returns `None` if the database can't be hashed, for example because it is locked or was dropped.
pub async fn hash_database(serving: &Serving, request: HashDatabaseRequest) -> Option<StateHashResponse> {
    let engine = serving.engine.clone();
    let snapshot =
        tokio::time::timeout(ENTRY_TIMEOUT, engine.databases().snapshot_after(request.index)).await;
    let given_up = GivenUp::default();
    let cancel = given_up.flag();
    let hash = move || {
        let snapshot = snapshot.ok().and_then(Result::ok);
        engine.integrity().state_hash_in(snapshot, DatabaseId(request.database_id), &cancel)
    };
    Some(hash_message(tokio::task::spawn_blocking(hash).await.ok()?.ok()?))
}

/// Converts the engine's hashes into the gRPC response.
fn hash_message(hash: StateHash) -> StateHashResponse {
    let collections = hash.collections.into_iter().map(|collection| CollectionHash {
        collection: collection.name,
        documents: collection.documents,
        hash: collection.hash.to_vec().into(),
    });
    StateHashResponse {
        database_index: hash.database_index,
        applied_index: hash.applied_index,
        collections: collections.collect(),
    }
}
