//! Copies a shared collection to the databases of its tenants, in one pass over the source.

use std::collections::BTreeMap;

use bson::{Document, RawArrayBuf, doc};

use super::{PARALLEL, Router};
use crate::catalog::{Namespace, Size};
use crate::collections::in_parallel;
use crate::copy::is_resumable;
use crate::definition::{Definition, Kind, whole};
use crate::target::state::Copy;
use crate::{Error, Migration};

/// By database, how many documents it has at least, up to the place in the source that the copy has reached.
type Counts = BTreeMap<String, u64>;

impl Migration {
    /// Creates the collection in each place and fills it, or goes on with that.
    pub(crate) async fn copy_split(
        &self,
        router: &Router,
        mut copy: Copy,
        definition: &Definition,
        size: Size,
    ) -> Result<(), Error> {
        let name = copy.name.clone();
        let mut find = doc! { "find": &name.collection, "batchSize": size.batch(), "readConcern": copy.since.read_concern() };
        let last = self.last_counted(&copy).await?;
        let mut counts = Counts::new();
        if let Some(last) = &last {
            find.insert("min", last);
            counts = self.counts_before(&name, last).await?;
            self.report(|status| status.documents += counts.values().sum::<u64>());
        } else {
            copy.copied = 0;
            self.target.save_copy(&copy).await?;
            let options = definition.without_limits().options;
            in_parallel(self.places_of(&name), PARALLEL, async |place| self.recreate(&place, &options).await)
                .await?;
        }
        if definition.kind() == Kind::View {
            return Ok(());
        }
        let is_in_order = last.is_some() || is_resumable(definition, size);
        if is_in_order {
            find.extend(doc! { "hint": { "_id": 1 }, "sort": { "_id": 1 } });
        }
        let mut batches = self.source.cursor(&name.database, find, size.batch()).await?;
        let mut next = batches.next().await?;
        while let Some(batch) = next {
            let documents = batch.documents()?;
            let mut parts = BTreeMap::<String, RawArrayBuf>::new();
            for document in &documents {
                let Some(home) = self.home_of(router, &name, document)? else { continue };
                parts.entry(home.clone()).or_default().push(*document);
                copy.copied = *counts.entry(home.clone()).and_modify(|count| *count += 1).or_insert(1);
                copy.counted_in = Some(home);
            }
            self.open_places(router, parts.keys()).await?;
            parts.retain(|database, _| !self.places.is_set_aside(database));
            // A duplicate is from an earlier try, and has an event if it has changed since.
            let insert = in_parallel(&parts, PARALLEL, async |(database, part)| {
                self.insert(&name.within(database), part).await
            });
            let (inserted, read) = tokio::join!(insert, batches.next());
            next = inserted.and(read)?;
            if is_in_order {
                self.target.save_copy(&copy).await?;
            }
            self.report(|status| status.documents += documents.len() as u64);
        }
        Ok(())
    }

    /// The `{_id}` from which an interrupted copy goes on; `None` if it must begin anew.
    async fn last_counted(&self, copy: &Copy) -> Result<Option<Document>, Error> {
        let Some((database, earlier)) = copy.counted_in.as_ref().zip(copy.copied.checked_sub(1)) else {
            return Ok(None);
        };
        if self.places.is_set_aside(database) {
            return Ok(None);
        }
        let find = doc! {
            "find": &copy.name.collection, "sort": { "_id": 1 }, "skip": earlier as i64, "limit": 1, "projection": { "_id": 1 },
        };
        Ok(self.target.list(database, find).await?.pop())
    }

    /// An `_id` of another type is not counted. Counting too few is safe: the next attempt then starts earlier.
    async fn counts_before(&self, name: &Namespace, last: &Document) -> Result<Counts, Error> {
        let count = async |place: Namespace| {
            let count = doc! { "count": &place.collection, "query": { "_id": { "$lt": last.get("_id") } } };
            let reply = self.target.run(&place.database, count).await?;
            Ok((place.database, reply.get("n").and_then(whole).unwrap_or(0).unsigned_abs()))
        };
        Ok(in_parallel(self.places_of(name), PARALLEL, count).await?.into_iter().collect())
    }
}
