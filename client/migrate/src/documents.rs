//! Single documents: reading them by their keys, and making the target's equal to the source's.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bson::raw::{RawBsonRef, cstr};
use bson::{Bson, Document, RawArrayBuf, RawDocument, RawDocumentBuf, doc, rawdoc};
use coffer_document::ErrorCode;

use crate::catalog::Namespace;
use crate::server::Time;
use crate::target::Write;
use crate::{Error, Migration, Server};

const MAX_KEYS: usize = 2000;

/// Of the keys or the documents of one command, unless it has only one.
const MAX_BYTES: usize = 4 << 20;

/// `{_id}` as BSON.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(Box<[u8]>);

impl Key {
    pub fn of(document: &RawDocument) -> Result<Self, Error> {
        let mut key = RawDocumentBuf::new();
        key.append(cstr!("_id"), document.get("_id")?.unwrap_or(RawBsonRef::Null));
        Ok(Self(key.into_bytes().into()))
    }

    pub fn id(&self) -> Bson {
        Document::from_reader(&*self.0).ok().and_then(|mut key| key.remove("_id")).unwrap_or_default()
    }

    fn filter(&self) -> Result<RawDocumentBuf, Error> {
        Ok(RawDocumentBuf::from_bytes(self.0.to_vec())?)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "_id {:.200}", self.id().to_string())
    }
}

/// The documents that exist of some keys.
pub type Found = BTreeMap<Key, RawDocumentBuf>;

/// The documents in the order of their `keys`.
pub fn in_order(keys: &[Key], mut found: Found) -> Vec<(Key, RawDocumentBuf)> {
    let mut present: Vec<_> = keys.iter().filter_map(|key| found.remove_entry(key)).collect();
    // Another `_id` that is equal, such as 1.0 for 1.
    present.extend(found);
    present
}

impl Server {
    /// Takes as many of the first `keys` as fit into memory, and reads their documents, not before `time`.
    pub(crate) async fn fetch<'k>(
        &self,
        name: &Namespace,
        keys: &mut &'k [Key],
        time: Time,
    ) -> Result<(&'k [Key], Found), Error> {
        let ends = keys.iter().take(MAX_KEYS).scan(0, |bytes, key| {
            *bytes += key.0.len();
            Some(*bytes)
        });
        let mut count = ends.take_while(|bytes| *bytes <= MAX_BYTES).count().max(1);
        'fewer: loop {
            let (taken, rest) = keys.split_at(count);
            let ids: Vec<_> = taken.iter().map(Key::id).collect();
            let find = doc! { "find": &name.collection, "filter": { "_id": { "$in": ids } }, "batchSize": count as i64 + 1, "readConcern": time.read_concern() };
            let mut batches = self.cursor(&name.database, find, MAX_KEYS as u32).await?;
            let mut found = Found::new();
            let mut bytes = 0;
            while let Some(batch) = batches.next().await? {
                for document in batch.documents()? {
                    bytes += document.as_bytes().len();
                    if bytes > MAX_BYTES && count > 1 {
                        count = found.len().clamp(1, count / 2);
                        continue 'fewer;
                    }
                    found.insert(Key::of(document)?, document.to_owned());
                }
            }
            *keys = rest;
            return Ok((taken, found));
        }
    }
}

impl Migration {
    /// Gives the target what the source has for `keys`, in their order, not before `time`.
    ///
    /// Returns those that it lacks now, because a document whose own change is still to come has their unique key. They are
    /// deleted meanwhile, so that two which have swapped their keys don't wait for each other.
    ///
    /// Those that `move_to_end` get a new place in the natural order, even if the target has them.
    pub(crate) async fn refresh(
        &self,
        name: &Namespace,
        mut keys: &[Key],
        move_to_end: &BTreeSet<Key>,
        time: Time,
    ) -> Result<Vec<Key>, Error> {
        let mut deferred = Vec::new();
        while !keys.is_empty() {
            let (taken, found) = self.source.fetch(name, &mut keys, time).await?;
            self.delete(
                name,
                taken.iter().filter(|key| !found.contains_key(key) || move_to_end.contains(key)),
            )
            .await?;
            deferred.extend(self.put(name, &in_order(taken, found)).await?);
        }
        Ok(deferred)
    }

    /// Writes documents whole. Returns the keys of those that the target lacks now, as [`Migration::refresh`] does.
    pub(crate) async fn put(
        &self,
        name: &Namespace,
        documents: &[(Key, RawDocumentBuf)],
    ) -> Result<Vec<Key>, Error> {
        let mut updates = RawArrayBuf::new();
        for (key, document) in documents {
            updates.push(rawdoc! { "q": key.filter()?, "u": document.clone(), "upsert": true });
        }
        // Also names that begin with `$`, which only an insert accepts.
        let refused = self.target.write(name, Write::Update, &updates).await?;
        let refused: Vec<_> = refused.iter().filter_map(|(place, _)| documents.get(*place)).collect();
        self.delete(name, refused.iter().map(|(key, _)| key)).await?;
        self.insert(name, &refused.iter().map(|(_, document)| document.clone()).collect::<RawArrayBuf>())
            .await
    }

    /// Returns the keys of those that have a duplicate.
    pub(crate) async fn insert(
        &self,
        name: &Namespace,
        documents: &bson::RawArray,
    ) -> Result<Vec<Key>, Error> {
        let mut refused = BTreeMap::from_iter(self.target.write(name, Write::Insert, documents).await?);
        let mut duplicates = Vec::new();
        for (place, document) in
            documents.into_iter().enumerate().take(refused.keys().next_back().map_or(0, |last| last + 1))
        {
            let Some((error, document)) = refused.remove(&place).zip(document?.as_document()) else {
                continue;
            };
            let key = Key::of(document)?;
            if !error.has_code(&[ErrorCode::DuplicateKey]) {
                return Err(Error::Refused(format!(
                    "{error}: change the document with {key} in the source, and repeat the command; `coffer migrate check` finds all such documents"
                )));
            }
            duplicates.push(key);
        }
        Ok(duplicates)
    }

    pub(crate) async fn delete(
        &self,
        name: &Namespace,
        keys: impl Iterator<Item = &Key>,
    ) -> Result<(), Error> {
        let deletes = keys
            .map(|key| Ok(rawdoc! { "q": key.filter()?, "limit": 1 }))
            .collect::<Result<RawArrayBuf, Error>>()?;
        self.target.write(name, Write::Delete, &deletes).await?.pop().map_or(Ok(()), |(_, error)| Err(error))
    }
}
