//! One side of a migration. Documents pass through as bytes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bson::{Bson, Document, RawArray, RawDocument, RawDocumentBuf, Timestamp, doc};
use coffer_document::ErrorCode;
use futures::TryStreamExt;
use mongodb::options::{AuthMechanism, ClientOptions, ConnectionString, Credential, Tls, TlsOptions};
use mongodb::raw_batch_cursor::{RawBatch, RawBatchCursor};
use mongodb::{Client, ClientSession};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::Pending;
use crate::error::TENANT_REFUSALS;
use crate::target::state::DATABASE;

/// That of MongoDB 6.0, whose change streams were the first to show indexes and options.
const OLDEST_WIRE_VERSION: i32 = 17;

/// Longer than MongoDB's elections take by default.
const SELECTION_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a change stream waits for an event before it reports its position.
const AWAIT: Duration = Duration::from_millis(100);

/// How to reach a side.
pub struct Endpoint(ConnectionString);

impl Endpoint {
    /// # Errors
    /// It is no connection string, or contains a password.
    pub fn parse(uri: &str) -> Result<Self, &'static str> {
        // The driver's message can quote it.
        let expected = "expected mongodb://USER@HOST:27017/?replicaSet=rs0, with options that drivers know";
        let parsed = ConnectionString::parse(uri).map_err(|_| expected)?;
        match parsed.credential.as_ref().is_some_and(|credential| credential.password.is_some()) {
            true => Err(
                "other users of this machine can see a password in an argument: leave it out, and see --help",
            ),
            false => Ok(Self(parsed)),
        }
    }

    /// Uses TLS. A `certificate` is also the login, unless there is a user.
    pub fn set_tls(&mut self, ca: Option<PathBuf>, certificate: Option<PathBuf>) {
        if certificate.is_some() {
            self.0
                .credential
                .get_or_insert_with(|| Credential::builder().mechanism(AuthMechanism::MongoDbX509).build());
        }
        self.0.tls = Some(Tls::Enabled(
            TlsOptions::builder().ca_file_path(ca).cert_key_file_path(certificate).build(),
        ));
    }

    /// Logs in as a user with a password.
    pub fn set_user(&mut self, database: &str, name: &str) {
        self.0.credential =
            Some(Credential::builder().source(database.to_owned()).username(name.to_owned()).build());
    }

    /// Gets the password of its user, if it has one who needs it.
    ///
    /// # Errors
    /// Those of `ask`.
    pub fn ask_password<E>(&mut self, ask: impl FnOnce(&str) -> Result<String, E>) -> Result<(), E> {
        if let Some(login) =
            self.0.credential.as_mut().filter(|login| login.mechanism != Some(AuthMechanism::MongoDbX509))
        {
            login.password = login.username.as_deref().map(ask).transpose()?;
        }
        Ok(())
    }
}

/// A cluster time as one number, in which an event is not before its causes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "Timestamp", into = "Timestamp")]
pub(crate) struct Time(pub u64);

impl From<Timestamp> for Time {
    fn from(stamp: Timestamp) -> Self {
        Self(u64::from(stamp.time) << 32 | u64::from(stamp.increment))
    }
}

impl From<Time> for Timestamp {
    fn from(time: Time) -> Self {
        Self { time: (time.0 >> 32) as u32, increment: time.0 as u32 }
    }
}

impl Time {
    /// Of a read that sees everything up to this time, and nothing that an election can undo.
    pub fn read_concern(self) -> Document {
        doc! { "level": "majority", "afterClusterTime": Timestamp::from(self) }
    }
}

/// What distinguishes one replica set from another.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct SetName {
    #[serde(rename = "setName")]
    pub name: String,
    pub hosts: Vec<String>,
}

impl SetName {
    /// Many sets are called `rs0`, and members come and go.
    pub fn is_same(&self, other: &Self) -> bool {
        self.name == other.name && self.hosts.iter().any(|host| other.hosts.contains(host))
    }
}

/// A connected replica set.
pub struct Server {
    client: Client,
    pub(crate) side: &'static str,
    pub(crate) set: SetName,
    pub(crate) is_coffer: bool,
    /// Whether it has the change streams that a live migration needs.
    pub(crate) has_streams: bool,
    /// Whether it has answered that it has no search, so that it needn't be asked for each collection.
    pub(crate) lacks_search: Cell<bool>,
    /// The databases whose tenants have refused a command, so that a split can go on without them.
    pub(crate) refusing_databases: RefCell<BTreeSet<String>>,
}

impl Server {
    /// `side` is its name in messages. `timeout` limits each wait for a primary.
    ///
    /// # Errors
    /// It can't be reached, or refuses the login.
    pub fn connect(
        side: &'static str,
        endpoint: Endpoint,
        timeout: Option<Duration>,
    ) -> Pending<'static, Self> {
        Box::pin(async move {
            let failed = |error| Error::of_driver(side, &error);
            let mut options = ClientOptions::parse(endpoint.0).await.map_err(failed)?;
            options.app_name.get_or_insert_with(|| "coffer migrate".to_owned());
            let limit = *options.server_selection_timeout.get_or_insert(timeout.unwrap_or(SELECTION_TIMEOUT));
            let client = Client::with_options(options).map_err(failed)?;
            let mut server = Self {
                client,
                side,
                set: SetName::default(),
                is_coffer: false,
                has_streams: false,
                lacks_search: Cell::new(false),
                refusing_databases: RefCell::default(),
            };
            let ask = async |command: &str| server.run("admin", doc! { command: 1 }).await;
            let begun = Instant::now();
            let greet = async || Ok::<_, Error>((ask("hello").await?, ask("buildInfo").await?));
            let (hello, build) = loop {
                match greet().await {
                    Err(error)
                        if error.is_transient()
                            && !error.has_code(&[ErrorCode::AuthenticationFailed])
                            && begun.elapsed() < limit =>
                    {
                        tokio::time::sleep(AWAIT).await
                    }
                    replies => break replies?,
                }
            };
            server.has_streams =
                hello.contains_key("setName") && hello.get_i32("maxWireVersion")? >= OLDEST_WIRE_VERSION;
            server.set = bson::deserialize_from_document(hello).unwrap_or_default();
            server.is_coffer = build.contains_key("cofferVersion");
            Ok(server)
        })
    }

    pub(crate) fn require_streams(&self) -> Result<(), Error> {
        let message = || {
            format!(
                "{} is not a replica set of MongoDB 6.0 or later: use mongodump and mongorestore",
                self.side
            )
        };
        self.has_streams.then_some(()).ok_or_else(|| Error::Refused(message()))
    }

    /// The time of its last write, once a majority has that.
    pub(crate) async fn now(&self) -> Result<Time, Error> {
        let read = |concern| doc! { "find": "none", "singleBatch": true, "readConcern": concern };
        let now = Time::from(
            self.run(DATABASE, read(doc! { "level": "local" })).await?.get_timestamp("operationTime")?,
        );
        self.run(DATABASE, read(now.read_concern())).await.map(|_| now)
    }

    pub(crate) async fn run(&self, database: &str, command: Document) -> Result<Document, Error> {
        self.run_raw(database, RawDocumentBuf::try_from(&command)?, None).await
    }

    pub(crate) async fn start_session(&self) -> Result<ClientSession, Error> {
        let session = self.client.start_session().causal_consistency(false).await;
        session.map_err(|error| Error::of_driver(self.side, &error))
    }

    /// Opens a cursor whose further batches have `batch_size` documents.
    pub(crate) async fn cursor(
        &self,
        database: &str,
        command: Document,
        batch_size: u32,
    ) -> Result<Batches, Error> {
        let place = self.place(database, command.values().next().and_then(Bson::as_str));
        let is_stream = documents_in(&command, "pipeline").any(|stage| stage.contains_key("$changeStream"));
        let handle = self.client.database(database);
        let opening = handle.run_cursor_command(command).batch_size(batch_size);
        let cursor = if is_stream { opening.max_time(AWAIT) } else { opening }.batch().await;
        let cursor = cursor.map_err(|error| self.note_refusal(database, Error::of_driver(&place, &error)))?;
        Ok(Batches { cursor, place })
    }

    /// All documents of a small cursor.
    pub(crate) async fn list(&self, database: &str, command: Document) -> Result<Vec<Document>, Error> {
        let mut batches = self.cursor(database, command, 1000).await?;
        let mut all = Vec::new();
        while let Some(batch) = batches.next().await? {
            for document in batch.documents()? {
                all.push(document.try_into()?);
            }
        }
        Ok(all)
    }

    pub(crate) async fn run_raw(
        &self,
        database: &str,
        command: RawDocumentBuf,
        session: Option<&mut ClientSession>,
    ) -> Result<Document, Error> {
        let place = self.place_of(database, &command);
        let handle = self.client.database(database);
        let reply = match session {
            Some(session) => handle.run_raw_command(command).session(session).await,
            None => handle.run_raw_command(command).await,
        };
        match reply.map_err(|error| self.note_refusal(database, Error::of_driver(&place, &error)))? {
            reply if reply.contains_key("writeConcernError") => Err(Error::without_majority(&place)),
            reply => Ok(reply),
        }
    }

    /// Remembers `database` if `error` is a refusal by the database's tenant. Returns the error.
    pub(crate) fn note_refusal(&self, database: &str, error: Error) -> Error {
        if error.has_code(&TENANT_REFUSALS) {
            self.refusing_databases.borrow_mut().insert(database.to_owned());
        }
        error
    }

    /// The side and the collection of a command, for messages.
    pub(crate) fn place_of(&self, database: &str, command: &RawDocument) -> String {
        self.place(database, command.iter().next().and_then(|first| first.ok()?.1.as_str()))
    }

    fn place(&self, database: &str, collection: Option<&str>) -> String {
        match collection.filter(|_| database != DATABASE) {
            Some(collection) => format!("{}, {database}.{}", self.side, collection.escape_debug()),
            None => self.side.to_owned(),
        }
    }
}

/// The places in a batch of what was refused for good. An error that says nothing about its document fails the whole batch.
pub(crate) fn write_errors(place: &str, reply: &Document) -> Result<Vec<(usize, Error)>, Error> {
    let read =
        |entry: &Document| match Error::of_server(place, entry.get_i32("code")?, entry.get_str("errmsg")?) {
            error if error.is_transient() || error.has_code(&TENANT_REFUSALS) => Err(error),
            error => Ok((entry.get_i32("index")?.cast_unsigned() as usize, error)),
        };
    documents_in(reply, "writeErrors").map(read).collect()
}

/// The documents of an array.
pub(crate) fn documents_in<'a>(
    document: &'a Document,
    field: &str,
) -> impl Iterator<Item = &'a Document> + use<'a> {
    document.get_array(field).into_iter().flatten().filter_map(Bson::as_document)
}

pub(crate) struct Batches {
    cursor: RawBatchCursor,
    place: String,
}

impl Batches {
    pub async fn next(&mut self) -> Result<Option<Batch>, Error> {
        Ok(self.cursor.try_next().await.map_err(|error| Error::of_driver(&self.place, &error))?.map(Batch))
    }
}

pub(crate) struct Batch(RawBatch);

impl Batch {
    pub fn cursor(&self) -> Result<&RawDocument, Error> {
        Ok(self.0.as_raw_document().get_document("cursor")?)
    }

    pub fn array(&self) -> Result<&RawArray, Error> {
        let cursor = self.cursor()?;
        Ok(cursor.get_array("nextBatch").or_else(|_| cursor.get_array("firstBatch"))?)
    }

    pub fn documents(&self) -> Result<Vec<&RawDocument>, Error> {
        Ok(self
            .array()?
            .into_iter()
            .filter_map(|element| element.map(|value| value.as_document()).transpose())
            .collect::<Result<_, _>>()?)
    }
}
