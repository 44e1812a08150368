//! The keys in a database's instance. One column family contains everything, so that one memtable is flushed as a whole
//! and a crash can't separate a document from the catalog that counts it.
//!
//! ```text
//! 'a'                                   AppliedRecord: the last entry that changed this instance
//! 'c' name                              CollectionRecord
//! 'd' collection id (4, BE) key         a document; key is its record key: see `coffer_document::split_record_key`
//! 'd' or 'i' id (4, BE) 0xFF key        a bucket with the keys of a time series up to this one: see `state::buckets`
//! 'e' log index (8, BE) number (4, BE)   EventsRecord: the entry's events up to this number
//! 'h' collection id (4, BE)             SharingRecord: see `records::shared`
//! 'i' index id (4, BE) keys key         an index entry; its value is usually empty, or has additional data for
//!                                       covered queries
//! 'j' index id (4, BE) key              a key of a search index: see `coffer_search`
//! 'k' collection id (4, BE) _id         the start of the document's record key, if that has a sequence number
//! 'm'                                   RecordStoredMembership        (admin database only)
//! 'n'                                   next id (4, BE) of a collection or an index
//! 'o' collection id (4, BE)             CollectionOptionsRecord
//! 'p' session (16) part (4, BE)         CommandResult of a part after the first
//! 'r' session (16)                      RetryRecord
//! 's' minute (8, BE) session (16)       empty: sessions by the minute of their last write in log time, to expire
//!                                       old ones
//! 't' period (8, BE) session (16)       number (8, BE) of the session's last transaction that committed in this
//!                                       half hour of log time         (admin database only)
//! 'u' collection id (4, BE) key         SharedRun that ends with this record key
//! 'v' collection id (4, BE) key         a shared document as it was inserted, once it has changed
//! 'x' collection id (4, BE) index id (4, BE)   IndexRecord
//! 'y' collection id (4, BE) index id (4, BE)   SearchIndexRecord
//! 'C' [place (8, BE)]                   the last tick of the clock, or one of its ring: number, log index and
//!                                       cluster time (8, BE each)     (admin database only)
//! 'D' name                              DatabaseRecord                (admin database only)
//! 'E'                                   EventLogRecord
//! 'F'                                   LostEvents: those that were trimmed
//! 'L'                                   LastDrop                      (admin database only)
//! 'N'                                   TenantChange                  (admin database only)
//! 'P' number (4, BE)                    a piece of an effect that spans entries, until its last entry
//! 'R' session (16)                      DroppedSession                (admin database only)
//! 'S' kind (4, BE) id                   SystemRecord                  (admin database only)
//! 'T'                                   log time (8, BE) of the last commit   (admin database only)
//! ```

use std::ops::Range;

use coffer_document::split_record_key;
use coffer_proto::internal::v1::CollectionRecord;

/// Number of a collection within its database; never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CollectionId(pub u32);

/// Number of an index within its database; never reused, and different from all collections'.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IndexId(pub u32);

/// The length of a kind with the id of a collection or an index.
const PREFIX_BYTES: usize = 5;

/// No record key and no index entry starts with it.
const BUCKET: u8 = 0xFF;

/// Builds keys.
pub struct Key;

impl Key {
    /// The last entry that changed the instance.
    pub const APPLIED: &'static [u8] = b"a";
    /// The membership.
    pub const MEMBERSHIP: &'static [u8] = b"m";
    /// The next id of a collection or an index.
    pub const NEXT_ID: &'static [u8] = b"n";
    /// Prefix of all collection records.
    pub const COLLECTIONS: &'static [u8] = b"c";
    /// Prefix of all database records.
    pub const DATABASES: &'static [u8] = b"D";
    /// The last tick of the clock.
    pub const LAST_TICK: &'static [u8] = b"C";
    /// The last drop of a database.
    pub const LAST_DROP: &'static [u8] = b"L";
    /// The last change of a tenant's record.
    pub const TENANT_CHANGE: &'static [u8] = b"N";
    /// Prefix of the sessions that wrote to databases which were dropped.
    pub const DROPPED_SESSIONS: &'static [u8] = b"R";
    /// Prefix of the sessions' retry records.
    pub const SESSIONS: &'static [u8] = b"r";
    /// Prefix of the results of later parts.
    pub const PARTS: &'static [u8] = b"p";
    /// Prefix of all documents.
    pub const DOCUMENTS: &'static [u8] = b"d";
    /// Prefix of all sequence numbers by `_id`.
    pub const SEQUENCES: &'static [u8] = b"k";
    /// Prefix of all index entries.
    pub const ENTRIES: &'static [u8] = b"i";
    /// Prefix of the records of committed transactions.
    pub const COMMITS: &'static [u8] = b"t";
    /// The time of the last commit.
    pub const LAST_COMMIT: &'static [u8] = b"T";
    /// Prefix of the pieces of an effect that spans entries.
    pub const PIECES: &'static [u8] = b"P";
    /// Prefix of all events.
    pub const EVENTS: &'static [u8] = b"e";
    /// How far the events go.
    pub const EVENT_LOG: &'static [u8] = b"E";
    /// How far they were trimmed.
    pub const TRIMMED: &'static [u8] = b"F";
    /// Prefix of the collections that share documents with events.
    pub const SHARING: &'static [u8] = b"h";
    /// Prefix of the originals of such documents.
    pub const ORIGINALS: &'static [u8] = b"v";
    /// Prefix of the sessions by time.
    pub const SESSIONS_BY_TIME: &'static [u8] = b"s";
    /// Prefix of all collections' options.
    pub const OPTIONS: &'static [u8] = b"o";
    /// Prefix of all index records.
    pub const INDEXES: &'static [u8] = b"x";
    /// Prefix of all records of search indexes.
    pub const SEARCH_INDEXES: &'static [u8] = b"y";
    /// Prefix of the keys of all search indexes.
    pub const SEARCH_ENTRIES: &'static [u8] = b"j";
    /// Prefix of all system records.
    pub const SYSTEM_RECORDS: &'static [u8] = b"S";

    /// Prefixes of the records that a [`Catalog`](super::Catalog) holds.
    pub const CATALOG: [&'static [u8]; 3] = [Self::OPTIONS, Self::INDEXES, Self::SEARCH_INDEXES];

    /// Whether a key has one of the prefixes [`Key::CATALOG`].
    pub fn is_of_catalog(key: &[u8]) -> bool {
        Self::CATALOG.iter().any(|prefix| key.starts_with(prefix))
    }

    /// A piece of an effect that spans entries.
    pub fn piece(number: u32) -> Vec<u8> {
        [Self::PIECES, &number.to_be_bytes()].concat()
    }

    /// A place in the ring of ticks.
    pub fn tick(place: u64) -> Vec<u8> {
        [Self::LAST_TICK, &place.to_be_bytes()].concat()
    }

    /// A collection's record.
    pub fn collection(name: &str) -> Vec<u8> {
        [Self::COLLECTIONS, name.as_bytes()].concat()
    }

    /// A database's record.
    pub fn database(name: &str) -> Vec<u8> {
        [Self::DATABASES, name.as_bytes()].concat()
    }

    /// A system record; the prefix of all records of a kind if `id` is empty.
    pub fn system(kind: u32, id: &str) -> Vec<u8> {
        [Self::SYSTEM_RECORDS, &kind.to_be_bytes(), id.as_bytes()].concat()
    }

    /// A collection's options.
    pub fn options(collection: CollectionId) -> Vec<u8> {
        numbered(b'o', collection.0, &[])
    }

    /// Prefix of the records of a collection's indexes.
    pub fn indexes(collection: CollectionId) -> Vec<u8> {
        numbered(b'x', collection.0, &[])
    }

    /// The record of an index.
    pub fn index(collection: CollectionId, index: IndexId) -> Vec<u8> {
        numbered(b'x', collection.0, &index.0.to_be_bytes())
    }

    /// Prefix of the records of a collection's search indexes.
    pub fn search_indexes(collection: CollectionId) -> Vec<u8> {
        numbered(b'y', collection.0, &[])
    }

    /// The record of a search index.
    pub fn search_index(collection: CollectionId, index: IndexId) -> Vec<u8> {
        numbered(b'y', collection.0, &index.0.to_be_bytes())
    }

    /// Prefix of the keys of a search index.
    pub fn search_entries(index: IndexId) -> Vec<u8> {
        numbered(b'j', index.0, &[])
    }

    /// The part of `key` after [`Key::search_entries`]; `None` if the key belongs to no search index.
    pub fn within_search_index(key: &[u8]) -> Option<&[u8]> {
        key.strip_prefix(Self::SEARCH_ENTRIES)?.get(size_of::<IndexId>()..)
    }

    /// The collection of a key that starts with its id.
    pub fn collection_of(key: &[u8]) -> Option<CollectionId> {
        key.get(1..5)?.try_into().ok().map(u32::from_be_bytes).map(CollectionId)
    }

    /// The index of a record's key.
    pub fn index_of(key: &[u8]) -> Option<IndexId> {
        key.get(5..9)?.try_into().ok().map(u32::from_be_bytes).map(IndexId)
    }

    /// Prefix of an index's entries.
    pub fn entries(index: IndexId) -> Vec<u8> {
        numbered(b'i', index.0, &[])
    }

    /// An index entry, or the prefix of several: `rest` is keys and `_id`, or a part of them.
    pub fn entry(index: IndexId, rest: &[u8]) -> Vec<u8> {
        Self::entry_for(index, rest, &[])
    }

    /// The index entry with these encoded `fields` of a document.
    pub fn entry_for(index: IndexId, fields: &[u8], record_key: &[u8]) -> Vec<u8> {
        [b"i", &index.0.to_be_bytes()[..], fields, record_key].concat()
    }

    /// Prefix of a collection's documents.
    pub fn documents(collection: CollectionId) -> Vec<u8> {
        numbered(b'd', collection.0, &[])
    }

    /// A document.
    pub fn document(collection: CollectionId, record_key: &[u8]) -> Vec<u8> {
        numbered(b'd', collection.0, record_key)
    }

    /// The sequence number of the document with this encoded `_id`; the prefix of all if it is empty.
    pub fn sequence(collection: CollectionId, id: &[u8]) -> Vec<u8> {
        numbered(b'k', collection.0, id)
    }

    /// What the keys of all documents with the same collection and `_id` as the key `document` have in common: that of
    /// their [sequence number](Key::sequence), also if they have none.
    pub fn identity(document: &[u8]) -> Vec<u8> {
        [Self::SEQUENCES, &document[1..5], split_record_key(Self::rest_of(document)).1].concat()
    }

    /// The record of a committed transaction; the prefix of all in the period if `session` is empty.
    pub fn commit(period: i64, session: &[u8]) -> Vec<u8> {
        [Self::COMMITS, &period.max(0).to_be_bytes(), session].concat()
    }

    /// The events of the entry `index` that end with `number`.
    pub fn events(index: u64, number: u32) -> Vec<u8> {
        [Self::EVENTS, &index.to_be_bytes(), &number.to_be_bytes()].concat()
    }

    /// The record of a collection that shares documents with events.
    pub fn sharing(collection: CollectionId) -> Vec<u8> {
        numbered(b'h', collection.0, &[])
    }

    /// The run of shared documents that ends with this record key.
    pub fn run(collection: CollectionId, last: &[u8]) -> Vec<u8> {
        numbered(b'u', collection.0, last)
    }

    /// A shared document as it was inserted.
    pub fn original(collection: CollectionId, record_key: &[u8]) -> Vec<u8> {
        numbered(b'v', collection.0, record_key)
    }

    /// The log index in a key of events.
    pub fn entry_of(key: &[u8]) -> Option<u64> {
        key.get(1..9)?.try_into().ok().map(u64::from_be_bytes)
    }

    /// The key that exists if the collection has a document with this encoded `_id`.
    pub fn by_id(collection: &CollectionRecord, id: &[u8]) -> Vec<u8> {
        numbered(if collection.next_sequence > 0 { b'k' } else { b'd' }, collection.id, id)
    }

    /// The key of a document or an index entry without its number prefix: the record key, or keys and record key.
    pub fn rest_of(key: &[u8]) -> &[u8] {
        key.get(PREFIX_BYTES..).unwrap_or_default()
    }

    /// What precedes that.
    pub fn prefix_of(key: &[u8]) -> &[u8] {
        key.get(..PREFIX_BYTES).unwrap_or(key)
    }

    /// The bucket whose last document or index entry is `bound`.
    pub fn bucket(bound: &[u8]) -> Vec<u8> {
        [Self::prefix_of(bound), &[BUCKET], Self::rest_of(bound)].concat()
    }

    /// The reverse of [`Key::bucket`].
    pub fn bound_of(bucket: &[u8]) -> Vec<u8> {
        [Self::prefix_of(bucket), Self::rest_of(bucket).get(1..).unwrap_or_default()].concat()
    }

    /// All buckets of the collection or the index of `key`. They follow its other keys.
    pub fn buckets(key: &[u8]) -> Range<Vec<u8>> {
        Self::bucket(Self::prefix_of(key))..Self::after_prefix(Self::prefix_of(key))
    }

    /// Whether a key of documents or of index entries is that of a bucket.
    pub fn is_bucket(key: &[u8]) -> bool {
        Self::rest_of(key).first() == Some(&BUCKET)
    }

    /// A session's retry record.
    pub fn session(session: &[u8]) -> Vec<u8> {
        [Self::SESSIONS, session].concat()
    }

    /// The result of a later part of a session's last write.
    pub fn part(session: &[u8], part: u32) -> Vec<u8> {
        [Self::PARTS, session, &part.to_be_bytes()].concat()
    }

    /// The remaining record of a session's writes to dropped databases.
    pub fn dropped_session(session: &[u8]) -> Vec<u8> {
        [Self::DROPPED_SESSIONS, session].concat()
    }

    /// A session in the index by time.
    pub fn session_by_time(minute: i64, session: &[u8]) -> Vec<u8> {
        [Self::SESSIONS_BY_TIME, &(minute.max(0) as u64).to_be_bytes(), session].concat()
    }

    /// The minute of a key in the index by time.
    pub fn minute_of(key: &[u8]) -> Option<i64> {
        let minute = key.get(1..9)?.try_into().ok()?;
        Some(u64::from_be_bytes(minute).cast_signed())
    }

    /// The session of a key in the index by time.
    pub fn session_of(key: &[u8]) -> &[u8] {
        key.get(9..).unwrap_or_default()
    }

    /// The first key after all with this `prefix`.
    pub fn after_prefix(prefix: &[u8]) -> Vec<u8> {
        let mut end = prefix.to_vec();
        while let Some(last) = end.last_mut() {
            if *last < 0xff {
                *last += 1;
                return end;
            }
            end.pop();
        }
        // Only a prefix of nothing but 0xff gets here, and we have none.
        end
    }
}

/// A letter, a number and the rest.
fn numbered(letter: u8, number: u32, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(5 + rest.len());
    key.push(letter);
    key.extend_from_slice(&number.to_be_bytes());
    key.extend_from_slice(rest);
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_lies_after_all_its_keys() {
        assert_eq!(Key::after_prefix(b"d\0\0\0\x01"), b"d\0\0\0\x02");
        assert_eq!(Key::after_prefix(b"d\0\0\0\xff"), b"d\0\0\x01");
        assert_eq!(Key::after_prefix(b"c"), b"d");
    }

    #[test]
    fn the_key_of_an_index_names_its_collection() {
        let key = Key::index(CollectionId(7), IndexId(1 << 20));
        assert_eq!(
            (Key::collection_of(&key), Key::index_of(&key)),
            (Some(CollectionId(7)), Some(IndexId(1 << 20)))
        );
        assert!(key.starts_with(&Key::indexes(CollectionId(7))));
        assert_eq!((Key::collection_of(&key[..4]), Key::index_of(&key[..8])), (None, None));
    }

    #[test]
    fn sessions_sort_by_time() {
        assert!(Key::session_by_time(9, &[0xff; 16]) < Key::session_by_time(10, &[0; 16]));
        let key = Key::session_by_time(1 << 40, &[7; 16]);
        assert_eq!((Key::minute_of(&key), Key::session_of(&key)), (Some(1 << 40), [7; 16].as_slice()));
    }
}
