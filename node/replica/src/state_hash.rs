//! Hashes what a member holds, so that members can be compared.

use std::sync::Arc;

use coffer_document::validate_database_name;
use coffer_proto::v1::{CollectionHash, StateHashRequest, StateHashResponse};
use coffer_storage::StateHash;

use crate::error::ServiceError;
use crate::gate::{GivenUp, Permit, blocking};
use crate::leadership::wait_applied;
use crate::member::Serving;
use crate::refusal::Refusal;
use crate::time::Deadline;

/// Waits until the requested index is applied, and computes the hashes.
pub async fn state_hash(
    serving: Arc<Serving>,
    request: StateHashRequest,
    place: Permit,
    deadline: &Deadline,
) -> Result<StateHashResponse, ServiceError> {
    let StateHashRequest { database, collection, at_least_index } = request;
    validate_database_name(&database)?;
    wait_applied(&serving.engine, at_least_index, deadline).await?;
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

/// What a member says of a database that it hashed.
pub fn hash_message(hash: StateHash) -> StateHashResponse {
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
