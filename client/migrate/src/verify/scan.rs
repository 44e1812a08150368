//! Finds the documents of a collection that differ, byte for byte.

use std::cmp::Ordering;
use std::collections::VecDeque;

use bson::{RawDocumentBuf, doc};
use coffer_document::Collation;

use crate::catalog::Namespace;
use crate::definition::Definition;
use crate::documents::Key;
use crate::server::{Batches, Time};
use crate::target::state::Verified;
use crate::{Error, Migration, Server};

/// A document, and how it differs.
pub type Suspect = (Key, &'static str);

/// How something differs, by the sides that have it.
pub fn describe(in_source: bool, in_target: bool) -> &'static str {
    match (in_source, in_target) {
        (true, true) => "differs",
        (true, false) => "is missing in the target",
        (false, _) => "is only in the target",
    }
}

/// Both sides of a collection, in the order of `_id`.
pub struct Scan<'m> {
    migration: &'m Migration,
    source: Side,
    target: Side,
    collation: Collation,
}

struct Side {
    batches: Batches,
    waiting: VecDeque<RawDocumentBuf>,
}

impl Side {
    async fn open(server: &Server, name: &Namespace, time: Time, batch: u32) -> Result<Self, Error> {
        let find =
            doc! { "find": &name.collection, "sort": { "_id": 1 }, "readConcern": time.read_concern() };
        Ok(Self { batches: server.cursor(&name.database, find, batch).await?, waiting: VecDeque::new() })
    }

    async fn fill(&mut self) -> Result<(), Error> {
        while self.waiting.is_empty()
            && let Some(batch) = self.batches.next().await?
        {
            self.waiting.extend(batch.documents()?.into_iter().map(ToOwned::to_owned));
        }
        Ok(())
    }
}

impl<'m> Scan<'m> {
    pub async fn open(
        migration: &'m Migration,
        name: &Namespace,
        definition: &Definition,
        after: Verified,
    ) -> Result<Self, Error> {
        let batch = migration.source.size(name, definition).await?.batch();
        let (source, target) = tokio::try_join!(
            Side::open(&migration.source, name, after.source, batch),
            Side::open(&migration.target, name, after.target, batch)
        )?;
        Ok(Self { migration, source, target, collation: definition.collation().unwrap_or_default() })
    }

    /// The next ones that differ, at most `most`; none at the end.
    pub async fn next(&mut self, most: usize) -> Result<Vec<Key>, Error> {
        let mut keys = Vec::new();
        while keys.len() < most {
            if self.source.waiting.is_empty() || self.target.waiting.is_empty() {
                tokio::try_join!(self.source.fill(), self.target.fill())?;
            }
            let (order, is_equal) = match (self.source.waiting.front(), self.target.waiting.front()) {
                (None, None) => break,
                (Some(one), Some(other)) if one.as_bytes() == other.as_bytes() => (Ordering::Equal, true),
                (Some(one), Some(other)) => {
                    (self.collation.compare(&Key::of(one)?.id(), &Key::of(other)?.id()), false)
                }
                (one, _) => (if one.is_some() { Ordering::Less } else { Ordering::Greater }, false),
            };
            let one = self.source.waiting.pop_front_if(|_| order.is_le());
            let other = self.target.waiting.pop_front_if(|_| order.is_ge());
            self.migration.report(|status| status.documents += u64::from(one.is_some()));
            keys.extend(one.or(other).filter(|_| !is_equal).map(|document| Key::of(&document)).transpose()?);
        }
        Ok(keys)
    }
}

impl Migration {
    /// Those of `keys` whose documents differ.
    pub(super) async fn compare(
        &self,
        name: &Namespace,
        mut keys: &[Key],
        after: Verified,
    ) -> Result<Vec<Suspect>, Error> {
        if let Some(router) = &self.router {
            return self.compare_split(router, name, keys, after).await;
        }
        let mut suspects = Vec::new();
        while !keys.is_empty() {
            let (mut some, source) = self.source.fetch(name, &mut keys, after.source).await?;
            while !some.is_empty() {
                let (taken, target) = self.target.fetch(name, &mut some, after.target).await?;
                let differing = taken.iter().filter(|key| source.get(key) != target.get(key));
                suspects.extend(
                    differing.map(|key| {
                        (key.clone(), describe(source.contains_key(key), target.contains_key(key)))
                    }),
                );
            }
        }
        Ok(suspects)
    }
}
