//! The file `activity.redb` in `state_dir`. Only ids, times and topics are readable without the key. All calls block.
//!
//! ```text
//! events   position               encrypted (organization, event)
//! index    list, position         a list is an organization or a project, and a topic or 0
//! sizes    list                   its number of events
//! unsent   position               what the records don't have yet
//! marks    name                   encrypted: how far something was read, or the last holdings
//! ```
//!
//! Each SIEM has one more table, its [`Backlog`].

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use redb::{Database, ReadableDatabase, ReadableTable, Table, TableDefinition, WriteTransaction};

use super::backlog::{self, Backlog, Queued, Waiting};
use super::{Filter, Found, Position, key_states};
use crate::model::{Author, Event, Fact, Held, Holdings, Id, Moment, Topic};
use crate::records::RecordsKey;
use crate::sync::lock;

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Bytes = &'static [u8];
type Definition = TableDefinition<'static, Bytes, Bytes>;

const EVENTS: Definition = TableDefinition::new("events");
const INDEX: Definition = TableDefinition::new("index");
const SIZES: Definition = TableDefinition::new("sizes");
const UNSENT: Definition = TableDefinition::new("unsent");
const MARKS: Definition = TableDefinition::new("marks");

/// For each event that it may return, a search reads at least this many, and goes on for this long. Then it says
/// where to continue.
const SEARCHED_PER_RESULT: usize = 5;
const MICROS_PER_RESULT: u128 = 1500;
const CACHE_BYTES: usize = 32 << 20;

/// The mark with the number of the last event that was queued for SIEMs.
const SEQUENCE: &str = "sequence";

#[derive(Clone)]
pub enum Entry {
    /// An event of an organization.
    New(Id, Event),
    /// One that the records have.
    Stored(Id, Event),
    Mark(String, u64),
    Holdings {
        organization: Id,
        project: Option<Id>,
        of: Held,
        current: Holdings,
    },
    /// The records have this event now.
    Sent(Position),
    /// This SIEM has all events through this number.
    Exported(String, u64),
}

/// How many events are kept.
#[derive(Clone, Copy)]
struct Limits {
    /// Of one topic in one project, so that a flood pushes out only its own kind.
    per_topic: u64,
    /// Of one SIEM's backlog. Beyond it the oldest go, which the SIEM sees as a gap in the sequence.
    per_backlog: u64,
}

/// A full backlog takes about a gigabyte.
const LIMITS: Limits = Limits { per_topic: 250_000, per_backlog: 1_000_000 };

pub struct Journal {
    path: PathBuf,
    key: RecordsKey,
    siems: Vec<String>,
    limits: Limits,
    database: Mutex<Option<Arc<Database>>>,
}

impl Journal {
    pub fn new(state_dir: &Path, key: RecordsKey) -> Self {
        Self {
            path: state_dir.join("activity.redb"),
            key,
            siems: Vec::new(),
            limits: LIMITS,
            database: Mutex::default(),
        }
    }

    /// Keeps a backlog of new events for each of these names.
    pub fn exported_to(self, siems: Vec<String>) -> Self {
        Self { siems, ..self }
    }

    /// The oldest events that a SIEM has not confirmed.
    pub fn backlog(&self, siem: &str, limit: usize) -> Result<Waiting> {
        backlog::read(&self.open()?.begin_read()?, &self.key, siem, limit)
    }

    /// After an error of the disk, redb works only when it is opened again.
    pub fn close(&self) {
        lock(&self.database).take();
    }

    /// All or nothing. Events that it has are skipped.
    pub fn write(&self, entries: &[Entry]) -> Result<()> {
        let database = self.open()?;
        let transaction = database.begin_write()?;
        let mut writer = Writer::new(&transaction, &self.key, &self.siems, self.limits)?;
        entries.iter().try_for_each(|entry| writer.write(entry))?;
        drop(writer);
        Ok(transaction.commit()?)
    }

    /// The events of a project, of a whole organization, or of its [`own_list`].
    pub fn find(&self, owner: Id, filter: &Filter) -> Result<Found> {
        let database = self.open()?;
        let list = list(owner, filter.topic);
        let mut found = Found::default();
        let transaction = database.begin_read()?;
        let index = transaction.open_table(INDEX)?;
        let events = transaction.open_table(EVENTS)?;
        let first = Position::new(*filter.period.start(), [0; 12]);
        let last = Position::new(*filter.period.end(), [0xff; 12]);
        let [first, last] = [first, filter.start.unwrap_or(last).min(last).max(first)]
            .map(|position| [&list[..], &position.0].concat());
        let begun = Instant::now();
        for (searched, row) in index.range(&first[..]..=&last[..])?.rev().enumerate() {
            let position = Position(row?.0.value()[list.len()..].try_into()?);
            let is_late = searched / SEARCHED_PER_RESULT >= filter.limit
                && begun.elapsed().as_micros() / MICROS_PER_RESULT >= filter.limit as u128;
            if found.events.len() == filter.limit || is_late {
                found.next = Some(position);
                break;
            }
            let (organization, event) = read_event(&events, &self.key, position)?;
            // Only the encrypted part is trusted to say who may see it.
            if owners(organization, &event).contains(&owner) && filter.has_words(&event) {
                found.events.push(event);
            }
        }
        Ok(found)
    }

    /// The oldest events that the records don't have.
    pub fn unsent(&self, limit: usize) -> Result<Vec<(Id, Event)>> {
        let database = self.open()?;
        let transaction = database.begin_read()?;
        let unsent = transaction.open_table(UNSENT)?;
        let events = transaction.open_table(EVENTS)?;
        unsent
            .iter()?
            .take(limit)
            .map(|row| read_event(&events, &self.key, Position(row?.0.value().try_into()?)))
            .collect()
    }

    /// 0 if it was never set.
    pub fn mark(&self, name: &str) -> Result<u64> {
        let database = self.open()?;
        Ok(read_mark(&database.begin_read()?.open_table(MARKS)?, &self.key, name)?.unwrap_or(0))
    }

    fn open(&self) -> Result<Arc<Database>> {
        let mut open = lock(&self.database);
        if let Some(database) = &*open {
            return Ok(database.clone());
        }
        let database = Database::builder().set_cache_size(CACHE_BYTES).create(&self.path)?;
        let transaction = database.begin_write()?;
        Writer::new(&transaction, &self.key, &self.siems, self.limits)?;
        transaction.commit()?;
        Ok(open.insert(Arc::new(database)).clone())
    }
}

/// Stands for the events of an organization that belong to no project.
pub fn own_list(organization: Id) -> Id {
    organization.derive("own events")
}

fn owners(organization: Id, event: &Event) -> [Id; 2] {
    [organization, event.project.unwrap_or_else(|| own_list(organization))]
}

fn list(owner: Id, topic: Option<Topic>) -> Vec<u8> {
    [&owner.0[..], &[topic.map_or(0, |topic| topic as u8)]].concat()
}

fn index_keys(owners: [Id; 2], topic: Topic, position: Position) -> impl Iterator<Item = Vec<u8>> {
    let topics = [Some(topic)].into_iter().chain((topic != Topic::Holdings).then_some(None));
    topics.flat_map(move |topic| owners.map(|owner| [&list(owner, topic)[..], &position.0].concat()))
}

fn read_event(
    events: &impl ReadableTable<Bytes, Bytes>,
    key: &RecordsKey,
    position: Position,
) -> Result<(Id, Event)> {
    Ok(key.open(
        &format!("activity {position}"),
        events.get(&position.0[..])?.ok_or("an event is missing")?.value(),
    )?)
}

fn read_mark<T: serde::de::DeserializeOwned>(
    marks: &impl ReadableTable<Bytes, Bytes>,
    key: &RecordsKey,
    name: &str,
) -> Result<Option<T>> {
    Ok(marks.get(name.as_bytes())?.map(|encrypted| key.open(name, encrypted.value())).transpose()?)
}

struct Writer<'a> {
    key: &'a RecordsKey,
    events: Table<'a, Bytes, Bytes>,
    index: Table<'a, Bytes, Bytes>,
    sizes: Table<'a, Bytes, Bytes>,
    unsent: Table<'a, Bytes, Bytes>,
    marks: Table<'a, Bytes, Bytes>,
    backlogs: Vec<Backlog<'a>>,
    max_per_topic: u64,
}

impl<'a> Writer<'a> {
    /// Creates the tables.
    fn new(
        transaction: &'a WriteTransaction,
        key: &'a RecordsKey,
        siems: &'a [String],
        limits: Limits,
    ) -> Result<Self> {
        let backlogs = siems
            .iter()
            .map(|siem| Backlog::open(transaction, siem, limits.per_backlog))
            .collect::<Result<_>>()?;
        let [events, index, sizes, unsent, marks] =
            [EVENTS, INDEX, SIZES, UNSENT, MARKS].map(|table| transaction.open_table(table));
        Ok(Self {
            key,
            max_per_topic: limits.per_topic,
            events: events?,
            index: index?,
            sizes: sizes?,
            unsent: unsent?,
            marks: marks?,
            backlogs,
        })
    }

    fn write(&mut self, entry: &Entry) -> Result<()> {
        match entry {
            Entry::New(organization, event) => self.put(*organization, event, true),
            Entry::Stored(organization, event) => self.put(*organization, event, false),
            Entry::Mark(name, value) => self.set_mark(name, value),
            Entry::Sent(position) => Ok(self.unsent.remove(&position.0[..]).map(drop)?),
            Entry::Exported(siem, through) => {
                let mut named = self.backlogs.iter_mut().filter(|backlog| backlog.siem == siem);
                named.try_for_each(|backlog| backlog.remove_through(*through))
            }
            Entry::Holdings { organization, project, of, current } => {
                self.hold(*organization, *project, *of, current)
            }
        }
    }

    fn hold(&mut self, organization: Id, project: Option<Id>, of: Held, current: &Holdings) -> Result<()> {
        let name = format!("{of:?} of {}", project.unwrap_or(organization));
        let before: Option<Holdings> = read_mark(&self.marks, self.key, &name)?;
        // Most clusters never have a tenant.
        let is_still_empty = matches!(of, Held::TenantKeys(_)) && before.is_none() && current.is_empty();
        if before.as_ref() == Some(current) || is_still_empty {
            return Ok(());
        }
        let is_complete = before.is_none();
        let mut changes = current.clone();
        let before = before.unwrap_or_default();
        if of == Held::KeyStates {
            for text in key_states::news(&before, current) {
                let event = Event::new(&Author::console(), project, "KEY_STATE_CHANGED", text);
                self.put(organization, &event.about(Topic::Revocations), true)?;
            }
        }
        for (holder, had) in before {
            if *changes.entry(holder.clone()).or_default() == had {
                changes.remove(&holder);
            }
        }
        let mut event =
            Event::new(&Author::console(), project, "HOLDINGS", String::new()).about(Topic::Holdings);
        event.fact = Some(Fact::Holdings { of, changes, is_complete });
        self.put(organization, &event, true)?;
        self.set_mark(&name, current)
    }

    fn set_mark(&mut self, name: &str, value: &impl serde::Serialize) -> Result<()> {
        Ok(self.marks.insert(name.as_bytes(), &self.key.seal(name, value)[..]).map(drop)?)
    }

    fn put(&mut self, organization: Id, event: &Event, is_new: bool) -> Result<()> {
        let position = Position::of(event);
        let owners = owners(organization, event);
        let topic = event.topic();
        if self.events.get(&position.0[..])?.is_some() {
            return Ok(());
        }
        self.events.insert(
            &position.0[..],
            &self.key.seal(&format!("activity {position}"), &(organization, event))[..],
        )?;
        for key in index_keys(owners, topic, position) {
            self.index.insert(&key[..], &[][..])?;
        }
        if is_new {
            self.unsent.insert(&position.0[..], &[][..])?;
        }
        // Holdings are the reports' own bookkeeping: each change of a role is an event too.
        if topic != Topic::Holdings && !self.backlogs.is_empty() {
            self.queue(organization, event)?;
        }
        self.make_room(owners, topic)
    }

    fn queue(&mut self, organization: Id, event: &Event) -> Result<()> {
        let sequence: u64 = 1 + read_mark(&self.marks, self.key, SEQUENCE)?.unwrap_or(0_u64);
        let audit_line = event.audit_line.clone();
        let queued =
            Queued { sequence, recorded: Moment::now(), organization, event: event.clone(), audit_line };
        self.backlogs.iter_mut().try_for_each(|backlog| backlog.push(self.key, &queued))?;
        self.set_mark(SEQUENCE, &sequence)
    }

    /// Counts a new event, and removes the oldest of its list while they are too many or too old.
    fn make_room(&mut self, owners: [Id; 2], topic: Topic) -> Result<()> {
        let list = list(owners[1], Some(topic));
        let mut size = 1 + self
            .sizes
            .get(&list[..])?
            .map(|size| size.value().try_into())
            .transpose()?
            .map_or(0, u64::from_be_bytes);
        let kept = Position::new(Moment::now().plus(-topic.retention()), [0; 12]);
        while size > 0 {
            let oldest = Position(
                self.index.range(&list[..]..)?.next().ok_or("an event is missing")??.0.value()[list.len()..]
                    .try_into()?,
            );
            // A role can be held for longer than events are kept.
            if size <= self.max_per_topic && (oldest >= kept || topic == Topic::Holdings) {
                break;
            }
            for key in index_keys(owners, topic, oldest) {
                self.index.remove(&key[..])?;
            }
            self.events.remove(&oldest.0[..])?;
            self.unsent.remove(&oldest.0[..])?;
            size -= 1;
        }
        Ok(self.sizes.insert(&list[..], &size.to_be_bytes()[..]).map(drop)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::web::Fields;

    const ORG: Id = Id([1; 12]);
    const SHOP: Id = Id([2; 12]);

    fn event(project: Option<Id>, topic: Topic, text: &str) -> Entry {
        Entry::New(ORG, Event::new(&Author::console(), project, "TEST", text.to_owned()).about(topic))
    }

    fn texts(journal: &Journal, owner: Id, query: &str) -> Vec<String> {
        let filter = Filter::read(&Fields::decode(query.as_bytes()), 1000).unwrap();
        journal.find(owner, &filter).unwrap().events.into_iter().map(|event| event.text).collect()
    }

    #[test]
    fn events_are_sealed_stored_once_and_found_by_owner_topic_time_and_words() {
        let folder = tempfile::tempdir().unwrap();
        let journal = Journal::new(folder.path(), RecordsKey::new(&[0; 32]));
        let entries = [
            event(None, Topic::SignIns, "first"),
            event(Some(SHOP), Topic::Keys, "Sécond"),
            event(Some(SHOP), Topic::Access, "third"),
        ];
        for _ in 0..2 {
            journal.write(&entries).unwrap();
            journal.close();
        }
        assert_eq!(texts(&journal, ORG, "topic=&from="), ["third", "Sécond", "first"]);
        assert_eq!(texts(&journal, SHOP, ""), ["third", "Sécond"]);
        assert_eq!(texts(&journal, ORG, "topic=SIGN_INS"), ["first"]);
        assert_eq!(texts(&journal, ORG, "search=console+SÉC"), ["Sécond"]);
        assert!(texts(&journal, ORG, "until=2020-01-01").is_empty());
        let next = journal.find(ORG, &Filter::read(&Fields::default(), 2).unwrap()).unwrap().next.unwrap();
        assert_eq!(texts(&journal, ORG, &format!("start={next}")), ["first"]);
        journal.write(&[Entry::Sent(next)]).unwrap();
        assert_eq!(journal.unsent(10).unwrap().len(), 2);
        assert!(!String::from_utf8_lossy(&std::fs::read(&journal.path).unwrap()).contains("third"));
    }

    fn small_journal(folder: &Path) -> Journal {
        let limits = Limits { per_topic: 100, per_backlog: 120 };
        Journal { limits, ..Journal::new(folder, RecordsKey::new(&[0; 32])) }
    }

    #[test]
    fn a_flood_pushes_out_only_its_own_topic_and_project() {
        let folder = tempfile::tempdir().unwrap();
        let journal = small_journal(folder.path());
        journal
            .write(&[event(Some(SHOP), Topic::Revocations, "kept"), event(None, Topic::Refusals, "kept")])
            .unwrap();
        journal
            .write(&Vec::from_iter((0..150).map(|_| event(Some(SHOP), Topic::Refusals, "flood"))))
            .unwrap();
        assert_eq!(["search=kept", "search=flood"].map(|query| texts(&journal, ORG, query).len()), [2, 100]);
    }

    #[test]
    fn each_siem_has_its_own_sealed_backlog_which_outlasts_the_journal_and_has_a_limit() {
        let folder = tempfile::tempdir().unwrap();
        let names = vec!["quick".to_owned(), "slow".to_owned()];
        let journal = small_journal(folder.path()).exported_to(names);
        let waiting = |siem| {
            let oldest = journal.backlog(siem, usize::MAX).unwrap().oldest;
            Vec::from_iter(oldest.iter().map(|queued| queued.sequence))
        };
        let flood = |count| Vec::from_iter((0..count).map(|_| event(Some(SHOP), Topic::Refusals, "flood")));
        let first = flood(110);
        // A retried write queues nothing again.
        for entries in [&first[..], &first[50..]] {
            journal.write(entries).unwrap();
            journal.close();
        }
        assert_eq!((texts(&journal, ORG, "").len(), waiting("slow")), (100, Vec::from_iter(1..=110)));
        journal.write(&[Entry::Exported("quick".to_owned(), 110)]).unwrap();
        journal.write(&flood(20)).unwrap();
        assert_eq!([waiting("quick"), waiting("slow")], [111..=130, 11..=130].map(Vec::from_iter));
        assert!(!String::from_utf8_lossy(&std::fs::read(&journal.path).unwrap()).contains("flood"));
    }
}
