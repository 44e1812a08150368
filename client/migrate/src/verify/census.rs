//! The check of `finish` that doesn't rest on change streams. A comparison of only what has an event misses whatever a
//! stream has failed to show.

use std::collections::{BTreeMap, BTreeSet};

use bson::doc;

use crate::catalog::{Catalog, Namespace};
use crate::changes::{self, Change};
use crate::collections::in_parallel;
use crate::definition::{Kind, whole};
use crate::server::Time;
use crate::split::Router;
use crate::{Error, Migration, Server};

/// The smallest collections are compared whole, as long as they stay below both together. Writers wait meanwhile.
const MAX_DOCUMENTS: u64 = 20_000;
const MAX_BYTES: u64 = 8 << 20;

const PARALLEL: usize = 8;

/// The numbers of documents in the source and in the target.
type Counts = Vec<(Namespace, [u64; 2])>;

impl Migration {
    /// The collections to compare whole: the smallest, and those whose numbers of documents differ by more than the
    /// source's changes after `position` explain.
    pub(crate) async fn census(
        &self,
        catalog: &Catalog,
        position: Time,
    ) -> Result<BTreeSet<Namespace>, Error> {
        let collections = catalog.iter().filter(|(_, definition)| definition.kind() == Kind::Collection);
        let mut counts = self.count(collections.map(|(name, _)| name.clone()).collect(), false).await?;
        let doubtful = self.unexplained(&counts, position).await?;
        // After a crash, MongoDB's statistics are off, and counting costs less than comparing.
        let recounted = self.count(doubtful, true).await?;
        let mut chosen = BTreeSet::from_iter(self.unexplained(&recounted, position).await?);
        counts.sort_by_key(|(_, [source, _])| *source);
        let mut documents = 0;
        let mut bytes = 0;
        for (name, [count, _]) in counts {
            if documents + count > MAX_DOCUMENTS {
                break;
            }
            let size = self.source.size(&name, &catalog[&name]).await?.bytes;
            if bytes + size <= MAX_BYTES {
                (documents, bytes) = (documents + count, bytes + size);
                chosen.insert(name);
            }
        }
        Ok(chosen)
    }

    async fn count(&self, names: Vec<Namespace>, is_exact: bool) -> Result<Counts, Error> {
        in_parallel(names, PARALLEL, async |name| {
            // The numbers say nothing if some documents stay behind.
            let is_comparable = self.router.as_ref().is_none_or(Router::moves_everything);
            let places = self.places_of(&name).into_iter().filter(|_| is_comparable);
            let in_target =
                in_parallel(places, PARALLEL, async |place| self.target.count(&place, is_exact).await);
            let (source, target) = tokio::try_join!(self.source.count(&name, is_exact), in_target)?;
            Ok((name, [source, if is_comparable { target.iter().sum() } else { source }]))
        })
        .await
    }

    async fn unexplained(&self, counts: &Counts, position: Time) -> Result<Vec<Namespace>, Error> {
        let differing = counts.iter().filter(|(_, [source, target])| source != target);
        let mut gaps: BTreeMap<_, _> =
            differing.map(|(name, [source, target])| (name.clone(), source.abs_diff(*target))).collect();
        if !gaps.is_empty() {
            let explain = |change: Change| {
                gaps.entry(change.name).and_modify(|gap| *gap = gap.saturating_sub(1));
            };
            changes::between(&self.source, &self.selection, [position, self.source.now().await?], explain)
                .await?;
        }
        Ok(gaps.into_iter().filter(|(_, gap)| *gap > 0).map(|(name, _)| name).collect())
    }
}

impl Server {
    pub(crate) async fn count(&self, name: &Namespace, is_exact: bool) -> Result<u64, Error> {
        let reply = if is_exact {
            let count = doc! { "aggregate": &name.collection, "pipeline": [{ "$count": "n" }], "cursor": {} };
            self.list(&name.database, count).await?.pop().unwrap_or_default()
        } else {
            self.run(&name.database, doc! { "count": &name.collection }).await?
        };
        Ok(reply.get("n").and_then(whole).unwrap_or(0).unsigned_abs())
    }
}
