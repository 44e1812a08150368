//! A change stream: which events it has, and where it is.

use std::sync::Arc;

use bson::{Bson, Document, RawDocumentBuf};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_document::{DocumentError, EventPipeline, Variables, decode_stored};
use coffer_keyring::planted;
use coffer_proto::internal::v1::EventKind;

use super::{
    Batch, Image, Namespaces, Position, Shape, Start, Streams, Tail, Wanted, Watched, Watcher,
    database_filter::DatabaseFilter,
    merge::{Covered, Found},
    required::RequiredImages,
    show::invalidate,
    split::{MAX_SENT_BYTES, split, too_large},
    start::Origin,
    token::Tokens,
};
use crate::Feature;
use crate::{ClusterTime, engine::records::ADMIN, error::StorageError};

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

/// A change stream: which events it has, and where it is.
pub struct ChangeStream {
    watched: Watched,
    watcher: Watcher,
    shape: Shape,
    pipeline: EventPipeline,
    required: RequiredImages,
    databases: Arc<DatabaseFilter>,
    splits: bool,
    tokens: Tokens,
    /// Its start time, until an event has reached it.
    not_before_ms: Option<i64>,
    /// The log index of its start time, if that is a cluster time.
    started_at: Option<u64>,
    /// The event of the token that it was resumed with, until this member has it.
    unchecked_token: Option<Position>,
    /// The last event of another collection that it has passed, and the position that its token has instead.
    passed_over: Option<(Position, Position)>,
    is_invalidated: bool,
}

impl ChangeStream {
    /// Opens a stream. `visible` is as in [`Wanted`]. Blocks.
    ///
    /// # Errors
    /// The pipeline or the token is refused; `ChangeStreamHistoryLost`; as [`Tail::next_batch`].
    pub fn open(
        streams: &Streams,
        request: StreamRequest,
        visible: &Namespaces,
    ) -> Result<Self, StorageError> {
        let StreamRequest { watched, start, shape, pipeline: stages, variables, splits, cluster } = request;
        if let Some(name) = watched.database() {
            streams.databases.gate().admit(name).map_err(StorageError::Locked)?;
        }
        let pipeline = EventPipeline::parse(&stages, &variables)?;
        let tokens = Tokens { cluster, clock: streams.databases.clock().clone(), earliest: ClusterTime(0) };
        let required = RequiredImages::new(shape, &stages, &variables)?;
        // A stream of one database ends with it, whatever it filters for.
        let databases =
            Arc::new(DatabaseFilter::new(if watched == Watched::Set { &stages } else { &[] }, &variables));
        let is_wanted = |name: &str| touches(streams, visible, name) && !databases.excludes(name);
        // A stream that starts at a wall time needs no key of a tenant that has not written since.
        let is_searched = |name: &str| {
            let is_older = |wall_ms| streams.databases.is_locked_and_unchanged_since(name, wall_ms);
            is_wanted(name) && !(watched == Watched::Set && start.wall_ms().is_some_and(is_older))
        };
        let covered = || {
            Covered::new(&streams.databases, &watched, &is_searched, 0..=streams.databases.published_index())
        };
        let Origin { mut position, passed, not_before_ms } = start.origin(streams, &tokens, covered)?;
        let is_at_event =
            matches!(start, Start::ResumeAfter(_) | Start::After(_)) && position.number < u32::MAX;
        let unchecked_token = (is_at_event && watched != Watched::Set).then_some(position);
        if is_at_event {
            // Planted: a resumed stream is off by one.
            if planted!(SkippedEvent) {
                position = Position::end_of(position.index);
            }
            if planted!(RepeatedEvent) {
                position.part = 0;
            }
        }
        let watcher = Watcher::new(streams, &watched, position);
        let started_at = match start {
            Start::At(time) if not_before_ms.is_none() => Some(ClusterTime::from(time).index(position.index)),
            _ => None,
        };
        let mut stream = Self {
            watched,
            watcher,
            shape,
            pipeline,
            required,
            databases,
            splits,
            tokens: Tokens { earliest: passed, ..tokens },
            not_before_ms,
            started_at,
            unchecked_token,
            passed_over: None,
            is_invalidated: false,
        };
        stream.check_token(streams)?;
        Ok(stream)
    }

    /// Refuses the token of an event that this stream doesn't have: its client would miss all that came before it.
    fn check_token(&mut self, streams: &Streams) -> Result<(), StorageError> {
        let Some(token) =
            self.unchecked_token.filter(|token| token.index <= streams.databases.published_index())
        else {
            return Ok(());
        };
        // Earlier versions have handed out such tokens for the end of a batch.
        if streams.system.was_in_force(Feature::OwnTokens, token.index)?
            && Covered::new(&streams.databases, &self.watched, &|_| true, token.index..=token.index)?
                .lacks(token)?
        {
            let message = "cannot resume stream; the resume token was not found: it is from an event of another \
                 collection or database, so watch what the stream of that token has watched";
            return Err(DocumentError::new(ErrorCode::ChangeStreamFatalError, message).into());
        }
        self.unchecked_token = None;
        Ok(())
    }

    /// The position that its token names, which is never at an event of another collection.
    fn resumable_position(&self) -> Position {
        match self.passed_over {
            Some((event, instead)) if event == self.watcher.position => instead,
            _ => self.watcher.position,
        }
    }

    fn fill(
        &mut self,
        streams: &Streams,
        wanted: &Wanted<'_>,
        batch: &mut Batch<'_>,
    ) -> Result<(), StorageError> {
        self.check_token(streams)?;
        let watched = self.watched.clone();
        let databases = self.databases.clone();
        let is_wanted = |name: &str| touches(streams, wanted.visible, name) && !databases.excludes(name);
        // An entry that was read to its end must not make the stream open its database, which may be locked by now.
        let position = self.watcher.position;
        let is_passed = watched == Watched::Set && position.number == u32::MAX;
        let unread = position.index.saturating_add(is_passed.into())..=wanted.through;
        let covered = Covered::new(&streams.databases, &watched, &is_wanted, unread)?;
        let mut events = covered.merge(&self.watcher)?;
        while let Some(found) = events.next_event()? {
            if batch.is_complete() || !self.pass(streams, &found, wanted.visible, batch)? {
                return Ok(());
            }
        }
        self.watcher.position = self.watcher.position.max(Position::end_of(covered.through));
        Ok(())
    }

    /// Adds what the stream shows of an event. Returns whether the next one can follow.
    fn pass(
        &mut self,
        streams: &Streams,
        found: &Found,
        visible: &Namespaces,
        batch: &mut Batch<'_>,
    ) -> Result<bool, StorageError> {
        let index = found.position.index;
        let time = self.tokens.clock.time_of(found.position.index);
        if index > self.watcher.position.index && time.is_dated() && time <= self.tokens.earliest {
            self.watcher.position = Position::end_of(index);
        }
        self.not_before_ms.take_if(|wall_ms| found.wall_ms >= *wall_ms);
        let is_own =
            self.not_before_ms.is_none() && self.covers(found) && is_visible(streams, found, visible);
        if found.position > self.watcher.position {
            if is_own && self.shape.includes(found.event.kind(), found.event.is_of_view) {
                if self.shows_document(found) {
                    streams.databases.gate().admit_current(found.database_id)?;
                }
                let shown = self.shape.show(&streams.databases, found, &self.tokens.of(found.position))?;
                self.required.check(&shown)?;
                if !self.deliver(shown, found.position, batch)? {
                    return Ok(false);
                }
            }
            if !self.watched.names(&found.event) {
                let before = Position::end_of(found.position.index.saturating_sub(1));
                self.passed_over = Some((found.position, self.resumable_position().max(before)));
            }
            self.watcher.position = found.position;
        }
        let end = found.position.with_part(Position::INVALIDATED);
        if is_own && end > self.watcher.position && self.ends_with(found) {
            if self.deliver(invalidate(&streams.databases, found, &self.tokens.of(end)), end, batch)? {
                (self.watcher.position, self.is_invalidated) = (end, true);
            }
            return Ok(false);
        }
        Ok(true)
    }

    /// Whether this stream would show more of a document than its `_id`. Only such events pass the gate of their tenant. The others
    /// are those that expiry and restores record for a suspended tenant, and they must not end the streams of the whole set.
    fn shows_document(&self, Found { event, .. }: &Found) -> bool {
        match event.kind() {
            EventKind::Insert | EventKind::Update | EventKind::Replace => true,
            EventKind::Delete => self.shape.before != Image::Off && !event.before.is_empty(),
            _ => false,
        }
    }

    fn covers(&self, Found { event, position, database_id, .. }: &Found) -> bool {
        match &self.watched {
            // At the time of a `dropDatabase`, its collections are already gone.
            Watched::Collection(..) if *database_id == ADMIN && Some(position.index) == self.started_at => {
                false
            }
            watched => watched.names(event),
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
                return Err(DocumentError::new(ErrorCode::ChangeStreamFatalError, message).into());
            }
            return Ok(batch.add(event.into_bytes().into()));
        }
        if !self.splits || position.part != Position::WHOLE {
            return Err(too_large(event.as_bytes().len()).into());
        }
        for (position, fragment) in split(&event, position, &self.tokens)? {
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
        let event = decode_stored(event.as_bytes())?;
        let token: Option<Bson> = event.get("_id").cloned();
        let Some(event) = self.pipeline.apply(event)? else { return Ok(None) };
        if event.get("_id") != token.as_ref() {
            let message =
                "the pipeline has changed the _id of an event, which is its resume token: keep it unchanged";
            return Err(DocumentError::new(ErrorCode::ChangeStreamFatalError, message));
        }
        RawDocumentBuf::try_from(&event)
            .map(Some)
            .map_err(|_| DocumentError::bad_value("the result of the pipeline is not valid BSON"))
    }
}

/// Whether `holds` is true of the name of a database, or of the name that stands for all databases of its tenant.
fn by_name_or_tenant(
    streams: &Streams,
    visible: &Namespaces,
    database: &str,
    holds: impl Fn(&str) -> bool,
) -> bool {
    let tenant = || streams.databases.gate().tenant_name(database);
    holds(database)
        || (visible.has_tenants()
            && tenant().is_some_and(|tenant| holds(&format!("{}{tenant}", Namespaces::TENANT_PREFIX))))
}

/// Whether any collection of `database` is `visible`.
fn touches(streams: &Streams, visible: &Namespaces, database: &str) -> bool {
    by_name_or_tenant(streams, visible, database, |name| visible.touches(name))
}

/// The drop of a database concerns all who see any of its collections.
fn is_visible(streams: &Streams, Found { database, event, .. }: &Found, visible: &Namespaces) -> bool {
    event.kind() == EventKind::DropDatabase
        || by_name_or_tenant(streams, visible, database, |name| {
            visible.includes(name, &event.name)
                || (event.kind() == EventKind::Rename && visible.includes(name, &event.to))
        })
}

impl Tail for ChangeStream {
    fn watcher(&mut self) -> &mut Watcher {
        &mut self.watcher
    }

    fn next_batch(&mut self, streams: &Streams, wanted: &Wanted<'_>) -> Result<Vec<Bytes>, StorageError> {
        let mut batch = Batch::new(wanted);
        let filled = match self.fill(streams, wanted, &mut batch) {
            // The next try finds the drop, or the databases of the snapshot.
            Err(StorageError::DatabaseNotFound(_)) if !streams.databases.is_closed() => Ok(()),
            filled => filled,
        };
        batch.finish(filled)
    }

    fn is_done(&self) -> bool {
        self.is_invalidated
    }

    fn resume_token(&self) -> Option<RawDocumentBuf> {
        Some(self.tokens.of(self.resumable_position()))
    }
}
