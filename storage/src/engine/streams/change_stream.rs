//! A change stream: which events it has, and where it is.

use std::sync::Arc;

use bson::{Bson, Document, RawDocumentBuf};
use bytes::Bytes;
use coffer_document::{DocumentError, EventPipeline, Variables, decode_event};
use coffer_keyring::planted;
use coffer_proto::internal::v1::EventKind;

use super::{
    Batch, FATAL_ERROR, Position, Shape, Start, Tail, Wanted, Watched, Watcher,
    merge::{Covered, Found},
    required::RequiredImages,
    show::invalidate,
    split::{MAX_SENT_BYTES, split, too_large},
    token::Tokens,
};
use crate::{
    cluster_time,
    engine::{ADMIN, Engine},
    error::StorageError,
};

/// What a client asks for.
pub struct StreamRequest {
    /// Whose events.
    pub watched: Watched,
    /// From where.
    pub start: Start,
    /// What they show.
    pub shape: Shape,
    /// The stages that they pass.
    pub pipeline: Vec<Document>,
    /// For these.
    pub variables: Arc<Variables>,
    /// Whether those above 16 MiB come in fragments.
    pub splits: bool,
    /// The id of the replica set.
    pub cluster: [u8; 16],
}

/// See the module.
pub struct ChangeStream {
    watched: Watched,
    watcher: Watcher,
    shape: Shape,
    pipeline: EventPipeline,
    required: RequiredImages,
    splits: bool,
    tokens: Tokens,
    /// Its start time, until an event has reached it.
    not_before_ms: Option<i64>,
    /// The log index of its start time, if that is a cluster time.
    started_at: Option<u64>,
    is_invalidated: bool,
}

impl ChangeStream {
    /// Opens a stream. `may_read` is as in [`Wanted`]. Blocks.
    ///
    /// # Errors
    /// The pipeline or the token is refused; `ChangeStreamHistoryLost`; as [`Tail::next_batch`].
    pub fn open(
        engine: &Engine,
        request: StreamRequest,
        may_read: &dyn Fn(&str) -> bool,
    ) -> Result<Self, StorageError> {
        let StreamRequest { watched, start, shape, pipeline: stages, variables, splits, cluster } = request;
        let (pipeline, tokens) = (EventPipeline::parse(&stages, &variables)?, Tokens(cluster));
        let required = RequiredImages::new(shape, &stages, &variables)?;
        let mut position = start.position(engine, tokens, || Covered::new(engine, &watched, may_read, 0))?;
        if matches!(start, Start::ResumeAfter(_) | Start::After(_)) && position.number < u32::MAX {
            // Planted: a resumed stream is off by one.
            if planted!(SkippedEvent) {
                position = Position::end_of(position.index);
            }
            if planted!(RepeatedEvent) {
                position.part = 0;
            }
        }
        let (watcher, not_before_ms) = (Watcher::new(engine, &watched, position), start.wall_ms());
        let started_at = if let Start::At(time) = start { cluster_time::to_index(time) } else { None };
        Ok(Self {
            watched,
            watcher,
            shape,
            pipeline,
            required,
            splits,
            tokens,
            not_before_ms,
            started_at,
            is_invalidated: false,
        })
    }

    fn fill(
        &mut self,
        engine: &Engine,
        wanted: &Wanted<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<(), StorageError> {
        let watched = self.watched.clone();
        let covered = Covered::new(engine, &watched, wanted.may_read, self.watcher.position.index)?;
        let mut events = covered.merge(&self.watcher)?;
        while let Some(found) = events.next_event()? {
            if batch.is_complete() || !self.pass(engine, &found, batch)? {
                return Ok(());
            }
        }
        self.watcher.position = self.watcher.position.max(Position::end_of(covered.through));
        Ok(())
    }

    /// Adds what the stream shows of an event. Returns whether the next one can follow.
    fn pass(&mut self, engine: &Engine, found: &Found, batch: &mut Batch<'_>) -> Result<bool, StorageError> {
        self.not_before_ms.take_if(|wall_ms| found.wall_ms >= *wall_ms);
        let is_own = self.not_before_ms.is_none() && self.covers(found);
        if found.position > self.watcher.position {
            if is_own && self.shape.includes(found.event.kind(), found.event.is_of_view) {
                let shown = self.shape.show(engine, found, &self.tokens.of(found.position))?;
                self.required.check(&shown)?;
                if !self.deliver(shown, found.position, batch)? {
                    return Ok(false);
                }
            }
            self.watcher.position = found.position;
        }
        let end = found.position.with_part(Position::INVALIDATED);
        if is_own && end > self.watcher.position && self.ends_with(found) {
            if self.deliver(invalidate(found, &self.tokens.of(end)), end, batch)? {
                (self.watcher.position, self.is_invalidated) = (end, true);
            }
            return Ok(false);
        }
        Ok(true)
    }

    fn covers(&self, Found { event, position, database_id, .. }: &Found) -> bool {
        match &self.watched {
            // At the time of a `dropDatabase`, its collections are already gone.
            Watched::Collection(..) if *database_id == ADMIN && Some(position.index) == self.started_at => {
                false
            }
            Watched::Collection(_, name) => event.name == *name || event.to == *name,
            Watched::Database(_) | Watched::Set => true,
        }
    }

    fn ends_with(&self, found: &Found) -> bool {
        match (&self.watched, found.event.kind()) {
            (Watched::Set, _) => false,
            (_, EventKind::DropDatabase) | (Watched::Collection(..), EventKind::Drop | EventKind::Rename) => {
                true
            }
            _ => false,
        }
    }

    /// Sends an event through the pipeline. Returns whether the batch had room for all of it.
    fn deliver(
        &mut self,
        event: RawDocumentBuf,
        position: Position,
        batch: &mut Batch<'_>,
    ) -> Result<bool, StorageError> {
        let Some(event) = self.transform(event)? else { return Ok(true) };
        if event.as_bytes().len() <= MAX_SENT_BYTES {
            if self.watcher.position > position.with_part(0) && position.part == Position::WHOLE {
                let message = "the stream was resumed within a split event, which is no longer split: use the same options";
                return Err(DocumentError::named(FATAL_ERROR, "ChangeStreamFatalError", message).into());
            }
            return Ok(batch.add(event.into_bytes().into()));
        }
        if !self.splits || position.part != Position::WHOLE {
            return Err(too_large(event.as_bytes().len()).into());
        }
        for (position, fragment) in split(&event, position, self.tokens)? {
            if position > self.watcher.position {
                if !batch.add(fragment.into_bytes().into()) {
                    return Ok(false);
                }
                self.watcher.position = position;
            }
        }
        Ok(true)
    }

    fn transform(&self, event: RawDocumentBuf) -> Result<Option<RawDocumentBuf>, DocumentError> {
        if self.pipeline.is_empty() {
            return Ok(Some(event));
        }
        let event = decode_event(event.as_bytes())?;
        let token: Option<Bson> = event.get("_id").cloned();
        let Some(event) = self.pipeline.apply(event)? else { return Ok(None) };
        if event.get("_id") != token.as_ref() {
            let message =
                "the pipeline has changed the _id of an event, which is its resume token: keep it unchanged";
            return Err(DocumentError::named(FATAL_ERROR, "ChangeStreamFatalError", message));
        }
        RawDocumentBuf::try_from(&event)
            .map(Some)
            .map_err(|_| DocumentError::bad_value("the result of the pipeline is not valid BSON"))
    }
}

impl Tail for ChangeStream {
    fn watcher(&mut self) -> &mut Watcher {
        &mut self.watcher
    }

    fn next_batch(&mut self, engine: &Engine, wanted: &Wanted<'_>) -> Result<Vec<Bytes>, StorageError> {
        let mut batch = Batch::new(wanted);
        let filled = match self.fill(engine, wanted, &mut batch) {
            // The next try finds the drop, or the databases of the snapshot.
            Err(StorageError::DatabaseNotFound(_)) if !engine.is_closed() => Ok(()),
            filled => filled,
        };
        batch.finish(filled)
    }

    fn is_done(&self) -> bool {
        self.is_invalidated
    }

    fn resume_token(&self) -> Option<RawDocumentBuf> {
        Some(self.tokens.of(self.watcher.position))
    }
}
