//! Reads a database from a backup.

use std::collections::HashMap;

use coffer_proto::internal::v1::{ArchivedDatabase, ArchivedObject, ChunkList, ChunkPlace};
use ring::digest::{Context, SHA256};

use super::{Chunk, LISTS, PACKS, object_name};
use crate::chain::Chain;
use crate::error::{ArchiveError, Result};
use crate::in_flight::InFlight;
use crate::object::{Kind, Object, decode};

/// Packs that are downloaded ahead of their use.
const AHEAD: usize = 3;

/// The places of a database's chunks in key order, with one list in memory.
pub(super) struct Places {
    chain: Chain,
    database: u64,
    lists: std::vec::IntoIter<ArchivedObject>,
    list: std::vec::IntoIter<ChunkPlace>,
}

impl Places {
    pub(super) fn new(chain: &Chain, database: &ArchivedDatabase) -> Self {
        let lists = database.lists.clone().into_iter();
        let list = Default::default();
        Self { chain: chain.clone(), database: database.id, lists, list }
    }

    pub(super) fn peek(&mut self) -> Result<Option<&ChunkPlace>> {
        while self.list.len() == 0
            && let Some(list) = self.lists.next()
        {
            let object = self.chain.object(&object_name(self.chain.place(), LISTS, &list), Kind::List)?;
            let key = self.chain.reading_key(self.database, object.key_id())?;
            self.list = decode::<ChunkList>(object.name(), object.only(&key)?)?.chunks.into_iter();
        }
        Ok(self.list.as_slice().first())
    }

    pub(super) fn take(&mut self) -> Result<Option<ChunkPlace>> {
        self.peek()?;
        Ok(self.list.next())
    }
}

/// The packs of a database. Each backup wrote its own in key order, so one of each backup is in use at a time.
struct Packs<'a> {
    chain: &'a Chain,
    all: &'a [ArchivedObject],
    in_use: HashMap<u64, (usize, Object)>,
    ahead: InFlight<Object>,
    requested: usize,
    received: usize,
}

impl Packs<'_> {
    fn get(&mut self, number: usize) -> Result<&Object> {
        let unknown = || ArchiveError::damaged(&self.chain.place().name(LISTS), "names an unknown pack");
        let backup = self.all.get(number).ok_or_else(unknown)?.backup;
        if self.in_use.get(&backup).is_none_or(|(held, _)| *held != number) {
            let pack =
                if number == self.received { self.next()? } else { fetch(self.chain, &self.all[number])? };
            self.in_use.insert(backup, (number, pack));
        }
        Ok(&self.in_use[&backup].1)
    }

    fn next(&mut self) -> Result<Object> {
        while self.ahead.has_room()
            && let Some(pack) = self.all.get(self.requested)
        {
            let chain = self.chain.clone();
            let pack = pack.clone();
            self.ahead.start(move || fetch(&chain, &pack))?;
            self.requested += 1;
        }
        self.received += 1;
        Ok(self.ahead.wait()?.expect("this pack was requested above, or earlier"))
    }
}

fn fetch(chain: &Chain, pack: &ArchivedObject) -> Result<Object> {
    let name = object_name(chain.place(), PACKS, pack);
    let bytes = chain.place().store.require(&name)?;
    if bytes.len() as u64 != pack.size {
        return Err(ArchiveError::changed(&name));
    }
    Object::parse(&name, Kind::Pack, bytes)
}

impl Chain {
    /// Passes the chunks of a database to `take` in key order, each after it was authenticated.
    ///
    /// # Errors
    /// Those of `take`; the store fails; an object is missing or corrupted; the database was shredded.
    pub fn read_database<E: From<ArchiveError>>(
        &self,
        database: &ArchivedDatabase,
        mut take: impl FnMut(Chunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let in_use = HashMap::new();
        let ahead = InFlight::new(AHEAD);
        let mut packs = Packs { chain: self, all: &database.packs, in_use, ahead, requested: 0, received: 0 };
        let mut places = Places::new(self, database);
        let mut digest = Context::new(&SHA256);
        while let Some(place) = places.take()? {
            let pack = packs.get(place.pack as usize)?;
            let chunk = Chunk(pack.frame(&*self.reading_key(database.id, pack.key_id())?, place.frame)?);
            if chunk.hash().as_ref() != place.hash {
                return Err(ArchiveError::changed(pack.name()).into());
            }
            digest.update(&place.hash);
            take(chunk)?;
        }
        if digest.finish().as_ref() != database.digest {
            return Err(ArchiveError::damaged(&self.place().name(LISTS), "lacks chunks of a database").into());
        }
        Ok(())
    }
}
