//! Copies the documents of a collection.

use std::collections::BTreeSet;

use bson::{Document, RawArrayBuf, doc};

use crate::catalog::{Namespace, Size};
use crate::definition::{Definition, Kind};
use crate::documents::Key;
use crate::server::Batch;
use crate::target::state::{Copy, Stage};
use crate::{Error, Migration};

/// Smaller collections are read in the order of their inserts, which they keep, and begin again after a failure. Only the
/// order of `_id` can be continued.
const RESUMABLE_BYTES: u64 = 32 << 20;

/// Whether a collection is read in the order of `_id`.
pub fn is_resumable(definition: &Definition, size: Size) -> bool {
    // MongoDB takes the `min` of a collated index as a key, not as a value.
    let needs_natural_order =
        ["capped", "timeseries", "collation"].iter().any(|option| definition.options.contains_key(option));
    size.bytes >= RESUMABLE_BYTES && !needs_natural_order
}

impl Migration {
    /// Creates the collection and fills it, or goes on with that.
    pub(crate) async fn copy(&self, copy: Copy, definition: &Definition, size: Size) -> Result<Copy, Error> {
        match &self.router {
            Some(router) => self.copy_split(router, copy.clone(), definition, size).await?,
            None => self.copy_whole(copy.clone(), definition, size).await?,
        }
        let copy = Copy { stage: Stage::Complete, last: None, copied: 0, counted_in: None, ..copy };
        self.target.save_copy(&copy).await.map(|()| copy)
    }

    async fn copy_whole(&self, mut copy: Copy, definition: &Definition, size: Size) -> Result<(), Error> {
        let name = copy.name.clone();
        let mut find = doc! { "find": &name.collection, "batchSize": size.batch(), "readConcern": copy.since.read_concern() };
        let last = self.resume_point(&copy, definition).await?;
        if let Some(last) = &last {
            find.insert("min", last);
            let before = self.target.size(&name, definition).await?.documents;
            self.report(|status| status.documents += before);
        } else {
            copy.copied = 0;
            self.target.save_copy(&copy).await?;
            self.recreate(&name, &definition.without_limits().options).await?;
        }
        let is_in_order = last.is_some() || is_resumable(definition, size);
        if is_in_order {
            find.extend(doc! { "hint": { "_id": 1 }, "sort": { "_id": 1 } });
        }
        if definition.kind() != Kind::View {
            self.transfer(&name, find, size.batch(), is_in_order.then_some(&copy)).await?;
        }
        Ok(())
    }

    /// The `{_id}` from which an interrupted copy goes on; `None` if it must begin anew.
    async fn resume_point(&self, copy: &Copy, definition: &Definition) -> Result<Option<Document>, Error> {
        if copy.last.is_some() || copy.copied == 0 {
            return Ok(copy.last.clone());
        }
        let present = self.target.size(&copy.name, definition).await?.documents;
        // From the end, because only a few batches have arrived after the saved number.
        let Some(later) = present.checked_sub(copy.copied) else { return Ok(None) };
        let find = doc! {
            "find": &copy.name.collection, "sort": { "_id": -1 }, "skip": later as i64, "limit": 1, "projection": { "_id": 1 },
        };
        Ok(self.target.list(&copy.name.database, find).await?.pop())
    }

    pub(crate) async fn recreate(&self, name: &Namespace, options: &Document) -> Result<(), Error> {
        self.target.drop_collection(name).await?;
        self.target.create_collection(name, options).await
    }

    /// Inserts what `find` reads. A duplicate is from an earlier try, and has an event if it has changed since.
    pub(crate) async fn transfer(
        &self,
        name: &Namespace,
        find: Document,
        batch_size: u32,
        resumable: Option<&Copy>,
    ) -> Result<(), Error> {
        let mut batches = self.source.cursor(&name.database, find, batch_size).await?;
        let mut next = batches.next().await?;
        let mut reached = None;
        // Up to two batches can have arrived after the saved one.
        let mut may_overlap = resumable.is_some_and(|copy| copy.last.is_some() || copy.copied > 0);
        // A resumed copy reads the saved document again. Counting too few is safe: the next attempt then starts earlier.
        let mut copied = resumable.map_or(0, |copy| copy.copied.saturating_sub(1));
        while let Some(batch) = next {
            let documents = batch.documents()?;
            let missing = if may_overlap { self.missing_of(name, &batch).await? } else { None };
            may_overlap = missing.is_some();
            let new = missing.as_deref().map_or(batch.array(), Ok)?;
            let save = async {
                let Some((copy, last)) = resumable.zip(reached.take()) else { return Ok(()) };
                let progress = match self.target.is_coffer {
                    true => Copy { last: None, copied, ..copy.clone() },
                    false => Copy { last: Some(doc! { "_id": Key::id(&last) }), ..copy.clone() },
                };
                self.target.save_copy(&progress).await
            };
            // Each to its end: an insert that is left running could meet the next try.
            let (inserted, saved, read) = tokio::join!(self.insert(name, new), save, batches.next());
            let added = new.into_iter().count() - inserted?.len();
            (next, reached) = (saved.and(read)?, documents.last().map(|last| Key::of(last)).transpose()?);
            copied += documents.len() as u64;
            self.report(|status| status.documents += added as u64);
        }
        Ok(())
    }

    /// The documents of a batch that the target lacks; `None` for all. Each duplicate would cost MongoDB a transaction.
    async fn missing_of(&self, name: &Namespace, batch: &Batch) -> Result<Option<RawArrayBuf>, Error> {
        let documents = batch.documents()?;
        let keys = documents.iter().map(|document| Key::of(document)).collect::<Result<Vec<_>, _>>()?;
        let now = self.target.now().await?;
        let mut rest = &keys[..];
        let mut present = BTreeSet::new();
        while !rest.is_empty() {
            present.extend(self.target.fetch(name, &mut rest, now).await?.1.into_keys());
        }
        let missing = documents.into_iter().zip(&keys).filter(|(_, key)| !present.contains(key));
        Ok((!present.is_empty()).then(|| missing.map(|(document, _)| document).collect()))
    }
}
