//! A change stream on a [`MongoConnection`]. Unlike a driver's, it never resumes by itself: tests decide where and how.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bson::{Document, doc};
use coffer_tls::Stream;
use tokio::net::TcpStream;

use crate::mongo_connection::MongoConnection;

/// The code of `ChangeStreamHistoryLost`.
pub const HISTORY_LOST: i32 = 286;

/// How long [`ChangeStream::take`] waits for events that were written already.
const ARRIVAL: Duration = Duration::from_secs(60);

/// What a stream watches.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// The whole replica set.
    Set,
    /// A database.
    Database(&'a str),
    /// A database's collection.
    Collection(&'a str, &'a str),
}

/// An open stream.
#[derive(Debug)]
pub struct ChangeStream<S = TcpStream> {
    connection: MongoConnection<S>,
    cursor: i64,
    database: String,
    collection: String,
    token: String,
}

impl ChangeStream {
    /// Opens one at `address` with these options of `$changeStream`, without reading an event.
    ///
    /// # Errors
    /// If the connection fails, or a [`Refusal`](crate::mongo_connection::Refusal).
    pub async fn open(address: &str, scope: Scope<'_>, options: Document) -> anyhow::Result<Self> {
        Ok(Self::open_on(MongoConnection::open(address).await?, scope, options, None, 0).await?.0)
    }
}

impl<S: Stream> ChangeStream<S> {
    /// Opens one whose events must match `filter`, and returns it with a first batch of at most `size` events.
    ///
    /// # Errors
    /// As [`ChangeStream::open`].
    pub async fn open_on(
        mut connection: MongoConnection<S>,
        scope: Scope<'_>,
        mut options: Document,
        filter: Option<Document>,
        size: i32,
    ) -> anyhow::Result<(Self, Vec<Document>)> {
        let mut command = match scope {
            Scope::Set => {
                options.insert("allChangesForCluster", true);
                doc! { "aggregate": 1, "$db": "admin" }
            }
            Scope::Database(database) => doc! { "aggregate": 1, "$db": database },
            Scope::Collection(database, collection) => doc! { "aggregate": collection, "$db": database },
        };
        let mut pipeline = vec![doc! { "$changeStream": options }];
        pipeline.extend(filter.map(|filter| doc! { "$match": filter }));
        command.extend(doc! {
            "pipeline": pipeline,
            "cursor": { "batchSize": size },
            "$readPreference": { "mode": "secondaryPreferred" },
        });
        let reply = connection.run(&command, None).await?;
        let namespace = reply.get_document("cursor")?.get_str("ns")?;
        let (database, collection) = namespace.split_once('.').context("a namespace without a dot")?;
        let database = database.to_owned();
        let collection = collection.to_owned();
        let mut stream = Self { connection, cursor: 0, database, collection, token: String::new() };
        let events = stream.receive(&reply, "firstBatch")?;
        Ok((stream, events))
    }

    /// The `postBatchResumeToken` of the last batch.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// One `getMore` for at most `size` events, which waits for `wait` or the server's default.
    ///
    /// # Errors
    /// As [`ChangeStream::open`].
    pub async fn more(&mut self, size: i32, wait: Option<Duration>) -> anyhow::Result<Vec<Document>> {
        let mut command = doc! {
            "getMore": self.cursor, "collection": &self.collection, "batchSize": size, "$db": &self.database,
        };
        if let Some(wait) = wait {
            command.insert("maxTimeMS", i64::try_from(wait.as_millis())?);
        }
        let reply = self.connection.run(&command, None).await?;
        self.receive(&reply, "nextBatch")
    }

    /// The next `count` events.
    ///
    /// # Errors
    /// As [`ChangeStream::open`], or if they don't arrive within a minute.
    pub async fn take(&mut self, count: usize) -> anyhow::Result<Vec<Document>> {
        let began = Instant::now();
        let mut events = Vec::new();
        while events.len() < count {
            ensure!(began.elapsed() < ARRIVAL, "only {} of {count} events arrived", events.len());
            events.extend(self.more(i32::try_from(count - events.len())?, None).await?);
        }
        Ok(events)
    }

    /// Closes the cursor, which could outlive its connection.
    ///
    /// # Errors
    /// As [`ChangeStream::open`].
    pub async fn close(mut self) -> anyhow::Result<()> {
        let kill = doc! { "killCursors": &self.collection, "cursors": [self.cursor], "$db": &self.database };
        self.connection.run(&kill, None).await.map(drop)
    }

    fn receive(&mut self, reply: &Document, batch: &str) -> anyhow::Result<Vec<Document>> {
        let cursor = reply.get_document("cursor")?;
        self.cursor = cursor.get_i64("id")?;
        self.token = cursor.get_document("postBatchResumeToken")?.get_str("_data")?.to_owned();
        let events = cursor.get_array(batch)?.iter();
        events.map(|event| event.as_document().cloned().context("an event is no document")).collect()
    }
}

/// The options of a stream that continues after `token`.
pub fn resume_after(token: &str) -> Document {
    doc! { "resumeAfter": { "_data": token } }
}

/// The token of the present at `address`.
///
/// # Errors
/// As [`ChangeStream::open`].
pub async fn token_of_now(address: &str, scope: Scope<'_>) -> anyhow::Result<String> {
    let stream = ChangeStream::open(address, scope, Document::new()).await?;
    let token = stream.token().to_owned();
    stream.close().await.map(|()| token)
}

/// The first `count` events after `token` at `address`.
///
/// # Errors
/// As [`ChangeStream::take`].
pub async fn events_after(
    address: &str,
    scope: Scope<'_>,
    token: &str,
    count: usize,
) -> anyhow::Result<Vec<Document>> {
    ChangeStream::open(address, scope, resume_after(token)).await?.take(count).await
}

/// The command for the database `admin` that changes the retention of events.
pub fn set_retention(retention: Document) -> Document {
    doc! { "setClusterParameter": { "changeStreamRetention": retention } }
}
