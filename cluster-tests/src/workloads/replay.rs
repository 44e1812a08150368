//! Reads past events of a database from a random member.

use std::time::Duration;

use anyhow::Context as _;
use bson::{Document, Timestamp, doc};
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::timeout;

use super::WorkloadContext;
use crate::change_stream::{ChangeStream, Scope};
use crate::history::{EventKind, Process};
use crate::mongo_connection::{MongoConnection, refusal_code};

/// The timeout for all events: the member may be frozen or far behind.
const ANSWER: Duration = Duration::from_secs(3);

/// The events of a batch.
const BATCH: i32 = 1000;

/// The events to read.
pub(super) struct Replay<'a> {
    pub(super) database: &'a str,
    /// A cluster time, or a second of the wall clock.
    pub(super) start: Timestamp,
    /// It must limit the number of events.
    pub(super) filter: Document,
}

impl Replay<'_> {
    /// The events up to the batch with the one that `is_last`, whose write was acknowledged.
    pub(super) async fn read(
        self,
        context: &WorkloadContext,
        rng: &mut ChaCha8Rng,
        is_last: impl Fn(&Document) -> bool,
    ) -> anyhow::Result<Vec<Document>> {
        let address =
            context.members.addresses().into_values().choose(rng).context("there are no members")?;
        let read = async move {
            let connection = MongoConnection::open(&address).await?;
            let scope = Scope::Database(self.database);
            let options = doc! { "startAtOperationTime": self.start };
            let (mut stream, mut events) =
                ChangeStream::open_on(connection, scope, options, Some(self.filter), BATCH).await?;
            while !events.iter().any(&is_last) {
                events.extend(stream.more(BATCH, None).await?);
            }
            stream.close().await?;
            Ok(events)
        };
        timeout(ANSWER, read).await?
    }
}

/// Records that a read on a [`MongoConnection`] has failed.
pub(super) fn read_failed(process: &mut Process, error: &anyhow::Error) {
    let why = refusal_code(error).map_or_else(|| "Unreachable".to_owned(), |code| format!("code-{code}"));
    process.end(EventKind::Fail, &why);
}
