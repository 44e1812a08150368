//! Compares shared collections with the databases of their tenants.

use std::collections::{BTreeMap, BTreeSet};

use super::Pass;
use super::scan::{Suspect, describe};
use crate::catalog::{Catalog, Namespace};
use crate::collections::in_parallel;
use crate::definition::{Definition, Kind};
use crate::documents::{Found, Key};
use crate::split::{PARALLEL, Router};
use crate::target::state::Verified;
use crate::{Error, Migration};

impl Pass<'_> {
    /// Compares the `shared` collections. `copied` are those that the migration has made.
    pub(super) async fn split(
        &mut self,
        router: &Router,
        shared: &Catalog,
        copied: &BTreeSet<Namespace>,
    ) -> Result<(), Error> {
        let migration = self.migration;
        migration.load_places().await?;
        migration.require_none_set_aside()?;
        let present = migration
            .target
            .catalog(&migration.places.databases().into_iter().collect(), &router.in_target())
            .await?;
        for name in shared.keys().chain(copied).collect::<BTreeSet<_>>() {
            let differs =
                |place: Namespace| Some((self.difference(shared.get(name), present.get(&place))?, place));
            // A new tenant has no event, and gets its indexes a moment after its documents.
            if let Some((what, place)) = migration.places_of(name).into_iter().find_map(differs) {
                self.behind(place.to_string(), what);
            }
        }
        for (name, definition) in
            shared.iter().filter(|(_, definition)| definition.kind() == Kind::Collection)
        {
            match self.changed_keys(name) {
                Some(keys) => self.documents(name, keys).await?,
                None => {
                    self.find_missing(router, name, definition).await?;
                    self.find_strays(router, name).await?;
                }
            }
        }
        Ok(())
    }

    fn difference(&self, wanted: Option<&Definition>, present: Option<&Definition>) -> Option<String> {
        match (wanted, present) {
            (None, None) => None,
            (Some(wanted), Some(present)) => {
                let mut differences = self.differences(wanted, present);
                differences.extend(wanted.search_indexes.differences(&present.search_indexes));
                Some(differences.join("; ")).filter(|what| !what.is_empty())
            }
            _ => Some(describe(wanted.is_some(), present.is_some()).to_owned()),
        }
    }

    /// Looks for each document of the source in its home.
    async fn find_missing(
        &mut self,
        router: &Router,
        name: &Namespace,
        definition: &Definition,
    ) -> Result<(), Error> {
        let migration = self.migration;
        let after = self.after;
        let find = bson::doc! { "find": &name.collection, "readConcern": after.source.read_concern() };
        let batch_size = migration.source.size(name, definition).await?.batch();
        let mut batches = migration.source.cursor(&name.database, find, batch_size).await?;
        while let Some(batch) = batches.next().await? {
            let documents = batch.documents()?;
            let mut parts = BTreeMap::<String, Found>::new();
            for document in &documents {
                if let Some(home) = migration.home_of(router, name, document)? {
                    parts.entry(home).or_default().insert(Key::of(document)?, (*document).to_owned());
                }
            }
            let differing = async |(database, wanted): (String, Found)| {
                let mut keys = Vec::from_iter(wanted.keys().cloned());
                let present = migration.fetch_from(&name.within(&database), &keys, after.target).await?;
                keys.retain(|key| wanted.get(key) != present.get(key));
                Ok(keys)
            };
            self.documents(
                name,
                in_parallel(parts, PARALLEL, differing).await?.into_iter().flatten().collect(),
            )
            .await?;
            migration.report(|status| status.documents += documents.len() as u64);
        }
        Ok(())
    }

    /// Looks for each document of the target in the source.
    async fn find_strays(&mut self, router: &Router, name: &Namespace) -> Result<(), Error> {
        let migration = self.migration;
        let after = self.after;
        for place in migration.places_of(name) {
            let mut batches = migration.target.keys(&place, after.target).await?;
            while let Some(batch) = batches.next().await? {
                let keys = batch.documents()?.into_iter().map(Key::of).collect::<Result<Vec<_>, _>>()?;
                let mut rest = &keys[..];
                let mut strays = BTreeSet::from_iter(keys.iter().cloned());
                while !rest.is_empty() {
                    for (key, document) in migration.source.fetch(name, &mut rest, after.source).await?.1 {
                        if migration.home_of(router, name, &document)?.as_ref() == Some(&place.database) {
                            strays.remove(&key);
                        }
                    }
                }
                self.documents(name, strays).await?;
            }
        }
        Ok(())
    }
}

impl Migration {
    /// The `keys` whose documents differ, or are not in exactly their place.
    pub(super) async fn compare_split(
        &self,
        router: &Router,
        name: &Namespace,
        mut keys: &[Key],
        after: Verified,
    ) -> Result<Vec<Suspect>, Error> {
        let mut suspects = Vec::new();
        while !keys.is_empty() {
            let (taken, source) = self.source.fetch(name, &mut keys, after.source).await?;
            let found = self.search(name, taken, after.target).await?;
            for key in taken {
                let wanted = source.get(key);
                let home = wanted.map(|document| self.home_of(router, name, document)).transpose()?.flatten();
                let copies = Vec::from_iter(
                    found.iter().filter_map(|(database, found)| Some((database, found.get(key)?))),
                );
                let what = match copies[..] {
                    [] if home.is_none() => continue,
                    [] => describe(true, false),
                    [(database, copy)] if home.as_ref() == Some(database) => match Some(copy) == wanted {
                        true => continue,
                        false => describe(true, true),
                    },
                    _ if wanted.is_none() => describe(false, true),
                    _ => "is in the database of another tenant",
                };
                suspects.push((key.clone(), what));
            }
        }
        Ok(suspects)
    }
}
