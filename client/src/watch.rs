//! Opens change streams on a collection, a database or the replica set.

use std::time::Duration;

use bson::{Document, Timestamp};
use coffer_proto::v1;

use crate::batch::encode;
use crate::documents::Sender;
use crate::watch_call::Source;
use crate::{ChangeStream, Client, Collection, Database, Error, ReadConcern, Result};

/// Options of a change stream.
#[derive(Clone, Debug, PartialEq)]
pub struct WatchOptions {
    /// Where it starts.
    pub start: WatchStart,
    /// Which update events have the document after the change.
    pub full_document: FullDocument,
    /// Which events have the document before the change.
    pub full_document_before_change: FullDocumentBeforeChange,
    /// True: also events of new collections, indexes and changed options.
    pub show_expanded_events: bool,
    /// Most events per message; 0: the member chooses.
    pub batch_size: u32,
    /// Which member opens it, and so what [`WatchStart::Now`] means. It resumes on any member.
    pub read_concern: ReadConcern,
    /// How long a member may send nothing before another is tried. Default 5 s: members respond once a second.
    pub max_silence: Duration,
}

impl Default for WatchOptions {
    fn default() -> Self {
        Self {
            start: WatchStart::Now,
            full_document: FullDocument::Off,
            full_document_before_change: FullDocumentBeforeChange::Off,
            show_expanded_events: false,
            batch_size: 0,
            read_concern: ReadConcern::Linearizable,
            max_silence: Duration::from_secs(5),
        }
    }
}

/// Where a change stream starts.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum WatchStart {
    /// After the writes that a read would return. Writes that start after `watch` has returned are never missed.
    #[default]
    Now,
    /// After this token: [`ChangeStream::resume_token`], or the `_id` of an event.
    ResumeAfter(Document),
    /// The same, but also accepts the token of an `invalidate` event.
    StartAfter(Document),
    /// With the events of this time: a `clusterTime`, an `operationTime`, or seconds since 1970.
    AtOperationTime(Timestamp),
}

/// Which update events have the document after the change, as `fullDocument`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FullDocument {
    /// None.
    #[default]
    Off,
    /// All, with the document as it is when the event is read, or null.
    UpdateLookup,
    /// Those of collections with `changeStreamPreAndPostImages`; the others have null.
    WhenAvailable,
    /// The same, but a missing image ends the stream with code 47.
    Required,
}

/// Which events have the document before the change, as `fullDocumentBeforeChange`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FullDocumentBeforeChange {
    /// None.
    #[default]
    Off,
    /// Those of collections with `changeStreamPreAndPostImages`; the others have null.
    WhenAvailable,
    /// The same, but a missing image ends the stream with code 47.
    Required,
}

impl FullDocument {
    fn wire(self) -> v1::FullDocument {
        match self {
            Self::Off => v1::FullDocument::Off,
            Self::UpdateLookup => v1::FullDocument::UpdateLookup,
            Self::WhenAvailable => v1::FullDocument::WhenAvailable,
            Self::Required => v1::FullDocument::Required,
        }
    }
}

impl FullDocumentBeforeChange {
    fn wire(self) -> v1::FullDocumentBeforeChange {
        match self {
            Self::Off => v1::FullDocumentBeforeChange::Off,
            Self::WhenAvailable => v1::FullDocumentBeforeChange::WhenAvailable,
            Self::Required => v1::FullDocumentBeforeChange::Required,
        }
    }
}

impl Client {
    /// Streams the changes of all databases that the user may read, through the stages of `pipeline`.
    ///
    /// # Errors
    /// As [`Collection::watch`].
    pub async fn watch(
        &self,
        pipeline: impl IntoIterator<Item = Document>,
        options: WatchOptions,
    ) -> Result<ChangeStream> {
        open(&Sender::new(self.caller.clone()), "", "", pipeline.into_iter().collect(), options).await
    }
}

impl Database {
    /// Streams the changes of all its collections, through the stages of `pipeline`.
    ///
    /// # Errors
    /// As [`Collection::watch`].
    pub async fn watch(
        &self,
        pipeline: impl IntoIterator<Item = Document>,
        options: WatchOptions,
    ) -> Result<ChangeStream> {
        open(&self.sender, named(self.name())?, "", pipeline.into_iter().collect(), options).await
    }
}

impl Collection {
    /// Streams its changes, through the stages of `pipeline`.
    ///
    /// ```no_run
    /// use coffer_client::WatchOptions;
    /// use coffer_client::bson::doc;
    /// use futures::TryStreamExt;
    ///
    /// # async fn example(orders: coffer_client::Collection) -> Result<(), coffer_client::Error> {
    /// let inserts = [doc! { "$match": { "operationType": "insert" } }];
    /// let mut events = orders.watch(inserts, WatchOptions::default()).await?;
    /// while let Some(event) = events.try_next().await? {
    ///     println!("{event}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`]; code 286 if the events after the start are no longer stored; [`Error::Invalid`] in a transaction.
    pub async fn watch(
        &self,
        pipeline: impl IntoIterator<Item = Document>,
        options: WatchOptions,
    ) -> Result<ChangeStream> {
        let database = named(&self.database)?;
        let collection = named(self.name())?;
        open(&self.sender, database, collection, pipeline.into_iter().collect(), options).await
    }
}

/// On the wire, an empty name means all databases or collections.
fn named(name: &str) -> Result<&str> {
    match name {
        "" => Err(Error::Invalid("the name of a database or collection must not be empty".into())),
        name => Ok(name),
    }
}

async fn open(
    sender: &Sender,
    database: &str,
    collection: &str,
    pipeline: Vec<Document>,
    options: WatchOptions,
) -> Result<ChangeStream> {
    if sender.is_in_transaction() {
        return Err(Error::Invalid("a change stream can't be opened in a transaction".into()));
    }
    let request = v1::WatchRequest {
        database: database.to_owned(),
        collection: collection.to_owned(),
        pipeline: pipeline.iter().map(|stage| encode("pipeline", stage)).collect::<Result<_>>()?,
        start: None,
        full_document: options.full_document.wire().into(),
        full_document_before_change: options.full_document_before_change.wire().into(),
        show_expanded_events: options.show_expanded_events,
        batch_size: options.batch_size,
        read_concern: options.read_concern.wire().into(),
    };
    let source = Source { caller: sender.caller.clone(), request, max_silence: options.max_silence };
    ChangeStream::open(source, options.read_concern.plan(), options.start).await
}
