//! Hashes collections to compare members.
//!
//! The hash is SHA-256 over all documents in the order of `_id`: key length (4, BE), key, document length (4, BE),
//! document. The records of the collection's options and indexes follow, and after each index all its entries, with
//! their lengths in the same format. Members that applied the same entries have the same hashes, whatever their files
//! look like.

use std::sync::Arc;

use coffer_document::{Direction, Source};
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionRecord;
use sha2::{Digest, Sha256};

use super::Integrity;
use crate::{
    engine::{
        databases::ReadSnapshot,
        state::{Cancel, CollectionReader, State, as_it_is},
    },
    error::StorageError,
    instance::{CollectionId, Key},
};

/// The hashes of a database's collections in one view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The last entry that changed the database: members with the same value have the same hashes.
    pub database_index: u64,
    /// The index of the state.
    pub applied_index: u64,
    /// Sorted by name.
    pub collections: Vec<CollectionHash>,
}

/// The hash of one collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CollectionHash {
    /// The collection's name.
    pub name: String,
    /// The number of documents.
    pub documents: u64,
    /// SHA-256.
    pub hash: [u8; 32],
}

impl Integrity {
    /// Hashes one or all collections of a database. Blocks until everything is read, or `cancel` is set.
    ///
    /// # Errors
    /// It was cancelled, the database does not exist, or the disk fails.
    pub fn state_hash(
        &self,
        database: DatabaseId,
        collection: Option<&str>,
        cancel: &Cancel,
    ) -> Result<StateHash, StorageError> {
        self.databases.wake(database);
        Self::hash_state(&self.databases.state(database)?, collection, cancel)
    }

    /// Hashes all collections of a database as a `snapshot` has them, or as they are now if that is not possible. Blocks.
    ///
    /// # Errors
    /// As [`Integrity::state_hash`].
    pub fn state_hash_in(
        &self,
        snapshot: Option<Arc<ReadSnapshot>>,
        database: DatabaseId,
        cancel: &Cancel,
    ) -> Result<StateHash, StorageError> {
        self.databases.wake(database);
        // The snapshot is dropped here, because it keeps a version of every database that changes.
        match snapshot.and_then(|snapshot| snapshot.state(&self.databases, database).ok()) {
            Some(state) => Self::hash_state(&state, None, cancel),
            None => self.state_hash(database, None, cancel),
        }
    }

    fn hash_state(
        state: &State,
        collection: Option<&str>,
        cancel: &Cancel,
    ) -> Result<StateHash, StorageError> {
        let last_write = state.get(Key::APPLIED)?.map(|bytes| state.instance.decode_applied(&bytes));
        let database_index = last_write.transpose()?.flatten().map_or(0, |id| id.index);
        let hashing = Hashing { state, cancel };
        let mut collections = Vec::new();
        for record in state.collections()? {
            if collection.is_none_or(|wanted| wanted == record.name) {
                collections.push(hashing.hash(record)?);
            }
        }
        Ok(StateHash { database_index, applied_index: state.index, collections })
    }
}

/// The snapshot to hash.
struct Hashing<'a> {
    state: &'a State,
    cancel: &'a Cancel,
}

impl Hashing<'_> {
    fn hash(&self, record: CollectionRecord) -> Result<CollectionHash, StorageError> {
        let collection = CollectionId(record.id);
        let mut hasher = Sha256::new();
        let mut documents = 0;
        let view = CollectionReader::new(self.state, &record, Vec::new()).cancelled_by(self.cancel);
        let mut by_id =
            view.read(Source::Collection, vec![view.by_id_or_record()], Direction::Forward, as_it_is);
        let mut add_document = |id: &[u8], document: &[u8]| {
            add(&mut hasher, id, document);
            Ok(())
        };
        while by_id.next_with(&mut add_document)?.is_some() {
            documents += 1;
        }
        self.hash_all(&Key::options(collection), &mut hasher)?;
        let mut indexes = Vec::new();
        self.for_all(&Key::indexes(collection), |key, _| indexes.extend(Key::index_of(key)))?;
        for index in indexes {
            self.hash_all(&Key::index(collection, index), &mut hasher)?;
            self.hash_all(&Key::entries(index), &mut hasher)?;
        }
        for index in &self.state.catalog().collection(collection).search_indexes {
            self.hash_all(&Key::search_index(collection, index.id), &mut hasher)?;
            self.hash_all(&Key::search_entries(index.id), &mut hasher)?;
        }
        Ok(CollectionHash { name: record.name, documents, hash: hasher.finalize().into() })
    }

    /// Hashes everything whose key starts with `prefix`: the key after its first number, and the value.
    fn hash_all(&self, prefix: &[u8], hasher: &mut Sha256) -> Result<(), StorageError> {
        self.for_all(prefix, |key, value| add(hasher, Key::rest_of(key), value))
    }

    fn for_all(&self, prefix: &[u8], mut visit: impl FnMut(&[u8], &[u8])) -> Result<(), StorageError> {
        let mut keys = self.state.scan(prefix.to_vec()..Key::after_prefix(prefix), Direction::Forward, true);
        while let Some((key, value)) = keys.item()? {
            self.state.instance.check_open()?;
            if self.cancel.is_cancelled() {
                return Err(StorageError::Cancelled);
            }
            visit(key, value);
            keys.advance();
        }
        Ok(())
    }
}

fn add(hasher: &mut Sha256, key: &[u8], value: &[u8]) {
    for part in [key, value] {
        // Documents and keys are far smaller than 4 GiB.
        hasher.update((part.len() as u32).to_be_bytes());
        hasher.update(part);
    }
}
