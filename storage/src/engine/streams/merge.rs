//! The events of the databases that a stream covers, in the order of their positions.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Instant, vec};

use bytes::Bytes;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{CollectionRecord, Event, EventKind, LastChange};

use super::{Position, Watched, Watcher, history_lost};
use crate::{
    engine::{
        databases::{Databases, OPENING_LIMIT},
        records::{ADMIN, EventLog, Records, shared},
        state::State,
    },
    error::StorageError,
};

/// The number of `dropDatabase`, after the drops of its collections.
const LAST_NUMBER: u32 = u32::MAX - 1;

/// An event, with what its record says of it.
pub struct Found {
    pub position: Position,
    pub database: Arc<str>,
    pub database_id: DatabaseId,
    pub wall_ms: i64,
    pub transaction: Bytes,
    pub event: Event,
}

/// The states that have the events after a position.
pub struct Covered<'a> {
    /// They have all up to this entry.
    pub through: u64,
    pub databases: Vec<(Arc<str>, State)>,
    /// It has every drop of a database that the others lack, also beyond `through`. Absent if there was none.
    pub admin: Option<State>,
    watched: &'a Watched,
    is_wanted: &'a dyn Fn(&str) -> bool,
}

/// The events of one database.
struct Source<'a> {
    name: &'a Arc<str>,
    state: &'a State,
    records: Records<'a>,
    /// The log index, the wall time and the transaction of the current record.
    entry: (u64, i64, Bytes),
    events: vec::IntoIter<Event>,
}

/// The events of the databases that a stream covers, in the order of their positions.
pub struct Merge<'a> {
    watched: &'a Watched,
    from: Position,
    through: u64,
    sources: Vec<Source<'a>>,
    /// The next event of each source with its place, and all drops of databases.
    next: BTreeMap<Position, (Found, Option<usize>)>,
    /// The source of the event that was taken last.
    taken: Option<usize>,
}

impl<'a> Covered<'a> {
    /// Opens the wanted databases that may have writes among the published `entries`. Blocks.
    ///
    /// # Errors
    /// `DatabaseNotFound` if one is dropped or replaced just now; the disk fails.
    pub fn new(
        databases: &Databases,
        watched: &'a Watched,
        is_wanted: &'a dyn Fn(&str) -> bool,
        entries: RangeInclusive<u64>,
    ) -> Result<Self, StorageError> {
        let (from, through) = entries.into_inner();
        let ids =
            watched.database().map_or_else(|| databases.ids(), |name| Vec::from_iter(databases.id(name)));
        // Its id is the index of its creation: no other has had its name since.
        let is_older = watched.database().is_some() && ids.first().is_some_and(|id| id.0 <= from);
        let mut written = Vec::new();
        for id in ids {
            let slot = databases.map().get(id)?;
            // Planted: it has no events.
            if slot.writes_end() > from && !(planted!(TenantSkippedByStream) && slot.is_locked()) {
                let name: Arc<str> = databases.name(id).ok_or(StorageError::DatabaseNotFound(id))?.into();
                written.extend(is_wanted(&name).then_some((name, slot)));
            }
        }
        // The keys of idle tenants are fetched side by side.
        let locks = written.iter().filter_map(|(_, slot)| slot.lock());
        let until = Instant::now() + OPENING_LIMIT;
        locks.clone().for_each(|lock| lock.key_state.want());
        locks.for_each(|lock| lock.key_state.wait_while(until, || lock.is_opening()));
        // A stream passes the gate for each document that it shows. So a suspended tenant ends only the streams that would show its
        // documents, and not those that merely pass its index builds and trims.
        let state_of = |id| databases.instance(id).map(|instance| databases.published(instance));
        let states = written.into_iter().map(|(name, slot)| Ok((name, state_of(slot.id())?)));
        let states = states.collect::<Result<_, StorageError>>()?;
        // Last, and as it is written: a name goes after the record of its drop, but before that is published.
        let admin = if is_older { None } else { Some(State::written(databases.admin()?)) };
        Ok(Self { through, databases: states, admin, watched, is_wanted })
    }

    /// The states of all, including the admin database.
    pub fn states(&self) -> impl Iterator<Item = &State> {
        self.databases.iter().map(|(_, state)| state).chain(&self.admin)
    }

    /// The drops of covered databases from the entry `from` on: its index, its wall time and its event.
    ///
    /// # Errors
    /// The disk fails.
    pub fn drops(&self, from: u64) -> Result<Vec<(u64, i64, Event)>, StorageError> {
        let start = Position::of_event(from, 0);
        let mut drops = Vec::new();
        let Some(log) = self.admin.as_ref().map(EventLog::of).transpose()?.filter(|log| log.reaches(start))
        else {
            return Ok(drops);
        };
        for record in log.records(start) {
            let (index, record) = record?;
            let events = record.events.unwrap_or_default().events.into_iter();
            let covered = events.filter(|event| {
                self.watched.database().is_none_or(|name| name == event.name) && (self.is_wanted)(&event.name)
            });
            drops.extend(covered.map(|event| (index, record.wall_ms, event)));
        }
        Ok(drops)
    }

    /// Whether the event at `position` is certainly not one of what is watched. One that is gone may have been.
    ///
    /// # Errors
    /// The disk fails.
    pub fn lacks(&self, position: Position) -> Result<bool, StorageError> {
        if self.states().any(|state| complete_from(state, position).is_err())
            || !self.drops(position.index)?.is_empty()
        {
            return Ok(false);
        }
        for (_, state) in &self.databases {
            let Some((index, record)) = EventLog::of(state)?.records(position).next().transpose()? else {
                continue;
            };
            let mut events = record.events.iter().flat_map(|events| &events.events);
            if index == position.index
                && events.any(|event| event.number == position.number && self.watched.names(event))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The events from the position of `watcher` on, including the one that it is at.
    ///
    /// # Errors
    /// `ChangeStreamHistoryLost`; the disk fails.
    pub fn merge(&self, watcher: &Watcher) -> Result<Merge<'_>, StorageError> {
        let from = watcher.position;
        let mut merge = Merge {
            watched: self.watched,
            from,
            through: self.through,
            sources: Vec::new(),
            next: BTreeMap::new(),
            taken: None,
        };
        for (name, state) in &self.databases {
            let log = complete_from(state, from)?;
            if log.reaches(from) {
                let records = log.records(from);
                let events = Vec::new().into_iter();
                merge.sources.push(Source { name, state, records, entry: Default::default(), events });
                merge.advance(merge.sources.len() - 1)?;
            }
        }
        self.admin.iter().try_for_each(|admin| complete_from(admin, from).map(drop))?;
        for (index, wall_ms, event) in self.drops(from.index)? {
            self.add_drop(&mut merge, watcher, (index, wall_ms), event)?;
        }
        Ok(merge)
    }

    fn add_drop(
        &self,
        merge: &mut Merge<'_>,
        watcher: &Watcher,
        (index, wall_ms): (u64, i64),
        event: Event,
    ) -> Result<(), StorageError> {
        let LastChange { log_index, number, .. } = event.last.unwrap_or_default();
        let seen = watcher.seen_drop(index);
        let last = Position::of_event(log_index, number);
        if log_index > 0
            && merge.from < seen.as_ref().map_or(last, |seen| last.min(Position::end_of(seen.last)))
        {
            return Err(history_lost("a database was dropped, with events that it had not read").into());
        }
        let database: Arc<str> = event.name.as_str().into();
        let database_id = seen.as_ref().map_or(ADMIN, |seen| seen.id);
        let mut add = |number: u32, event: Event| {
            let position = Position::of_event(index, number);
            let database = database.clone();
            merge.add(
                Found { position, database, database_id, wall_ms, transaction: Bytes::new(), event },
                None,
            );
        };
        let drop_of = |collection: &CollectionRecord| Event {
            kind: EventKind::Drop.into(),
            name: collection.name.clone(),
            collection_id: collection.id,
            collection_uuid: collection.uuid.clone(),
            ..Event::default()
        };
        match (self.watched, &seen) {
            // It may not have existed, which only its shredded database could show.
            (Watched::Collection(_, name), None) => {
                add(0, drop_of(&CollectionRecord { name: name.clone(), ..CollectionRecord::default() }))
            }
            (Watched::Collection(_, name), Some(seen)) => {
                let own = seen.collections.iter().find(|collection| collection.name == *name);
                own.into_iter().for_each(|own| add(0, drop_of(own)));
            }
            (Watched::Database(_) | Watched::Set, _) => {
                for (number, collection) in (0..).zip(seen.iter().flat_map(|seen| seen.collections.iter())) {
                    add(number, drop_of(collection));
                }
                add(LAST_NUMBER, event);
            }
        }
        Ok(())
    }
}

/// The log of a state, if it lacks nothing after `position`.
fn complete_from(state: &State, position: Position) -> Result<EventLog<'_>, StorageError> {
    let log = EventLog::of(state)?;
    let trimmed = "events that it needs are older or more than the parameter changeStreamRetention keeps";
    let unrecorded =
        "a write has recorded no events: before all members were upgraded, or while recording was off";
    for (lost, why) in [(log.unrecorded(0), unrecorded), (log.trimmed()?, trimmed)] {
        if lost.is_some_and(|lost| position < Position::end_of(lost.log_index)) {
            return Err(history_lost(why).into());
        }
    }
    Ok(log)
}

impl Merge<'_> {
    /// # Errors
    /// The disk fails.
    pub fn next_event(&mut self) -> Result<Option<Found>, StorageError> {
        self.taken.take().into_iter().try_for_each(|place| self.advance(place))?;
        Ok(self.next.pop_first().map(|(_, (found, source))| {
            self.taken = source;
            found
        }))
    }

    /// Takes an event in, unless it is too early or too late.
    fn add(&mut self, found: Found, source: Option<usize>) {
        if found.position >= self.from.with_part(0) && found.position.index <= self.through {
            self.next.insert(found.position, (found, source));
        }
    }

    fn advance(&mut self, place: usize) -> Result<(), StorageError> {
        let source = &mut self.sources[place];
        let from = self.from.with_part(0);
        loop {
            let index = source.entry.0;
            if let Some(mut event) =
                source.events.find(|event| Position::of_event(index, event.number) >= from)
            {
                if !matches!(self.watched, Watched::Collection(_, name) if *name != event.name) {
                    shared::resolve(source.state, &mut event)?;
                }
                let found = Found {
                    position: Position::of_event(index, event.number),
                    database: source.name.clone(),
                    database_id: source.state.instance.id(),
                    wall_ms: source.entry.1,
                    transaction: source.entry.2.clone(),
                    event,
                };
                self.add(found, Some(place));
                return Ok(());
            }
            let Some((index, record)) = source.records.next().transpose()? else { return Ok(()) };
            let events = record.events.unwrap_or_default();
            (source.entry, source.events) =
                ((index, record.wall_ms, events.transaction), events.events.into_iter());
        }
    }
}
