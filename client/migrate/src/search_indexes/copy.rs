//! Gives a collection of the target the search indexes of the source's, and waits for their builds.

use std::time::{Duration, Instant};

use bson::doc;
use coffer_document::ErrorCode;

use super::{BuildState, SearchIndexes};
use crate::catalog::{Catalog, Namespace};
use crate::collections::in_parallel;
use crate::error::unless;
use crate::split::PARALLEL;
use crate::{Error, Migration, Phase, Target};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long the builds in a Coffer may all stand still. MongoDB doesn't report their progress, so they have no limit
/// there.
const STALL_TIMEOUT: Duration = Duration::from_secs(900);

impl Target {
    /// Begins the builds, and doesn't wait for them. Returns whether all have begun.
    pub(crate) async fn define_search_indexes(
        &self,
        name: &Namespace,
        wanted: &SearchIndexes,
    ) -> Result<bool, Error> {
        let Some(wanted) = wanted.listed() else { return Ok(true) };
        let SearchIndexes::Listed(mut present) = self.search_indexes(name).await? else {
            for index in wanted.keys() {
                self.notice_unmoved(name, index);
            }
            return Ok(true);
        };
        // An update can't change the type.
        let unwanted =
            present.extract_if(.., |index, own| wanted.get(index).is_none_or(|other| other.kind != own.kind));
        for (index, _) in unwanted {
            let drop = doc! { "dropSearchIndex": &name.collection, "name": index };
            unless(&[ErrorCode::IndexNotFound], self.change(&name.database, drop).await)?;
        }
        let mut have_begun = true;
        for (index, wanted) in wanted {
            let definition = &wanted.definition;
            let command = match present.get(index) {
                Some(own) if own.is_defined_as(wanted) && (!own.has_failed() || wanted.has_failed()) => {
                    continue;
                }
                Some(_) => {
                    doc! { "updateSearchIndex": &name.collection, "name": index, "definition": definition }
                }
                None => doc! {
                    "createSearchIndexes": &name.collection,
                    "indexes": [{ "name": index, "type": &wanted.kind, "definition": definition }],
                },
            };
            // Atlas deletes in the background, and keeps the name taken meanwhile.
            have_begun &=
                unless(&[ErrorCode::IndexAlreadyExists], self.change(&name.database, command).await)?
                    .is_some();
        }
        Ok(have_begun)
    }

    fn notice_unmoved(&self, name: &Namespace, index: &str) {
        // Without the database, which differs for each tenant of a split.
        self.progress.notice(format!(
            "the search index {index} of the collection {} doesn't move: the target has no search, or its login may not use it",
            name.collection
        ));
    }
}

impl Migration {
    /// Waits until the target builds no search index of the `defined` collections, because searches would find nothing.
    pub(crate) async fn await_search_indexes(&self, defined: &Catalog) -> Result<(), Error> {
        let searched =
            defined.iter().filter(|(_, own)| own.search_indexes.listed().is_some_and(|all| !all.is_empty()));
        let mut places = Vec::from_iter(searched.flat_map(|(name, _)| self.places_of(name)));
        let mut progress = Vec::new();
        let mut last_progress = Instant::now();
        loop {
            let building = in_parallel(places, PARALLEL, async |place| {
                let (indexes, processed) = self.target.search_indexes_with_progress(&place).await?;
                let mut all = indexes.listed().into_iter().flatten();
                Ok(all.any(|(_, index)| index.state == BuildState::Building).then_some((place, processed)))
            });
            let mut building = Vec::from_iter(building.await?.into_iter().flatten());
            building.sort();
            let Some((first, _)) = building.first() else { return Ok(()) };
            if building == progress && self.target.is_coffer && last_progress.elapsed() >= STALL_TIMEOUT {
                return Err(Error::Refused(format!(
                    "the search indexes of {first} make no progress in the target: see `coffer search-index list {first}`"
                )));
            }
            if building != progress {
                last_progress = Instant::now();
            }
            places = building.iter().map(|(place, _)| place.clone()).collect();
            progress = building;
            self.report(|status| status.phase = Phase::Indexing);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
