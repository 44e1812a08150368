//! A client never ends its sessions.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use bson::doc;
use coffer_proto::v1::documents_client::DocumentsClient;
use coffer_proto::v1::{RetryToken, UpdateRequest};
use futures::{StreamExt, stream};
use rand_chacha::ChaCha8Rng;
use tokio::time::timeout;
use tonic::transport::Channel;

use super::{DATABASE, target};
use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "client-sessions";

/// Sessions, each with one write.
const SESSIONS: usize = 2_000;

/// Concurrent writes.
const AT_ONCE: usize = 64;

/// The duration.
const WRITING: Duration = Duration::from_secs(10);

/// A client makes each write in a new session, and ends none: members store the last write of each.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientSessions;

/// Writes once, in a new session that is not reused. Returns whether it was acknowledged.
async fn write(mut documents: DocumentsClient<Channel>, number: usize) -> bool {
    let bytes = |document: bson::Document| document.to_vec().unwrap_or_default().into();
    let session_id = uuid::Uuid::new_v4().into_bytes().to_vec().into();
    let request = UpdateRequest {
        database: DATABASE.into(),
        collection: "sessions".into(),
        // A few documents, regardless of the number of sessions.
        filter: bytes(doc! { "_id": i64::try_from(number % 50).unwrap_or_default() }),
        update: bytes(doc! { "$inc": { "sessions": 1 } }),
        upsert: true,
        retry_token: Some(RetryToken { session_id, sequence: 1 }),
        ..UpdateRequest::default()
    };
    documents.update(request).await.is_ok()
}

#[async_trait]
impl Fault for ClientSessions {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a client writes 2,000 times, each time in a new session that it never ends"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let member = match target(field).await {
            Ok((member, _)) => member,
            Err(injection) => return Ok(injection),
        };
        let Ok(channel) = field.cluster.member(member).connect().await else {
            return Ok(Injection::Skipped(format!("member {member} is unreachable")));
        };
        let documents = DocumentsClient::new(channel);
        let mut writes = stream::iter((0..SESSIONS).map(|number| write(documents.clone(), number)))
            .buffer_unordered(AT_ONCE);
        let mut done = 0;
        let all = async {
            while let Some(acknowledged) = writes.next().await {
                done += usize::from(acknowledged);
            }
        };
        // Slow together with other faults; ends early.
        let _ = timeout(WRITING, all).await;
        Ok(match done {
            0 => Injection::Skipped(format!("member {member} acknowledged no write")),
            done => Injection::Installed(format!("a client of member {member} has left {done} sessions")),
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        field.release(NAME);
        Ok(())
    }
}
