//! Replica sets within one process. Each member is the whole member of `cofferd`, with encrypted storage in a temporary directory, a key
//! in a local KMS, and gRPC over loopback.

mod access;
mod addresses;
mod alerts;
mod cancelled;
mod clocks;
mod commands;
mod cursors;
mod damage;
mod flow;
mod forwarding;
mod foundings;
mod held_release;
mod jobs;
mod key_work;
mod leadership;
mod member;
mod membership;
mod mongo;
mod offline;
mod overload;
mod peers;
mod read_index;
mod replica_set;
mod reply_sizes;
mod retries;
mod sealed;
mod settings;
mod slow_followers;
mod snapshots;
mod standbys;
mod stopping;
mod tenants;
mod vitals;
mod watch;
mod write_stages;
mod writes;

use std::collections::HashMap;
use std::future::Future;
use std::time::Duration;

use bson::Document;
use bytes::Bytes;
use coffer_proto::v1::{FindRequest, FindResponse, InsertRequest, RetryToken};
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic_types::StatusExt;

pub use member::TestMember;
pub use replica_set::{ReplicaSet, limits};

/// The longest that anything here may take on a machine that does something else too.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Waits until `condition` holds.
async fn until<F: Future<Output = bool>>(what: &str, mut condition: impl FnMut() -> F) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(Instant::now() < deadline, "waited in vain: {what}");
        sleep(POLL_INTERVAL).await;
    }
}

/// BSON bytes.
fn bson(document: Document) -> Bytes {
    document.to_vec().unwrap().into()
}

fn document(bytes: &Bytes) -> Document {
    Document::from_reader(&bytes[..]).unwrap()
}

fn insert(collection: &str, documents: impl IntoIterator<Item = Document>) -> InsertRequest {
    InsertRequest {
        database: "shop".to_owned(),
        collection: collection.to_owned(),
        documents: documents.into_iter().map(bson).collect(),
        ..InsertRequest::default()
    }
}

fn find(collection: &str) -> FindRequest {
    FindRequest { database: "shop".to_owned(), collection: collection.to_owned(), ..FindRequest::default() }
}

fn token(session: u8, sequence: u64) -> Option<RetryToken> {
    Some(RetryToken { session_id: vec![session; 16].into(), sequence })
}

/// A request with one more header.
fn with_header<T>(name: &'static str, value: &str, message: impl tonic::IntoRequest<T>) -> tonic::Request<T> {
    let mut request = message.into_request();
    request.metadata_mut().insert(name, value.parse().unwrap());
    request
}

/// A request that a follower refuses instead of forwarding it.
fn not_forwarded<T>(message: T) -> tonic::Request<T> {
    with_header(coffer_proto::wire::FORWARD_METADATA, "never", message)
}

/// All batches of an answer.
async fn batches(mut stream: tonic::Streaming<FindResponse>) -> Result<Vec<FindResponse>, Status> {
    let mut batches = Vec::new();
    while let Some(batch) = stream.message().await? {
        batches.push(batch);
    }
    Ok(batches)
}

/// Reason and metadata of an error.
fn reason(status: &Status) -> (String, HashMap<String, String>) {
    let info = status.get_details_error_info().unwrap_or_else(|| panic!("no ErrorInfo in {status:?}"));
    (info.reason, info.metadata)
}
