//! Lists the writes in the backups near a given time, so that an operator can find the log index of an event such as a mistaken drop.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use coffer_archive::{Catalog, Chain, Cmks, ListedChain, Manifest, Segment, SegmentName};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::EntryKind;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::v1::LoggedWrite;
use coffer_storage::Engine;

use crate::changes::catalog_change;
use crate::error::Result;

/// The most writes that are listed on each side of the requested time. The same number of drops can be listed
/// in addition.
const WRITES: usize = 50;

/// How far from the requested time the search for drops continues, even if enough other writes were found.
const DROPS_WITHIN_MS: i64 = 60_000;

/// The most log segments that are read on each side of the requested time.
const MAX_SEGMENTS: usize = 64;

/// Returns the client writes that are nearest to `time_ms`, in log order, and warnings that say why some
/// writes may be missing. Blocks.
pub(super) fn around(
    catalog: &Catalog,
    cmks: &Cmks,
    live: &Engine,
    time_ms: i64,
) -> (Vec<LoggedWrite>, Vec<String>) {
    let all = catalog.chains.iter().flat_map(|chain| chain.segments.iter().map(move |name| (chain, *name)));
    let mut segments: Vec<_> = all.filter(|(_, name)| name.first < name.end).collect();
    segments.sort_by_key(|(_, name)| (name.until_ms, name.end));
    let at = segments.partition_point(|(_, name)| name.until_ms <= time_ms);
    let mut search =
        Search { cmks, time_ms, chains: BTreeMap::new(), writes: BTreeMap::new(), warnings: BTreeSet::new() };
    // The first segment that ends after the time can have writes of both sides.
    search.read_side(segments.iter().take(at + 1).rev(), false);
    search.read_side(segments.iter().skip(at), true);
    let names = search.names();
    let mut writes: Vec<_> = search.writes.into_values().collect();
    for write in writes.iter_mut().filter(|write| write.database.is_empty()) {
        let name = live.databases().name(DatabaseId(write.database_id));
        write.database = name.or_else(|| names.get(&write.database_id).cloned()).unwrap_or_default();
    }
    (writes, search.warnings.into_iter().collect())
}

struct Search<'a> {
    cmks: &'a Cmks,
    time_ms: i64,
    chains: BTreeMap<u64, (&'a ListedChain, Chain)>,
    /// The writes found so far, by their log indexes, because segments can overlap.
    writes: BTreeMap<u64, LoggedWrite>,
    warnings: BTreeSet<String>,
}

impl<'a> Search<'a> {
    /// Reads `segments`, which lead away from the time, until there are enough writes and the distance exceeds [`DROPS_WITHIN_MS`].
    fn read_side<'s>(
        &mut self,
        segments: impl Iterator<Item = &'s (&'a ListedChain, SegmentName)>,
        is_later: bool,
    ) where
        'a: 's,
    {
        let mut writes = 0;
        let mut drops = 0;
        for (listed, name) in segments.take(MAX_SEGMENTS) {
            let read = self.segment(listed, *name).and_then(|mut segment| {
                let mut indexes: Vec<_> = (name.first..name.end).collect();
                if !is_later {
                    indexes.reverse();
                }
                for index in indexes {
                    let Some(entry) = segment.described(index) else { continue };
                    let is_drop = matches!(entry.kind(), EntryKind::DropDatabase | EntryKind::DropCollection);
                    let count = if is_drop { &mut drops } else { &mut writes };
                    let is_wanted = (entry.time_ms > self.time_ms) == is_later && *count < WRITES;
                    if is_wanted
                        && let Entry::Vacant(place) = self.writes.entry(index)
                        && let Some(write) = describe_write(&mut segment, index)?
                    {
                        place.insert(write);
                        *count += 1;
                    }
                }
                Ok(())
            });
            if let Err(error) = read {
                self.warnings.insert(format!("a part of the log is not listed: {error}"));
                return;
            }
            let distance_ms = if is_later {
                name.until_ms.saturating_sub(self.time_ms)
            } else {
                self.time_ms.saturating_sub(name.until_ms)
            };
            if writes >= WRITES && distance_ms > DROPS_WITHIN_MS {
                return;
            }
        }
    }

    fn segment(&mut self, listed: &'a ListedChain, name: SegmentName) -> Result<Segment> {
        let (_, chain) = match self.chains.entry(listed.head.id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert((listed, listed.open(self.cmks)?)),
        };
        Ok(chain.segment(name)?)
    }

    /// Returns the names of databases by id, as far as the opened chains and the found writes show them. The
    /// listing needs these names for databases that no longer exist.
    fn names(&self) -> HashMap<u64, String> {
        let mut names = HashMap::new();
        for (listed, chain) in self.chains.values() {
            names.extend(chain.dropped().into_iter().flatten().map(|dropped| (dropped.id, dropped.name)));
            let manifest = listed.backups.last().and_then(|backup| Manifest::read(chain, backup.id).ok());
            names.extend(
                manifest
                    .into_iter()
                    .flat_map(|one| one.databases)
                    .map(|database| (database.id, database.name)),
            );
        }
        let named = self.writes.values().filter(|write| !write.database.is_empty());
        names.extend(named.map(|write| (write.database_id, write.database.clone())));
        names
    }
}

/// Describes the entry `log_index` for an operator; `None` if the entry is no write of a client.
fn describe_write(segment: &mut Segment, log_index: u64) -> Result<Option<LoggedWrite>> {
    let Some(entry) = segment.described(log_index) else { return Ok(None) };
    let kind = match entry.kind() {
        EntryKind::Internal => return Ok(None),
        EntryKind::Insert => "insert",
        EntryKind::Update => "update",
        EntryKind::Delete => "delete",
        EntryKind::CreateDatabase => "createDatabase",
        EntryKind::DropDatabase => "dropDatabase",
        EntryKind::DropCollection => "drop",
        EntryKind::Catalog => "catalog",
        EntryKind::Transaction => "transaction",
    };
    // A transaction is listed under its first database.
    let database_id = entry.sections.first().map_or(entry.database_id, |section| section.database_id);
    let time_ms = entry.time_ms;
    let kind = kind.to_owned();
    let write = LoggedWrite { log_index, time_ms, database_id, kind, ..LoggedWrite::default() };
    // Entries that create or drop a database are stored under the admin database, so only their commands show the database.
    Ok(Some(match catalog_change(segment, log_index)? {
        Some(Action::CreateDatabase(new)) => {
            LoggedWrite { database_id: log_index, database: new.name, ..write }
        }
        Some(Action::DropDatabase(drop)) => {
            LoggedWrite { database_id: drop.database_id, database: drop.name, ..write }
        }
        Some(Action::DropCollection(drop)) => LoggedWrite { collection: drop.name, ..write },
        _ => write,
    }))
}
