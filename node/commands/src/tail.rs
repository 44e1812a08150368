//! The batches of change streams and tailable cursors.
//!
//! Invariants:
//! - A cursor that waits has no read slot, no thread and no snapshot.
//! - The rights of its client are checked after it has waited, and again before documents are sent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_access::{Access, Identity, Resource, Right};
use coffer_proto::wire::MAX_BATCH_DOCUMENTS;
use coffer_replica::{ServiceError, blocking};
use coffer_storage::streams::{Tail, Wanted};
use coffer_storage::{Cancel, Engine, StorageError};
use tokio::time::{Instant, sleep_until};

use crate::call::Call;
use crate::cursors::{Lease, MAX_BATCH_BYTES, Tailing};

/// How long `getMore` waits without `maxTimeMS`, as in MongoDB.
const DEFAULT_WAIT: Duration = Duration::from_secs(1);

/// What a caller may watch with a cursor on one collection, or on all.
#[derive(Clone)]
pub struct Rights {
    access: Arc<Access>,
    identity: Identity,
    collection: String,
}

impl Rights {
    pub fn of(call: &Call, namespace: &str) -> Self {
        let collection = Resource::of_namespace(namespace).collection.to_owned();
        Self { access: call.context.access.clone(), identity: call.caller.identity.clone(), collection }
    }

    pub fn may_read(&self, database: &str) -> bool {
        self.access.permits(
            &self.identity,
            Right::ChangeStream,
            Resource { database, collection: &self.collection },
        )
    }

    /// Checks the `right` of a cursor after a batch was read. Without it, or if this member could not tell, databases
    /// were passed over, and the cursor must not go on.
    ///
    /// # Errors
    /// As [`Call::require`].
    pub async fn confirm(call: &Call, right: Right, namespace: &str) -> Result<(), ServiceError> {
        call.require(right, Resource::of_namespace(namespace)).await
    }
}

/// At most `documents` that follow now. Blocks.
///
/// # Errors
/// As [`Tail::next_batch`].
pub fn next_batch(
    tail: &mut dyn Tail,
    engine: &Engine,
    documents: usize,
    rights: &Rights,
    cancel: &Cancel,
) -> Result<Vec<Bytes>, ServiceError> {
    if documents == 0 || !tail.watcher().is_due(engine) {
        return Ok(Vec::new());
    }
    let (documents, may_read) = (documents.min(MAX_BATCH_DOCUMENTS), &|name: &str| rights.may_read(name));
    tail.next_batch(engine, &Wanted { documents, bytes: MAX_BATCH_BYTES, may_read, cancel }).map_err(failed)
}

/// The error of a tail that can't be opened or read.
pub fn failed(error: StorageError) -> ServiceError {
    match error {
        StorageError::DatabaseNotFound(_) => {
            ServiceError::ReadNotConfirmed("a database was dropped just now, or this member is stopping")
        }
        error => ServiceError::from_storage("follow changes", &error),
    }
}

/// Answers `getMore` with at most `documents`, as soon as there are any or its time is over.
///
/// # Errors
/// Those of the cursor, which is then closed; it was killed; this member stops or is overloaded.
pub async fn await_batch(
    call: &Call,
    lease: &Lease,
    namespace: &str,
    mut tailing: Tailing,
    documents: usize,
) -> Result<(Tailing, Vec<Bytes>), ServiceError> {
    let (context, serving) = (&call.context, call.context.serving()?);
    let wait = if tailing.awaits { call.max_time.unwrap_or(DEFAULT_WAIT) } else { Duration::ZERO };
    // Half, so that there is time to answer.
    let until = Instant::now() + wait.min(call.own_deadline.left() / 2);
    loop {
        if tailing.tail.watcher().is_due(&serving.engine) {
            let place = context.reads.enter(0, &call.own_deadline).await?;
            let (engine, rights, cancel) =
                (serving.engine.clone(), Rights::of(call, namespace), lease.cancel());
            let batch;
            (tailing, batch) =
                blocking("the next documents were found", place, &call.own_deadline, move || {
                    let batch = next_batch(tailing.tail.as_mut(), &engine, documents, &rights, &cancel)?;
                    Ok((tailing, batch))
                })
                .await?;
            Rights::confirm(call, lease.right(), namespace).await?;
            if !batch.is_empty() || tailing.tail.is_done() {
                return Ok((tailing, batch));
            }
        }
        if Instant::now() >= until {
            return Ok((tailing, Vec::new()));
        }
        tokio::select! {
            biased;
            killed = lease.killed() => return Err(match context.member.draining().is_cancelled() {
                // Drivers resume after this one.
                true => ServiceError::ReadNotConfirmed("this member is stopping"),
                false => killed.into(),
            }),
            () = tailing.tail.watcher().due(&serving.engine) => {}
            () = sleep_until(until) => {}
        }
    }
}
