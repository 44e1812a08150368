//! Applies the changes of a shared collection to the databases of its tenants.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use bson::{RawDocumentBuf, doc};

use super::{PARALLEL, Router};
use crate::catalog::Namespace;
use crate::collections::in_parallel;
use crate::documents::{Found, Key};
use crate::follow::Changed;
use crate::server::Time;
use crate::target::state::Copy;
use crate::{Error, Migration};

/// A command costs about as much as reading this many keys.
const KEYS_PER_COMMAND: u64 = 200;

/// The most documents of a collection whose places are kept in memory, with about 25 bytes each.
const MAX_LISTED: u64 = 20_000_000;

/// The [`Locator`] of each collection. They hold only while no other process writes the target.
#[derive(Default)]
pub(crate) struct Locators(RefCell<BTreeMap<Namespace, Locator>>);

/// Says in which places to look for a document. That is all of them, until searching has cost as much as listing their keys once. A
/// short `finish` never gets there.
#[derive(Default)]
struct Locator {
    /// The start of the copy whose documents are listed.
    since: Time,
    /// In keys that could have been listed.
    cost: u64,
    /// The hash of each key, with the number of a place that may have it.
    listed: Option<BTreeSet<(u64, u32)>>,
    hasher: RandomState,
}

impl Locator {
    fn note(&mut self, key: &Key, place: usize) {
        if let Some(listed) = &mut self.listed {
            listed.insert((self.hasher.hash_one(key), place as u32));
        }
        self.listed.take_if(|listed| listed.len() as u64 > MAX_LISTED);
    }

    /// The keys to look for, by the numbers of the places. It forgets them, so the caller must note those that stay.
    fn take(&mut self, keys: &[Key], places: usize) -> BTreeMap<usize, Vec<Key>> {
        let Some(listed) = &mut self.listed else {
            self.cost += places as u64 * (KEYS_PER_COMMAND + keys.len() as u64);
            return (0..places).map(|place| (place, keys.to_vec())).collect();
        };
        let mut candidates = BTreeMap::<_, Vec<_>>::new();
        for key in keys {
            let hash = self.hasher.hash_one(key);
            for (_, place) in listed.extract_if((hash, 0)..=(hash, u32::MAX), |_| true) {
                candidates.entry(place as usize).or_default().push(key.clone());
            }
        }
        candidates
    }
}

impl Migration {
    /// As [`Migration::refresh`], for a shared collection.
    pub(crate) async fn refresh_split(
        &self,
        router: &Router,
        locators: &Locators,
        copy: &Copy,
        changed: &Changed,
        time: Time,
    ) -> Result<Vec<Key>, Error> {
        let name = &copy.name;
        let mut keys = &changed.keys[..];
        let mut deferred = Vec::new();
        // After a failure it is not put back.
        let known = locators.0.borrow_mut().remove(name).filter(|known| known.since == copy.since);
        let mut locator = known.unwrap_or_else(|| Locator { since: copy.since, ..Locator::default() });
        while !keys.is_empty() {
            let (taken, found) = self.source.fetch(name, &mut keys, time).await?;
            let mut homes = BTreeMap::new();
            let mut parts = BTreeMap::<String, Vec<(Key, RawDocumentBuf)>>::new();
            for (key, document) in crate::documents::in_order(taken, found) {
                if let Some(home) = self.home_of(router, name, &document)? {
                    homes.insert(key.clone(), home.clone());
                    parts.entry(home).or_default().push((key, document));
                }
            }
            let doubtful =
                Vec::from_iter(taken.iter().filter(|key| changed.may_have_left.contains(key)).cloned());
            if !doubtful.is_empty() {
                self.delete_strays(name, &doubtful, &homes, &mut locator).await?;
            }
            self.open_places(router, parts.keys()).await?;
            parts.retain(|database, _| !self.places.is_set_aside(database));
            for (key, home) in &homes {
                self.places.number_of(home).into_iter().for_each(|place| locator.note(key, place));
            }
            let put = async |(database, part): (String, Vec<(Key, RawDocumentBuf)>)| {
                let place = name.within(&database);
                self.delete(
                    &place,
                    part.iter().map(|(key, _)| key).filter(|key| changed.appended.contains(key)),
                )
                .await?;
                self.put(&place, &part).await
            };
            deferred.extend(in_parallel(parts, PARALLEL, put).await?.concat());
        }
        locators.0.borrow_mut().insert(name.clone(), locator);
        Ok(deferred)
    }

    /// Deletes these documents from every place but their home.
    async fn delete_strays(
        &self,
        name: &Namespace,
        keys: &[Key],
        homes: &BTreeMap<Key, String>,
        locator: &mut Locator,
    ) -> Result<(), Error> {
        let places = self.places_of(name);
        let now = self.target.now().await?;
        if locator.listed.is_none() && locator.cost > 0 {
            let documents = self.source.count(name, false).await?;
            if documents <= MAX_LISTED / 2
                && locator.cost > documents + places.len() as u64 * KEYS_PER_COMMAND
            {
                self.list_keys(&places, now, locator).await?;
            }
        }
        let delete = async |(number, keys): (usize, Vec<Key>)| {
            let place = &places[number];
            let found = self.fetch_from(place, &keys, now).await?;
            self.delete(place, found.keys().filter(|key| homes.get(key) != Some(&place.database))).await
        };
        in_parallel(locator.take(keys, places.len()), PARALLEL, delete).await.map(drop)
    }

    async fn list_keys(&self, places: &[Namespace], now: Time, locator: &mut Locator) -> Result<(), Error> {
        locator.listed = Some(BTreeSet::new());
        let locator = RefCell::new(locator);
        let list = async |(number, place): (usize, &Namespace)| {
            let mut batches = self.target.keys(place, now).await?;
            while let Some(batch) = batches.next().await? {
                for document in batch.documents()? {
                    locator.borrow_mut().note(&Key::of(document)?, number);
                }
            }
            Ok(())
        };
        in_parallel(places.iter().enumerate(), PARALLEL, list).await.map(drop)
    }

    /// The documents with these keys in each place that has any.
    pub(crate) async fn search(
        &self,
        name: &Namespace,
        keys: &[Key],
        time: Time,
    ) -> Result<Vec<(String, Found)>, Error> {
        let fetch =
            async |place: Namespace| Ok((place.database.clone(), self.fetch_from(&place, keys, time).await?));
        let mut found = in_parallel(self.places_of(name), PARALLEL, fetch).await?;
        found.retain(|(_, documents)| !documents.is_empty());
        Ok(found)
    }

    /// The `keys` whose documents move, or are in the target.
    pub(crate) async fn moving_of(
        &self,
        router: &Router,
        name: &Namespace,
        mut keys: &[Key],
    ) -> Result<BTreeSet<Key>, Error> {
        let mut moving = BTreeSet::new();
        let times = tokio::try_join!(self.source.now(), self.target.now())?;
        while !keys.is_empty() {
            let (taken, found) = self.source.fetch(name, &mut keys, times.0).await?;
            for (key, document) in found {
                moving.extend(self.home_of(router, name, &document)?.map(|_| key));
            }
            moving.extend(
                self.search(name, taken, times.1).await?.into_iter().flat_map(|(_, found)| found.into_keys()),
            );
        }
        Ok(moving)
    }
}

impl crate::Server {
    /// A cursor over the `{_id}` of all documents, not before `time`.
    pub(crate) async fn keys(&self, name: &Namespace, time: Time) -> Result<crate::server::Batches, Error> {
        let find =
            doc! { "find": &name.collection, "projection": { "_id": 1 }, "readConcern": time.read_concern() };
        self.cursor(&name.database, find, 10_000).await
    }
}

#[cfg(test)]
mod tests {
    use bson::rawdoc;

    use super::*;

    #[test]
    fn all_places_are_searched_until_the_keys_are_listed() {
        let keys = [1, 2].map(|id| Key::of(&rawdoc! { "_id": id }).unwrap());
        let mut locator = Locator::default();
        let searched = |locator: &mut Locator| Vec::from_iter(locator.take(&keys[..1], 3).into_keys());
        assert_eq!(searched(&mut locator), [0, 1, 2]);
        locator.listed = Some(BTreeSet::new());
        for (key, place) in [(&keys[0], 0), (&keys[0], 2), (&keys[1], 1)] {
            locator.note(key, place);
        }
        assert_eq!([searched(&mut locator), searched(&mut locator)], [vec![0, 2], vec![]]);
    }
}
